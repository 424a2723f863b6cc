//! The rows of a file to import: CSV as spreadsheets save it, or JSON lines.
//!
//! No message quotes a cell, since any cell may hold an API key.

mod columns;
mod delimited;
mod json;
mod row;
#[cfg(test)]
mod tests;
mod time;

use anyhow::{Context as _, ensure};
use weir_model::requests::{ImportReport, MAX_IMPORT_ENTRIES};

pub(crate) use self::{
    columns::Columns,
    row::{Row, is_placeholder},
};
use crate::source::Source;

/// Maximum size of a file. A larger one is refused.
const MAX_BYTES: u64 = 64_000_000;
/// The first bytes of the workbooks of Excel and LibreOffice.
const WORKBOOKS: [&[u8]; 2] = [b"PK\x03\x04", b"\xd0\xcf\x11\xe0"];

/// The entries of a file.
pub(crate) struct Sheet<T> {
    pub(crate) entries: Vec<T>,
    /// The line of each entry.
    pub(crate) lines: Vec<u32>,
    /// The warnings, and the wrong rows by their lines.
    pub(crate) report: ImportReport,
}

impl<T> Sheet<T> {
    /// Reads a file. `convert` returns the entries of a row, or its problem.
    pub(crate) fn read(
        source: &Source,
        columns: &Columns,
        convert: impl FnMut(&Row) -> Result<Vec<T>, String>,
    ) -> anyhow::Result<Self> {
        Self::parse(&text(source)?, columns, convert).with_context(|| source.to_string())
    }

    fn parse(
        text: &str,
        columns: &Columns,
        mut convert: impl FnMut(&Row) -> Result<Vec<T>, String>,
    ) -> anyhow::Result<Self> {
        let text = text
            .trim_start_matches('\u{feff}')
            .replace("\r\n", "\n")
            .replace('\r', "\n");
        ensure!(!text.trim().is_empty(), "the file is empty");
        let mut sheet = Self {
            entries: Vec::new(),
            lines: Vec::new(),
            report: ImportReport::default(),
        };
        let mut add = |line, row: Result<Row, String>| {
            match row.and_then(|row| convert(&row)) {
                Ok(entries) => sheet.entries.extend(entries),
                Err(cause) => sheet.report.refuse(line, cause),
            }
            sheet.lines.resize(sheet.entries.len(), line);
            ensure!(
                sheet.entries.len() <= MAX_IMPORT_ENTRIES,
                "line {line}: an import has at most {MAX_IMPORT_ENTRIES} entries"
            );
            Ok(())
        };
        sheet.report.warnings = match json::is_json(&text) {
            true => json::read(&text, columns, &mut add)?,
            false => delimited::read(&text, columns, &mut add)?,
        };
        Ok(sheet)
    }
}

/// Decodes a file. [`Source::decode`] would replace the wide and the non-breaking blanks within names.
fn text(source: &Source) -> anyhow::Result<String> {
    let bytes = source.read_bytes(MAX_BYTES)?;
    ensure!(
        !WORKBOOKS.iter().any(|start| bytes.starts_with(start)),
        "{source} is a workbook; save it as CSV in UTF-8"
    );
    Ok(source.decode_verbatim(bytes)?)
}

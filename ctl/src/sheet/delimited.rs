//! CSV: its header, its separator and its rows.

use std::iter;

use anyhow::{anyhow, bail, ensure};

use super::{
    columns::{Columns, Ignored},
    row::{Lines, Row, Sink},
};

const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];
/// Number of lines in which the header is searched. A file with a later one is refused.
const MAX_HEADER_LINE: u32 = 50;

/// Passes each row that is not empty to `add`, and returns warnings.
pub(super) fn read(text: &str, columns: &Columns, add: Sink<'_>) -> anyhow::Result<Vec<String>> {
    let (header_line, separator) = find_header(text, columns)?;
    let above = || (1..header_line).zip(text.split_inclusive('\n'));
    let start: usize = above().map(|(_, line)| line.len()).sum();
    let table = without_padding(&text[start..], separator, header_line)?;
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator as u8)
        .flexible(true)
        .from_reader(table.as_bytes());

    let names = Vec::from_iter(reader.headers()?);
    let width = names
        .iter()
        .rposition(|name| is_filled(name))
        .map_or(0, |last| last + 1);
    let mut ignored = Ignored::default();
    let header = columns
        .resolve(&names, &mut ignored)
        .map_err(|cause| anyhow!("line {header_line}: {cause}"))?;
    for &column in columns.required {
        ensure!(
            header.contains(&Some(column)),
            "line {header_line}: the header has no column `{column}`{}",
            columns.remedy(column)
        );
    }

    let mut lines = Lines::new(&table, header_line);
    for record in reader.records() {
        let record = record?;
        if !record.iter().any(is_filled) {
            continue;
        }
        let cells = header
            .iter()
            .zip(record.iter().chain(iter::repeat("")))
            .filter_map(|(column, cell)| Some(((*column)?, cell.to_owned())));
        let row = match record.iter().skip(width).any(is_filled) {
            true => Err(format!(
                "the row has more cells than the header; put a value with {separator:?} in quotation marks"
            )),
            false => Row::new(cells.collect()),
        };
        add(
            lines.at(record.position().map_or(0, |at| at.byte() as usize)),
            row,
        )?;
    }

    // Sorting a whole sheet moves rows above its header.
    let is_row = |line: &str| {
        line.split(separator)
            .filter(|cell| cell.contains(char::is_alphanumeric))
            .count()
            >= columns.required.len().max(2)
    };
    let skipped = above().find(|(_, line)| is_row(line));
    let skipped = skipped.map(|(line, _)| format!("line {line} may be a row, but all lines above the header in line {header_line} are ignored"));
    Ok(skipped.into_iter().chain(ignored.warning()).collect())
}

fn is_filled(cell: &str) -> bool {
    !cell.trim().is_empty()
}

/// Returns the first line with the most names of columns, and the separator between them.
fn find_header(text: &str, columns: &Columns) -> anyhow::Result<(u32, char)> {
    let mut best = None;
    let mut most = 0;
    for (number, line) in (1..=MAX_HEADER_LINE).zip(text.lines()) {
        for separator in SEPARATORS {
            let count = line
                .split(separator)
                .filter_map(|name| columns.find(name))
                .count();
            if count > most {
                most = count;
                best = Some((number, separator));
            }
        }
    }
    best.ok_or_else(|| {
        anyhow!(
            "line 1: expected a header that names the columns, such as `{},{}`",
            columns.required.join(","),
            columns.optional[0]
        )
    })
}

/// Removes the blanks before opening quotation marks. Fails for a mark that is not closed at the end of a cell, since
/// the cell would swallow the next rows.
fn without_padding(table: &str, separator: char, first_line: u32) -> anyhow::Result<String> {
    let ends = [separator, '\n'];
    let mut plain = String::with_capacity(table.len());
    let mut rest = table;
    while !rest.is_empty() {
        let cell = rest.trim_start_matches(' ');
        if cell.starts_with('"') {
            rest = cell;
            // A doubled mark looks like the end of one quoted text and the start of the next.
            while let Some((_, behind)) = rest
                .strip_prefix('"')
                .and_then(|inner| inner.split_once('"'))
            {
                rest = behind;
            }
            plain.push_str(&cell[..cell.len() - rest.len()]);
            rest = rest.trim_start_matches(' ');
            if !(rest.is_empty() || rest.starts_with(ends)) {
                let line = Lines::new(table, first_line).at(table.len() - cell.len());
                bail!(
                    "line {line}: a cell begins with a quotation mark, but does not end with one"
                );
            }
        }
        let (unquoted, behind) = rest.split_at(rest.find(ends).map_or(rest.len(), |at| at + 1));
        plain.push_str(unquoted);
        rest = behind;
    }
    Ok(plain)
}

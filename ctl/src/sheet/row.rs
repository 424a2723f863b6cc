//! One row, with the meanings of its cells, and the lines on which rows begin.

use weir_model::requests::Override;

use super::time;

/// Maximum size of a cell. A row with a larger one is refused.
const MAX_CELL_BYTES: usize = Override::MAX_CUSTOMER_BYTES;
/// The texts that databases and people write for a missing value.
const PLACEHOLDERS: [&str; 8] = ["-", "null", "\\n", "n/a", "none", "nil", "nan", "undefined"];
/// The texts that spreadsheets save for a failed formula.
const FORMULA_ERRORS: [&str; 6] = ["#N/A", "#REF!", "#NAME?", "#VALUE!", "#DIV/0!", "#ERROR!"];

/// A function that takes the line of each row, with the row or its problem.
pub(super) type Sink<'s> = &'s mut dyn FnMut(u32, Result<Row, String>) -> anyhow::Result<()>;

/// The cells of the known columns.
pub(crate) struct Row(Vec<(&'static str, String)>);

impl Row {
    pub(super) fn new(cells: Vec<(&'static str, String)>) -> Result<Self, String> {
        match cells.iter().find(|(_, cell)| cell.len() > MAX_CELL_BYTES) {
            Some((column, _)) => Err(format!("`{column}` has more than {MAX_CELL_BYTES} bytes")),
            None => Ok(Self(cells)),
        }
    }

    /// Returns a cell as it is written, which is empty if the column is missing.
    pub(crate) fn verbatim(&self, column: &str) -> &str {
        self.0
            .iter()
            .find(|(name, _)| *name == column)
            .map_or("", |(_, cell)| cell)
    }

    /// Returns a cell without blanks at its ends, unless it is empty.
    pub(crate) fn text(&self, column: &str) -> Option<&str> {
        Some(self.verbatim(column).trim()).filter(|cell| !cell.is_empty())
    }

    /// Returns true if a cell has a text such as `NULL`.
    pub(crate) fn has_placeholder(&self, column: &str) -> bool {
        self.text(column).is_some_and(is_placeholder)
    }

    /// Returns each column with its cell, without blanks at its ends.
    pub(crate) fn cells(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(column, cell)| (*column, cell.trim()))
    }

    /// Returns an [intact](Self::intact) cell that is no placeholder.
    pub(crate) fn name(&self, column: &str) -> Result<&str, String> {
        match self.has_placeholder(column) {
            true => Err(format!("the row has no `{column}`, but only a placeholder")),
            false => self.intact(column),
        }
    }

    /// Returns a cell, unless it is missing or a spreadsheet has damaged it.
    pub(crate) fn intact(&self, column: &str) -> Result<&str, String> {
        match self.text(column) {
            None => Err(format!("the row has no `{column}`")),
            Some(cell) if FORMULA_ERRORS.contains(&cell) => {
                Err(format!("`{column}` has the error of a formula"))
            }
            Some(cell) if is_rounded(cell) => Err(format!(
                "`{column}` was rounded like a number; export this column as text"
            )),
            Some(cell) => Ok(cell),
        }
    }

    /// Returns true or false; the latter for an empty cell.
    pub(crate) fn flag(&self, column: &str) -> Result<bool, String> {
        match &*self.text(column).unwrap_or("false").to_ascii_lowercase() {
            "true" | "t" | "yes" | "1" | "1.0" => Ok(true),
            "false" | "f" | "no" | "0" | "0.0" => Ok(false),
            _ => Err(format!("`{column}` is neither true nor false")),
        }
    }

    /// Returns a whole number, unless the cell is empty.
    pub(crate) fn number(&self, column: &str) -> Result<Option<u32>, String> {
        let Some(cell) = self.text(column) else {
            return Ok(None);
        };
        match cell.parse::<f64>() {
            Ok(number) if f64::from(number as u32) == number => Ok(Some(number as u32)),
            _ => Err(format!("`{column}` is not a whole number")),
        }
    }

    /// Returns the time of an end in milliseconds since 1970, if there is one.
    pub(crate) fn end_ms(&self, column: &str) -> Result<Option<u64>, String> {
        let cell = self
            .text(column)
            .filter(|cell| !self.has_placeholder(column) && !cell.eq_ignore_ascii_case("never"));
        if cell.is_some() {
            self.intact(column)?;
        }
        cell.map(time::unix_ms).transpose().map_err(|cause| {
            format!("`{column}` {cause}; write it like 2031-03-17 or 2031-03-17T12:00:00Z")
        })
    }
}

/// Returns true for a text such as `NULL`.
pub(crate) fn is_placeholder(cell: &str) -> bool {
    PLACEHOLDERS
        .iter()
        .any(|one| one.eq_ignore_ascii_case(cell))
}

/// Returns true for a text such as `1.23457E+19`.
fn is_rounded(cell: &str) -> bool {
    let is_number =
        |text: &str| !text.is_empty() && text.bytes().all(|byte| b"0123456789.,".contains(&byte));
    cell.split_once("E+")
        .or(cell.split_once("e+"))
        .is_some_and(|(digits, exponent)| is_number(digits) && is_number(exponent))
}

/// A counter of the lines before rising offsets of a text.
pub(super) struct Lines<'t> {
    text: &'t str,
    offset: usize,
    line: u32,
}

impl<'t> Lines<'t> {
    pub(super) const fn new(text: &'t str, first_line: u32) -> Self {
        Self {
            text,
            offset: 0,
            line: first_line,
        }
    }

    /// Returns the line of the first character from an offset on that is no blank or newline.
    pub(super) fn at(&mut self, offset: usize) -> u32 {
        for &byte in &self.text.as_bytes()[self.offset..] {
            if self.offset >= offset && !byte.is_ascii_whitespace() {
                break;
            }
            self.line += u32::from(byte == b'\n');
            self.offset += 1;
        }
        self.line
    }
}

//! Tables with aligned columns.

use std::{env, fmt, io::IsTerminal as _};

pub(crate) use weir_model::names::printable;

/// Maximum width of a column. A longer cell moves the rest of its own row, and no other.
const MAX_WIDTH: usize = 160;
/// The gap between two columns.
const GAP: &str = "  ";

/// The style of a cell, if the output has colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Plain,
    Good,
    Bad,
    Changed,
    Quiet,
}

impl Tone {
    const fn escape(self) -> &'static str {
        match self {
            Self::Plain => "",
            Self::Good => "\x1b[32m",
            Self::Bad => "\x1b[1;31m",
            Self::Changed => "\x1b[33m",
            Self::Quiet => "\x1b[2m",
        }
    }
}

/// Returns true if standard output shows colours: it is a terminal and `NO_COLOR` is not set.
pub(crate) fn output_has_colour() -> bool {
    std::io::stdout().is_terminal() && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// The text of one cell.
#[derive(Clone, Debug)]
pub(crate) struct Cell {
    text: String,
    tone: Tone,
}

impl Cell {
    pub(crate) fn new(text: impl Into<String>, tone: Tone) -> Self {
        Self {
            text: text.into(),
            tone,
        }
    }

    /// Creates a cell for a missing value.
    pub(crate) fn missing() -> Self {
        Self::new("-", Tone::Quiet)
    }

    /// Creates a cell for a text, which is missing if it is empty.
    pub(crate) fn or_missing(text: String) -> Self {
        if text.is_empty() {
            Self::missing()
        } else {
            text.into()
        }
    }

    /// Returns the text, in its colour if colours are on.
    pub(crate) fn shown(&self, has_colour: bool) -> String {
        let Self { text, tone } = self;
        if has_colour && *tone != Tone::Plain {
            format!("{}{text}\x1b[0m", tone.escape())
        } else {
            text.clone()
        }
    }
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::new(text, Tone::Plain)
    }
}

/// The alignment of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Align {
    Left,
    Right,
}

/// A header and rows. Columns are as wide as their content.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    columns: Vec<(&'static str, Align)>,
    rows: Vec<Vec<Cell>>,
    has_colour: bool,
}

impl Table {
    /// Creates a table with these columns and no rows.
    pub(crate) fn new(columns: &[(&'static str, Align)], has_colour: bool) -> Self {
        Self {
            columns: columns.to_vec(),
            rows: Vec::new(),
            has_colour,
        }
    }

    /// Adds a row, with escapes. Cells beyond the columns are not shown; missing ones are empty.
    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = Cell>) {
        let cells = cells
            .into_iter()
            .map(|cell| Cell::new(printable(&cell.text), cell.tone));
        self.rows.push(cells.collect());
    }

    /// Removes a column if it has nothing but zeros.
    pub(crate) fn without_zeros(mut self, title: &str) -> Self {
        if let Some(index) = self.columns.iter().position(|(name, _)| *name == title)
            && self
                .rows
                .iter()
                .filter_map(|row| row.get(index))
                .all(|cell| matches!(&*cell.text, "" | "0"))
        {
            self.columns.remove(index);
            for row in self.rows.iter_mut().filter(|row| index < row.len()) {
                row.remove(index);
            }
        }
        self
    }

    fn write_row(
        &self,
        f: &mut fmt::Formatter<'_>,
        widths: &[usize],
        cell: impl Fn(usize) -> Option<Cell>,
    ) -> fmt::Result {
        let mut line = String::new();
        // Padding is written only if more text follows, so that no line ends in spaces.
        let mut pending = 0;
        for (index, ((_, align), width)) in self.columns.iter().zip(widths).enumerate() {
            let cell = cell(index).unwrap_or_else(|| Cell::from(""));
            let padding = width.saturating_sub(cell.text.chars().count());
            if index > 0 {
                pending += GAP.len();
            }
            if *align == Align::Right {
                pending += padding;
            }
            if !cell.text.is_empty() {
                line.extend(std::iter::repeat_n(' ', pending));
                pending = 0;
                line += &cell.shown(self.has_colour);
            }
            if *align == Align::Left {
                pending += padding;
            }
        }
        writeln!(f, "{line}")
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = |index: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(index));
            cells
                .map(|cell| cell.text.chars().count())
                .filter(|width| *width <= MAX_WIDTH)
                .chain([self.columns[index].0.chars().count()])
                .max()
                .unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.columns.len()).map(width).collect();
        self.write_row(f, &widths, |index| {
            Some(Cell::new(self.columns[index].0, Tone::Quiet))
        })?;
        for row in &self.rows {
            self.write_row(f, &widths, |index| row.get(index).cloned())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(has_colour: bool) -> Table {
        let columns = [
            ("NAME", Align::Left),
            ("RATE", Align::Right),
            ("NOTE", Align::Left),
        ];
        let mut table = Table::new(&columns, has_colour);
        table.row(["µ".into(), "30.0k".into(), Cell::new("kept", Tone::Good)]);
        table.row(["long-name".into(), "7".into()]);
        table
    }

    #[test]
    fn columns_are_aligned_and_lines_end_in_text() {
        let expected = "NAME        RATE  NOTE\n\
                        µ          30.0k  kept\n\
                        long-name      7\n";
        assert_eq!(table(false).to_string(), expected);
    }

    #[test]
    fn colour_does_not_move_columns() {
        let coloured = table(true).to_string();
        assert!(coloured.contains("\x1b[32mkept\x1b[0m"));
        let mut plain = coloured;
        for code in ["\x1b[32m", "\x1b[2m", "\x1b[0m"] {
            plain = plain.replace(code, "");
        }
        assert_eq!(plain, table(false).to_string());
    }
}

//! The results as text.

use alloc::{format, string::String, vec::Vec};
use core::array;

use super::{
    Results,
    table::{Bar, Line, Table, Tone},
};

/// The number of characters of a bar.
const BAR_WIDTH: usize = 9;

/// The cells of a line before its remark.
type Cells = [String; 6];

impl Results {
    /// Returns everything but the next command, for the experiment of this name.
    #[must_use]
    pub fn text(&self, name: &str, has_details: bool, has_colour: bool) -> String {
        let mut text = format!(
            "{name}: {}. {}\n{}\n",
            self.headline,
            self.reason,
            self.state.join("\n")
        );
        let tables = Vec::from_iter(
            self.tables
                .iter()
                .chain(self.details.iter().filter(|_| has_details)),
        );
        let all = Vec::from_iter(
            tables
                .iter()
                .flat_map(|table| table.lines.iter().map(cells).chain([heading(table)])),
        );
        let widths = array::from_fn(|column| {
            all.iter()
                .map(|cells| cells[column].chars().count())
                .max()
                .unwrap_or(0)
        });
        for table in tables {
            text += &format!("\n{}\n", padded(heading(table), widths).concat().trim_end());
            for line in &table.lines {
                let cells = padded(cells(line), widths);
                let (plain, coloured) = if line.value.is_empty() {
                    (&cells[..1], &[][..])
                } else {
                    cells.split_at(3)
                };
                let rest = coloured.concat() + &line.remark;
                let whole = match line.tone {
                    Tone::Good if has_colour => format!("{}\x1b[32m{rest}\x1b[0m", plain.concat()),
                    Tone::Bad if has_colour => format!("{}\x1b[31m{rest}\x1b[0m", plain.concat()),
                    _ => plain.concat() + &rest,
                };
                text.extend([whole.trim_end(), "\n"]);
            }
        }
        if has_details && !self.remarks.is_empty() {
            text += &format!("\n{}\n", self.remarks.join("\n"));
        }
        text
    }
}

fn heading(table: &Table) -> Cells {
    let users = if table.has_users { "users" } else { "" };
    [
        &table.metric,
        users,
        "value",
        "change",
        "plausible range",
        "",
    ]
    .map(String::from)
}

fn cells(line: &Line) -> Cells {
    let bar = line.bar.map(drawn).unwrap_or_default();
    [
        &line.arm,
        &line.users,
        &line.value,
        &line.change,
        &line.range,
        &bar,
    ]
    .map(String::clone)
}

/// Pads cells to their columns. A column without content takes no room.
fn padded(cells: Cells, widths: [usize; 6]) -> Cells {
    array::from_fn(|column| match widths[column] {
        0 => String::new(),
        width => format!("{:width$}   ", cells[column]),
    })
}

/// Draws an interval against zero: `|  ──●──` if it leaves zero out, and `─┼─●───` if not.
fn drawn(Bar { zero, effect }: Bar) -> String {
    let place = |position: f64| (position * (BAR_WIDTH - 1) as f64 + 0.5) as usize;
    let has_zero = (effect.low..=effect.high).contains(&zero);
    let letter = |at: usize| match at {
        _ if at == place(zero) && has_zero => '┼',
        _ if at == place(zero) => '|',
        _ if at == place(effect.value) => '●',
        _ if (place(effect.low)..=place(effect.high)).contains(&at) => '─',
        _ => ' ',
    };
    (0..BAR_WIDTH).map(letter).collect()
}

//! The table of the current page, and cells that several tables have.

use ratatui::{layout::Rect, text::Line};

use super::{
    cut,
    grid::{Column, Grid, Pen},
    indented,
};
use crate::{
    number::short,
    top::{
        screen::{Screen, Sort},
        theme::Theme,
    },
};

/// The table of the current page. It shows the rows that match the filter, in the page's order.
pub(super) struct PageTable<'t> {
    pub(super) title: &'t str,
    pub(super) columns: &'t [Column],
    /// Number of rows without the filter.
    pub(super) all: usize,
    /// The column with the used part of a budget.
    pub(super) used: &'static str,
    /// The text in place of an empty table; the columns' titles if it is `None`.
    pub(super) if_empty: Option<&'t str>,
}

impl PageTable<'_> {
    /// Draws the table. `cell` returns the cell for the index of a row in the daemon's answer, a
    /// column's title and a width.
    pub(super) fn draw(
        &self,
        screen: &Screen,
        area: Rect,
        pen: &mut Pen<'_>,
        mut cell: impl FnMut(usize, &'static str, u16) -> Line<'static>,
    ) {
        let listed = screen.listed();
        let (heading, rest) = cut(area, 1);
        pen.heading(heading, self.title, &note(screen, listed.len(), self.all));
        if let Some(text) = self.if_empty.filter(|_| listed.is_empty()) {
            pen.text(indented(rest), text, pen.theme.quiet());
            return;
        }
        let grid = Grid {
            columns: self.columns,
            rows: listed.len(),
            cursor: Some(screen.cursor()),
            sorted: sorted(screen, self.used),
        };
        pen.grid(rest, &grid, |row, title, width| {
            cell(listed[row], title, width)
        });
    }
}

/// The title of the column for what other limits have dropped.
pub(super) const BY_OTHERS: &str = "BY OTHERS";

/// Returns the columns with which all rows add up: without [`BY_OTHERS`] if all its rates are 0.
pub(super) fn adding_up(
    columns: &[Column],
    mut by_others: impl Iterator<Item = f64>,
) -> Vec<Column> {
    let is_needed = by_others.any(|rate| rate > 0.0);
    columns
        .iter()
        .copied()
        .filter(|column| is_needed || column.title != BY_OTHERS)
        .collect()
}

/// Returns the column that determines the order of rows.
fn sorted(screen: &Screen, used: &'static str) -> Option<(&'static str, bool)> {
    let page = screen.page();
    let column = match page.sort {
        Sort::Given => return None,
        Sort::Name => "LIMIT",
        Sort::Used => used,
        Sort::Offered => "OFFERED",
        Sort::Admitted => "ADMITTED",
        Sort::Dropped => "DROPPED",
    };
    Some((column, page.is_reversed))
}

/// Returns a note with the number of rows, the filter and the order.
fn note(screen: &Screen, listed: usize, all: usize) -> String {
    let page = screen.page();
    let count = if all == 0 {
        String::new()
    } else {
        format!("{} of {listed}", (screen.cursor() + 1).min(listed))
    };
    let filter = match page.filter.as_str() {
        "" => String::new(),
        filter => format!(", with \"{filter}\" of {all}"),
    };
    let sort = match page.sort {
        Sort::Given if page.is_reversed => String::from(", reversed"),
        Sort::Given => String::new(),
        sort => format!(", by {}", sort.name()),
    };
    format!("{count}{filter}{sort}")
}

/// Returns a text; zeros and missing values are dimmed.
pub(super) fn plain(text: String, theme: Theme) -> Line<'static> {
    if text == "0" || text == "-" {
        return Line::styled(text, theme.quiet());
    }
    Line::raw(text)
}

/// Returns a rate of drops, highlighted unless it is 0.
pub(super) fn dropped(rate: f64, theme: Theme) -> Line<'static> {
    let style = if rate > 0.0 {
        theme.warning()
    } else {
        theme.quiet()
    };
    Line::styled(short(rate), style)
}

/// Formats a part of a budget: `45 %`, or `x12` if it is far above.
pub(super) fn percent(part: f64) -> String {
    if part > 9.99 {
        format!("x{:.0}", part.min(9_999.0))
    } else {
        format!("{:.0} %", part * 100.0)
    }
}

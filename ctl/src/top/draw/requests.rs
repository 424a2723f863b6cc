//! The traffic of routes, and the heaviest keys of a request limit.

use ratatui::{layout::Rect, text::Line};
use weir_traffic::{
    figures::Limit,
    number::{grouped, short},
    outcome::Outcome,
};

use super::{
    ROWS_FOR_PARTS, cut,
    grid::{Column, Grid, Pen},
    indented,
    page_table::{PageTable, percent, plain},
    split,
};
use crate::{table::printable, top::screen::Screen, view::RouteRow};

const ROUTES: [Column; 11] = [
    Column::text("ROUTE", 13, 40, 0),
    Column::number("ERRORS", 7, 0),
    Column::number("ALL/S", 5, 0),
    Column::number("OK", 5, 2),
    Column::number("4XX", 5, 2),
    Column::number("5XX", 5, 2),
    Column::number("FAILED", 6, 2),
    Column::number("REFUSED", 7, 0),
    Column::number("OTHER", 5, 2),
    Column::number("P50", 7, 4),
    Column::number("P99", 7, 3),
];
/// The rows of a table's heading and titles.
const HEAD_ROWS: usize = 2;

/// Returns the rows for routes in an area that they share with the limits: what those leave, or else a half.
pub(super) fn rows_for_routes(screen: &Screen, height: u16, limits: usize) -> u16 {
    let routes = screen.requests.routes.len();
    if routes == 0 || height < ROWS_FOR_PARTS / 2 {
        return 0;
    }
    let spare = usize::from(height).saturating_sub(limits + HEAD_ROWS);
    spare.max(usize::from(height / 2).min(routes + HEAD_ROWS)) as u16
}

/// Draws all routes, as the page's table.
pub(super) fn draw_routes(screen: &Screen, area: Rect, pen: &mut Pen<'_>) {
    let table = PageTable {
        title: "routes",
        columns: &route_columns(screen),
        all: screen.requests.routes.len(),
        used: "",
        if_empty: Some("no routes"),
    };
    table.draw(screen, area, pen, |index, title, _| {
        route_cell(screen, index, title)
    });
}

/// Draws the failing and the busiest routes beside another table.
pub(super) fn draw_worst_routes(screen: &Screen, area: Rect, pen: &mut Pen<'_>) {
    let rows = screen.requests.routes.len();
    let (heading, rest) = cut(area, 1);
    pen.heading(heading, "routes", &rows.to_string());
    pen.grid(
        rest,
        &Grid {
            columns: &route_columns(screen),
            rows,
            cursor: None,
            sorted: None,
        },
        |index, title, _| route_cell(screen, index, title),
    );
}

/// Returns the columns with which all rows add up.
fn route_columns(screen: &Screen) -> Vec<Column> {
    let has_others = screen
        .requests
        .routes
        .iter()
        .any(|(_, route)| route.with(&[Outcome::Abandoned]).rate > 0.0);
    ROUTES
        .into_iter()
        .filter(|column| has_others || column.title != "OTHER")
        .collect()
}

fn route_cell(screen: &Screen, index: usize, title: &str) -> Line<'static> {
    let (name, route) = &screen.requests.routes[index];
    let row = RouteRow::new(name, route);
    match title {
        "ROUTE" | "ERRORS" if row.is_failing() => Line::styled(row.cell(title), screen.theme.bad()),
        _ => plain(row.cell(title), screen.theme),
    }
}

/// Returns a cell of the table of limits, if it differs from that of a packet limit.
pub(super) fn setting(limit: &Limit, title: &str) -> Option<String> {
    Some(match title {
        "BUDGET" => budget(limit),
        "DROPPED" if limit.is_shadow => format!("({})", short(limit.would_refuse.rate)),
        "PROMISE" => limit.promise.clone(),
        "PER" => printable(&limit.per.join(",")),
        "USED" | "BURST" => "-".to_owned(),
        _ => return None,
    })
}

/// Returns the numbers of a limit in short: `20/s`, `8000/day/key`, `4 slots`.
pub(super) fn budget(limit: &Limit) -> String {
    let allows = limit.allows.split(',').next().unwrap_or_default();
    let amount = allows.replace(" requests", "").replace(" tokens", "");
    let slots = if amount.contains('/') { "" } else { " slots" };
    let each = if limit.per.is_empty() { "" } else { "/key" };
    format!("{amount}{slots}{each}")
}

pub(super) fn described(name: &str, limit: &Limit) -> Line<'static> {
    let per = if limit.per.is_empty() {
        String::new()
    } else {
        format!(" per {}", limit.per.join(","))
    };
    Line::raw(printable(&format!(
        "{name}  {}{per}  {}",
        limit.promise, limit.allows
    )))
}

/// Draws the most refused keys of a limit beside the nearest ones.
pub(super) fn draw_keys(name: &str, limit: &Limit, area: Rect, pen: &mut Pen<'_>) {
    let Some(top) = &limit.top else { return };
    let (left, right) = split(area, area.width / 2);
    let rest = (top.unlisted() > 0).then(|| ("(all others)", grouped(top.unlisted())));
    let refused = top
        .refused
        .iter()
        .map(|one| (&*one.key, grouped(one.refusals)))
        .chain(rest);
    let verb = if limit.is_shadow {
        "would be refused"
    } else {
        "refused"
    };
    keys(
        &format!("{verb} by {name}"),
        "1-2 MIN",
        &Vec::from_iter(refused),
        left,
        pen,
    );
    let nearest = top
        .nearest
        .iter()
        .map(|one| (&*one.key, percent(one.part())));
    keys(
        "nearest to the limit",
        "USED",
        &Vec::from_iter(nearest),
        right,
        pen,
    );
}

fn keys(title: &str, amount: &'static str, rows: &[(&str, String)], area: Rect, pen: &mut Pen<'_>) {
    let (heading, rest) = cut(area, 1);
    pen.heading(heading, title, "");
    if rows.is_empty() {
        return pen.text(indented(rest), "none", pen.theme.quiet());
    }
    let grid = Grid {
        columns: &[Column::text("KEY", 8, 60, 0), Column::number(amount, 10, 0)],
        rows: rows.len(),
        cursor: None,
        sorted: None,
    };
    pen.grid(rest, &grid, |row, title, _| {
        Line::raw(if title == "KEY" {
            printable(rows[row].0)
        } else {
            rows[row].1.clone()
        })
    });
}

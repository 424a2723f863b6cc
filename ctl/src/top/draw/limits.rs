//! The first page: all limits, with nodes and sources of the selected one.

use ratatui::{
    layout::Rect,
    text::{Line, Span},
};

use super::{
    COLUMNS_FOR_TWO, ROWS_FOR_PARTS, cut,
    grid::{Column, Pen, width_of},
    nodes,
    page_table::{BY_OTHERS, PageTable, adding_up, dropped, percent, plain},
    per_second, requests, sources, split,
    trend::spark,
};
use crate::{
    number::{allowed, for_each, short},
    top::{
        screen::{Screen, part},
        theme::Theme,
    },
    view::LimitState,
};

/// The width of the budgets of packet limits.
const MIN_BUDGET_WIDTH: u16 = 8;
/// The width beyond which the budget of a request limit is cut.
const MAX_BUDGET_WIDTH: u16 = 19;

/// Returns the columns. Long budgets take their room from the trend.
fn columns(screen: &Screen) -> [Column; 15] {
    let budgets = screen
        .requests
        .figures
        .limits
        .values()
        .map(|limit| width_of(&requests::budget(limit)));
    let budget = budgets
        .fold(MIN_BUDGET_WIDTH, u16::max)
        .min(MAX_BUDGET_WIDTH);
    let trend = (12 + MIN_BUDGET_WIDTH - budget).max(5);
    [
        Column::text("", 1, 1, 0),
        Column::text("LIMIT", 13, 40, 0),
        Column::number("BUDGET", budget, 0),
        Column::number("OFFERED", 7, 0),
        Column::number("ADMITTED", 8, 2),
        Column::number("DROPPED", 7, 0),
        Column::number(BY_OTHERS, 9, 2),
        Column::text("UNIT", 6, 6, 3),
        Column::text("TREND", trend, 60, 1),
        Column::number("USED", 6, 4),
        Column::text("PROMISE", 7, 7, 5),
        Column::text("MODE", 7, 7, 6),
        Column::number("ON FLOOR", 8, 7),
        Column::number("BURST", 9, 8),
        Column::text("PER", 12, 12, 9),
    ]
}

/// Percentage of the rows for the lower parts.
const LOWER_PERCENT: u16 = 40;

pub(super) fn draw(screen: &Screen, area: Rect, pen: &mut Pen<'_>) {
    let lower = if area.height < ROWS_FOR_PARTS {
        0
    } else {
        area.height * LOWER_PERCENT / 100
    };
    let (upper, lower) = cut(area, area.height - lower);
    let limits = screen
        .overview
        .as_ref()
        .map_or(0, |overview| overview.limits.len());
    let (upper, routes) = cut(
        upper,
        upper.height - requests::rows_for_routes(screen, upper.height, limits),
    );
    table(screen, upper, pen);
    requests::draw_worst_routes(screen, routes, pen);
    let Some(name) = screen.selected() else {
        return;
    };
    if let Some(limit) = screen
        .limit(name)
        .and_then(|state| screen.requests.limit_of(state))
    {
        return requests::draw_keys(name, limit, lower, pen);
    }
    let halves = if lower.width < COLUMNS_FOR_TWO {
        (lower, Rect::default())
    } else {
        split(lower, lower.width * 3 / 5)
    };
    nodes::draw_largest_shares(screen, name, halves.0, pen);
    sources::draw(screen, name, halves.1, pen);
}

fn table(screen: &Screen, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    let overview = screen.overview.as_ref();
    let limits = overview.map_or(&[][..], |overview| &overview.limits);
    let table = PageTable {
        title: &title(screen),
        columns: &adding_up(
            &columns(screen),
            limits.iter().map(|state| state.limit.dropped_elsewhere),
        ),
        all: limits.len(),
        used: "USED",
        if_empty: Some(match limits {
            [] if screen.requests.is_alone() => "the requests file has no limits",
            [] => "no limits; apply some with `weir apply FILE`",
            _ => "no limit matches; Esc shows all",
        }),
    };
    table.draw(screen, area, pen, |index, title, width| {
        cell(screen, &limits[index], title, width, theme)
    });
}

/// Returns the title of the table, with the revisions of the files that its limits come from.
fn title(screen: &Screen) -> String {
    let packets = screen
        .overview
        .as_ref()
        .map_or(0, |overview| overview.policy_version);
    let mut parts = vec!["limits".to_owned()];
    for (file, revision) in [
        ("packet limits", packets),
        ("requests file", screen.requests.revision()),
    ] {
        parts.extend((revision > 0).then(|| format!("{file} revision {revision}")));
    }
    parts.join(screen.theme.dot())
}

fn cell(
    screen: &Screen,
    state: &LimitState,
    title: &str,
    width: u16,
    theme: Theme,
) -> Line<'static> {
    if let Some(text) = screen
        .requests
        .limit_of(state)
        .and_then(|limit| requests::setting(limit, title))
    {
        return plain(text, theme);
    }
    let limit = &state.limit;
    let is_keyed = limit.per.is_some();
    let text = match title {
        "" => return mark(state, theme),
        "LIMIT" if !state.promise_kept => {
            return Line::styled(limit.name.clone(), theme.bad());
        }
        "LIMIT" => limit.name.clone(),
        "BUDGET" => allowed(limit.rate, is_keyed, limit.block),
        "OFFERED" => short(limit.offered),
        "ADMITTED" => short(limit.admitted),
        "DROPPED" => return dropped(limit.dropped, theme),
        BY_OTHERS => short(limit.dropped_elsewhere),
        "UNIT" => return Line::styled(per_second(limit.unit), theme.quiet()),
        "TREND" => {
            let ticks = screen.history.of(&limit.name, usize::from(width));
            return spark(&ticks, width, theme);
        }
        "USED" | "BURST" if limit.block => String::from("-"),
        "USED" if is_keyed => String::from("-"),
        "USED" => percent(part(limit.admitted, limit.rate)),
        "PROMISE" => limit.promise.to_owned(),
        "MODE" => limit.mode.to_owned(),
        "ON FLOOR" if state.nodes_failing_open > 0 => {
            return Line::styled(format!("{} OPEN", state.nodes_failing_open), theme.bad());
        }
        "ON FLOOR" if state.nodes_on_floor > 0 => {
            return Line::styled(state.nodes_on_floor.to_string(), theme.warning());
        }
        "ON FLOOR" => String::from("-"),
        "BURST" => for_each(limit.burst, is_keyed),
        "PER" => limit.per.map(|key| key.to_string()).unwrap_or_default(),
        _ => String::new(),
    };
    plain(text, theme)
}

/// Returns the letter for the limit's worst problem.
fn mark(state: &LimitState, theme: Theme) -> Line<'static> {
    let (mark, style) = if !state.promise_kept {
        ("!", theme.bad())
    } else if state.limit.dropped > 0.0 {
        ("v", theme.warning())
    } else if state.nodes_on_floor > 0 && 2 * state.nodes_on_floor >= state.limit.nodes {
        ("f", theme.warning())
    } else if state.limit.mode == "shadow" {
        ("s", theme.quiet())
    } else {
        (" ", theme.quiet())
    };
    Line::from(Span::styled(mark, style))
}

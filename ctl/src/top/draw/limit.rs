//! The page of one limit: its past, every node's share, its heaviest sources.

use ratatui::{
    layout::Rect,
    style::Style,
    text::{Line, Span},
};

use super::{
    COLUMNS_FOR_TWO, ROWS_FOR_PARTS, cut,
    grid::{Pen, shifted},
    indented, nodes, per_second, requests, sources, split,
    trend::chart,
};
use crate::{
    number::{for_each, short},
    top::{history::Tick, screen::Screen, theme::Theme},
    view::LimitState,
};

/// Selects a rate from the past.
type RateOf = fn(&Tick) -> f32;
/// Width of the name and the number beside a chart.
const LEGEND: u16 = 17;

pub(super) fn draw(screen: &Screen, name: &str, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    let (facts, rest) = cut(area, 1);
    let Some(state) = screen.limit(name) else {
        let text = format!("there is no limit \"{name}\" in force");
        pen.text(indented(facts), &text, theme.bad());
        return;
    };
    let of_requests = screen.requests.limit_of(state);
    let line = of_requests.map_or_else(
        || described(state, theme),
        |limit| requests::described(name, limit),
    );
    pen.line(indented(facts), &line);
    let height = match rest.height {
        ..ROWS_FOR_PARTS => 0,
        ROWS_FOR_PARTS..30 => 2,
        _ => 4,
    };
    let (charts, rest) = cut(rest, height * 3);
    past(screen, state, (charts, height), pen);
    if let Some(limit) = of_requests {
        requests::draw_keys(name, limit, rest, pen);
    } else if rest.width < COLUMNS_FOR_TWO {
        nodes::draw_shares(screen, name, rest, pen);
    } else {
        let (left, right) = split(rest, rest.width * 3 / 5);
        nodes::draw_shares(screen, name, left, pen);
        sources::draw(screen, name, right, pen);
    }
}

fn described(state: &LimitState, theme: Theme) -> Line<'static> {
    let limit = &state.limit;
    let is_keyed = limit.per.is_some();
    let per = limit
        .per
        .map(|key| format!(" per {key}"))
        .unwrap_or_default();
    let budget = match limit.block {
        true => String::from("block"),
        false => format!(
            "{} {}, burst {}",
            for_each(limit.rate, is_keyed),
            per_second(limit.unit),
            for_each(limit.burst, is_keyed)
        ),
    };
    let mut spans = vec![
        Span::styled(limit.name.clone(), theme.strong()),
        Span::raw(format!(
            "  {} {}{per}  {budget}  ",
            limit.promise, limit.mode
        )),
    ];
    spans.push(match (state.promise_kept, state.nodes_failing_open) {
        (true, _) => Span::styled("kept", theme.good()),
        (false, 0) => Span::styled("BROKEN: above its budget", theme.bad()),
        (false, open) => Span::styled(format!("BROKEN: {open} nodes OPEN"), theme.bad()),
    });
    if state.nodes_on_floor > 0 {
        let text = format!("  {} on floor", state.nodes_on_floor);
        spans.push(Span::styled(text, theme.warning()));
    }
    Line::from(spans)
}

fn past(screen: &Screen, state: &LimitState, (area, height): (Rect, u16), pen: &mut Pen<'_>) {
    if height == 0 {
        return;
    }
    let theme = pen.theme;
    let width = area.width.saturating_sub(LEGEND + 1);
    let ticks = screen.history.of(&state.limit.name, usize::from(width));
    // All three use one scale, so that they can be compared.
    let most = ticks.iter().map(|tick| tick.offered).fold(0.0, f32::max);
    let limit = &state.limit;
    let charts: [(&str, f64, RateOf, Style); 3] = [
        (
            "offered",
            limit.offered,
            |tick| tick.offered,
            theme.accent(),
        ),
        (
            "admitted",
            limit.admitted,
            |tick| tick.admitted,
            theme.good(),
        ),
        (
            "dropped",
            limit.dropped,
            |tick| tick.dropped,
            theme.warning(),
        ),
    ];
    let mut rest = area;
    for (name, now, of, style) in charts {
        let (mut rows, below) = cut(rest, height);
        rest = below;
        let legend = format!("{name:<9}{:>6}", short(now));
        let last = Rect {
            y: rows.y + rows.height.saturating_sub(1),
            height: rows.height.min(1),
            ..rows
        };
        pen.text(indented(last), &legend, Style::new());
        for line in chart(&ticks, of, (width, height), (most, style), theme) {
            let (row, below) = cut(rows, 1);
            pen.line(shifted(row, LEGEND), &line);
            rows = below;
        }
    }
}

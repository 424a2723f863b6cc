//! The first rows: the state of the fleet.

use ratatui::{
    layout::Rect,
    style::Style,
    text::{Line, Span},
};
use weir_model::time::millis;

use super::{
    cut,
    grid::{Pen, shifted, width_of},
};
use crate::{
    hints,
    number::{counted, span},
    table::printable,
    top::{screen::Screen, theme::Theme},
    view::Overview,
};

/// Returns the number of rows of the header.
pub(super) fn rows(screen: &Screen) -> u16 {
    2 + u16::from(alarm(screen).is_some())
}

/// Draws the leader, the state of all guarantees, and the most urgent problem.
pub(super) fn draw(screen: &Screen, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    let (first, rest) = cut(area, 1);
    let (second, third) = cut(rest, 1);
    let state = state(screen);
    let room = first.width.saturating_sub(width_of(&state) + 3);
    if screen.requests.is_alone() {
        let figures = &screen.requests.figures;
        pen.text(shifted(first, 1), "one gate, no node", Style::new());
        pen.text(
            shifted(second, 1),
            &[
                counted(figures.limits.len(), "limit"),
                counted(figures.services.len(), "service"),
            ]
            .join(theme.dot()),
            Style::new(),
        );
    } else if let Some(overview) = &screen.overview {
        pen.line(
            shifted(first, 1),
            &joined(coordination(overview, screen), room, theme),
        );
        pen.line(
            shifted(second, 1),
            &joined(health(overview, theme), second.width, theme),
        );
    } else {
        pen.text(shifted(first, 1), "weir", theme.strong());
    }
    let right = first.width.saturating_sub(width_of(&state) + 1);
    pen.text(shifted(first, right), &state, theme.quiet());
    if let Some((text, style)) = alarm(screen) {
        pen.text(shifted(third, 1), &text, style);
    }
}

fn state(screen: &Screen) -> String {
    let name = screen.overview.as_ref().map(|overview| &overview.node.name);
    let name = name.map_or("", String::as_str);
    let pace = if screen.is_paused {
        String::from("PAUSED")
    } else {
        format!("every {}", span(millis(screen.interval)))
    };
    format!("{name} {pace}")
}

/// Returns the most urgent problem.
fn alarm(screen: &Screen) -> Option<(String, Style)> {
    let theme = screen.theme;
    if let Some(trouble) = &screen.trouble {
        return Some((format!("NO ANSWER: {trouble}"), theme.bad()));
    }
    let overview = screen.overview.as_ref()?;
    if overview.leader.is_none() && overview.zookeeper.is_some() {
        let text =
            "no leader: nodes fall to their floors or kept shares; numbers are those of one node";
        return Some((text.to_owned(), theme.bad()));
    }
    let hint = |text: &str| hints::in_region(screen.region.as_deref(), text);
    let Some(trial) = overview.trial else {
        return Some((printable(&hint(&trouble_of_gates(screen)?)), theme.bad()));
    };
    // The screen does not know if the trial is the source's, or the region's own.
    let remedy = match screen.region {
        Some(_) => hint("it is confirmed; see `weir status`"),
        None => "`weir confirm` keeps it".to_owned(),
    };
    Some((
        format!(
            "packet limits revision {} is undone in {} unless {remedy}",
            trial.version,
            span(trial.confirm_within_ms),
        ),
        theme.warning(),
    ))
}

fn trouble_of_gates(screen: &Screen) -> Option<String> {
    let unknown = screen
        .requests
        .error
        .as_ref()
        .map(|error| format!("the gates are unknown: {error}"));
    let mut gates = screen.requests.figures.gates.iter();
    unknown.or_else(|| {
        gates.find_map(|gate| Some(format!("gate {}: {}", gate.node, gate.problem.as_ref()?)))
    })
}

fn coordination(overview: &Overview, screen: &Screen) -> Vec<Vec<Span<'static>>> {
    let theme = screen.theme;
    let leader = match (&overview.leader, &overview.zookeeper) {
        (Some(leader), Some(_)) => vec![
            Span::raw("leader "),
            Span::styled(leader.name.clone(), theme.strong()),
            Span::raw(format!(" term {}", overview.term)),
        ],
        (None, Some(_)) => vec![Span::styled("NO LEADER", theme.bad())],
        (_, None) => vec![Span::raw("one host, no ZooKeeper")],
    };
    let zookeeper = overview.zookeeper.as_ref().map(|zookeeper| {
        let since = span(zookeeper.since_ms);
        let (state, style) = if zookeeper.connected {
            ("up", theme.good())
        } else {
            ("DOWN", theme.bad())
        };
        vec![
            Span::raw("zookeeper "),
            Span::styled(state, style),
            Span::raw(format!(" {since}")),
        ]
    });
    let policy = match overview.policy_version {
        0 if screen.requests.revision() > 0 => Some(vec![Span::raw("no packet limits")]),
        0 => Some(vec![Span::styled("no policy", theme.warning())]),
        _ => None,
    };
    [Some(leader), zookeeper, policy]
        .into_iter()
        .flatten()
        .collect()
}

fn health(overview: &Overview, theme: Theme) -> Vec<Vec<Span<'static>>> {
    let members = overview.members.len();
    let gone = overview
        .members
        .iter()
        .filter(|member| !member.live)
        .count();
    let floor = overview
        .members
        .iter()
        .filter(|member| member.on_floor)
        .count();
    let limits = overview.limits.len();
    let broken = overview
        .limits
        .iter()
        .filter(|limit| !limit.promise_kept)
        .count();
    let dropping = overview
        .limits
        .iter()
        .filter(|state| state.limit.dropped > 0.0)
        .count();
    let pending = overview
        .limits
        .iter()
        .map(|limit| limit.pending)
        .max()
        .unwrap_or(0);
    let counted = |count: usize, what: &str, style: Style| {
        (count > 0).then(|| vec![Span::styled(format!("{count} {what}"), style)])
    };
    [
        Some(vec![
            Span::raw("promises "),
            if broken == 0 {
                Span::styled("all kept", theme.good())
            } else {
                Span::styled(format!("{broken} BROKEN"), theme.bad())
            },
        ]),
        Some(vec![Span::raw(format!("{members} nodes"))]),
        counted(gone, "gone", theme.bad()),
        counted(floor, "on floor", theme.warning()),
        counted(pending as usize, "on an older revision", theme.warning()),
        Some(vec![Span::raw(format!("{limits} limits"))]),
        counted(dropping, "dropping", theme.warning()),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Joins as many items as fit, in this order.
fn joined(items: Vec<Vec<Span<'static>>>, room: u16, theme: Theme) -> Line<'static> {
    let mut line = Line::default();
    for item in items {
        let item = Line::from(item);
        let dot = if line.spans.is_empty() {
            ""
        } else {
            theme.dot()
        };
        if line.width() + dot.chars().count() + item.width() > usize::from(room) {
            break;
        }
        line.push_span(Span::styled(dot, theme.quiet()));
        for span in item.spans {
            line.push_span(span);
        }
    }
    line
}

//! The last row, and the list of keys.

use ratatui::{
    layout::Rect,
    text::{Line, Span},
};

use super::{
    cut,
    grid::{Pen, shifted},
};
use crate::top::{
    keys::KEYS,
    screen::{Kind, Screen},
};

/// Draws the most important keys, or the filter while it is typed.
pub(super) fn draw(screen: &Screen, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    if let Some(typed) = &screen.typed {
        let line = Line::from(vec![
            Span::styled("/", theme.strong()),
            Span::raw(typed.clone()),
            Span::styled(" ", theme.selected()),
            Span::styled("  Enter applies it, Esc shows all", theme.quiet()),
        ]);
        pen.line(shifted(area, 1), &line);
        return;
    }
    let closer = match screen.page().kind {
        Kind::Limit(_) if screen.selected().is_none() => None,
        Kind::Limits | Kind::Node(_) => Some(("Enter", "limit")),
        Kind::Nodes | Kind::Limit(_) => Some(("Enter", "node")),
        Kind::Routes => None,
    };
    let back = (screen.pages.len() > 1).then_some(("Esc", "back"));
    let routes = (back.is_none() && !screen.requests.routes.is_empty()).then_some(("t", "routes"));
    let nodes = (!screen.requests.is_alone()).then_some(("n", "nodes"));
    let keys = closer
        .into_iter()
        .chain(back)
        .chain(routes)
        .chain([("s", "sort"), ("/", "filter")])
        .chain(nodes)
        .chain([
            ("p", if screen.is_paused { "resume" } else { "pause" }),
            ("?", "keys"),
            ("q", "quit"),
        ]);
    let mut line = Line::default();
    for (key, what) in keys {
        line.push_span(Span::styled(key, theme.strong()));
        line.push_span(Span::styled(format!(" {what}  "), theme.quiet()));
    }
    pen.line(shifted(area, 1), &line);
}

/// Draws the list of all keys.
pub(super) fn help(screen: &Screen, area: Rect, pen: &mut Pen<'_>) {
    let theme = screen.theme;
    let (title, mut rest) = cut(area, 1);
    pen.heading(title, "keys", "press any key to return");
    let marks = [
        ("!", "a limit with a broken promise; a missing node"),
        ("v", "a limit that drops now"),
        ("f", "on the floor: at least half of the nodes; this node"),
        (
            "s",
            "shadow mode: drops nothing; (6) is what it would refuse",
        ),
        ("*", "the node that leads"),
    ];
    for (key, what) in KEYS {
        let (row, below) = cut(rest, 1);
        pen.text(shifted(row, 2), key, theme.strong());
        pen.text(shifted(row, 24), what, theme.quiet());
        rest = below;
    }
    let (title, mut rest) = cut(rest, 1);
    pen.heading(title, "marks", "");
    for (mark, what) in marks {
        let (row, below) = cut(rest, 1);
        pen.text(shifted(row, 2), mark, theme.strong());
        pen.text(shifted(row, 24), what, theme.quiet());
        rest = below;
    }
}

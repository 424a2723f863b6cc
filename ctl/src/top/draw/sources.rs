//! The heaviest sources and networks.

use ratatui::{layout::Rect, text::Line};

use super::{
    cut,
    grid::{Column, Grid, Pen},
    indented,
    page_table::dropped,
};
use crate::{
    number::short,
    top::screen::Screen,
    view::{HeavySource, Key},
};

const COLUMNS: [Column; 3] = [
    Column::text("SOURCE", 12, 43, 0),
    Column::number("OFFERED", 7, 0),
    Column::number("DROPPED", 7, 1),
];

/// Draws the heaviest sources and networks of a limit at the answering node.
pub(super) fn draw(screen: &Screen, limit: &str, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    let Some(overview) = &screen.overview else {
        return;
    };
    let networks = overview.networks.iter().map(|network| (network, true));
    let all = networks.chain(overview.sources.iter().map(|source| (source, false)));
    let of_limit = all.filter(|(one, _)| one.limit == limit);
    let mut sources = Vec::from_iter(of_limit.map(|(one, is_network)| (&one.source, is_network)));
    // The estimates of a flood's single sources are mostly error, so the lower bound decides.
    let least = |source: &HeavySource| source.offered - source.error;
    sources.sort_by(|(one, _), (other, _)| least(other).total_cmp(&least(one)));
    let (heading, rest) = cut(area, 1);
    let mut limits = overview.limits.iter().map(|state| &state.limit);
    let per = limits.find(|one| one.name == limit).and_then(|one| one.per);
    let keys = match per.is_some_and(Key::is_destination) {
        true => "destinations",
        false => "sources",
    };
    pen.heading(heading, &format!("{keys} at {}", overview.node.name), "");
    if sources.is_empty() {
        pen.text(indented(rest), "none seen", theme.quiet());
        return;
    }
    let grid = Grid {
        columns: &COLUMNS,
        rows: sources.len(),
        cursor: None,
        sorted: None,
    };
    pen.grid(rest, &grid, |row, title, _| {
        let (source, is_network) = sources[row];
        match title {
            "SOURCE" if is_network => Line::raw(format!("{} net", source.source)),
            "SOURCE" if source.leased.is_some() => Line::raw(format!("{} hot", source.source)),
            "SOURCE" => Line::raw(source.source.clone()),
            "OFFERED" => Line::raw(format!("~{}", short(source.offered))),
            _ if source.dropped > 0.0 => {
                let line = dropped(source.dropped, theme);
                Line::styled(format!("~{line}"), theme.warning())
            }
            _ => dropped(0.0, theme),
        }
    });
}

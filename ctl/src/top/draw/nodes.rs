//! Tables of nodes: all members, the shares of a limit, and the limits of one member.

use ratatui::{layout::Rect, text::Line};

use super::{
    cut,
    grid::{Column, Grid, Pen},
    indented,
    page_table::{BY_OTHERS, PageTable, adding_up, dropped, percent, plain},
    per_second,
};
use crate::{
    number::{allowed, short, span},
    top::{
        screen::{Screen, part},
        theme::Theme,
    },
    view::{Member, NodeLimit, NodeLimits},
};

const SHARES: [Column; 10] = [
    Column::text("", 1, 1, 0),
    Column::text("NODE", 9, 32, 0),
    Column::number("SHARE", 7, 0),
    Column::number("PART", 5, 2),
    Column::number("OFFERED", 7, 1),
    Column::number("DROPPED", 7, 3),
    Column::number("LEASE", 6, 0),
    Column::number("ADMITTED", 8, 4),
    Column::number(BY_OTHERS, 9, 4),
    Column::number("FLOOR", 7, 5),
];

const HELD: [Column; 10] = [
    Column::text("LIMIT", 14, 40, 0),
    Column::number("SHARE", 9, 0),
    Column::number("PART", 6, 2),
    Column::number("OFFERED", 8, 0),
    Column::number("ADMITTED", 8, 3),
    Column::number("DROPPED", 8, 0),
    Column::number(BY_OTHERS, 9, 3),
    Column::text("UNIT", 6, 6, 4),
    Column::number("LEASE", 6, 1),
    Column::number("FLOOR", 8, 5),
];

const MEMBERS: [Column; 6] = [
    Column::text("NODE", 14, 40, 0),
    Column::text("STATE", 6, 6, 0),
    Column::text("ROLE", 6, 6, 1),
    Column::text("SHARE", 8, 8, 0),
    Column::number("LAST REPORT", 11, 2),
    Column::text("ADDRESS", 21, 50, 3),
];

/// Draws every node's share of a limit, as the page's table.
pub(super) fn draw_shares(screen: &Screen, limit: &str, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    let shares = screen.shares(limit);
    let table = PageTable {
        title: &format!("nodes on {limit}"),
        columns: &adding_up(
            &SHARES,
            shares.iter().map(|(_, share)| share.dropped_elsewhere),
        ),
        all: shares.len(),
        used: "PART",
        if_empty: None,
    };
    table.draw(screen, area, pen, |index, title, _| {
        let (node, share) = shares[index];
        share_cell(node, share, title, theme)
    });
}

/// Draws the shares of a limit beside another table. Nodes with the most traffic come first.
pub(super) fn draw_largest_shares(screen: &Screen, limit: &str, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    let mut shares = screen.shares(limit);
    shares.sort_by(|(_, a), (_, b)| b.offered.total_cmp(&a.offered));
    let (heading, rest) = cut(area, 1);
    pen.heading(
        heading,
        &format!("nodes on {limit}"),
        &shares.len().to_string(),
    );
    let grid = Grid {
        columns: &adding_up(
            &SHARES,
            shares.iter().map(|(_, share)| share.dropped_elsewhere),
        ),
        rows: shares.len(),
        cursor: None,
        sorted: None,
    };
    pen.grid(rest, &grid, |row, title, _| {
        let (node, share) = shares[row];
        share_cell(node, share, title, theme)
    });
}

/// Draws a member's share of every limit.
pub(super) fn draw_node(screen: &Screen, name: &str, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    let held = screen.held(name);
    let members = screen
        .overview
        .iter()
        .flat_map(|overview| &overview.members);
    let (facts, rest) = cut(area, 1);
    match members.clone().find(|member| member.node.name == name) {
        Some(member) => pen.text(indented(facts), &described(member), theme.strong()),
        None => pen.text(
            indented(facts),
            &format!("{name} is not a member any more"),
            theme.bad(),
        ),
    }
    let table = PageTable {
        title: &format!("limits on {name}"),
        columns: &adding_up(&HELD, held.iter().map(|share| share.dropped_elsewhere)),
        all: held.len(),
        used: "PART",
        if_empty: None,
    };
    table.draw(screen, rest, pen, |index, title, _| {
        held_cell(&held[index], title, theme)
    });
}

fn described(member: &Member) -> String {
    let state = if member.live { "live" } else { "gone" };
    let role = if member.is_leader { ", leads" } else { "" };
    let revision = member.policy_version;
    let address = &member.node.address;
    format!(
        "{}  {state}{role}, packet limits revision {revision}  {address}",
        member.node.name
    )
}

/// Draws all members.
pub(super) fn draw_members(screen: &Screen, area: Rect, pen: &mut Pen<'_>) {
    let theme = pen.theme;
    let overview = screen.overview.as_ref();
    let members = overview.map_or(&[][..], |overview| &overview.members);
    let table = PageTable {
        title: "nodes",
        columns: &MEMBERS,
        all: members.len(),
        used: "",
        if_empty: None,
    };
    table.draw(screen, area, pen, |index, title, _| {
        member_cell(&members[index], title, theme)
    });
}

fn member_cell(member: &Member, title: &str, theme: Theme) -> Line<'static> {
    match title {
        "NODE" => Line::raw(member.node.name.clone()),
        "STATE" if member.live => Line::styled("live", theme.good()),
        "STATE" => Line::styled("gone", theme.bad()),
        "ROLE" if member.is_leader => Line::styled("leader", theme.strong()),
        "SHARE" if member.on_floor => Line::styled("on floor", theme.warning()),
        "SHARE" => Line::raw("granted"),
        "LAST REPORT" => match member.last_report_ms {
            Some(ago) => Line::raw(format!("{} ago", span(ago))),
            None => Line::styled("-", theme.quiet()),
        },
        "ADDRESS" => Line::styled(member.node.address.clone(), theme.quiet()),
        _ => Line::default(),
    }
}

fn share_cell(node: &NodeLimits, share: &NodeLimit, title: &str, theme: Theme) -> Line<'static> {
    match title {
        "" if !node.live => Line::styled("!", theme.bad()),
        "" if node.is_leader => Line::styled("*", theme.strong()),
        "" if share.on_floor => Line::styled("f", theme.warning()),
        "NODE" if !node.live => Line::styled(node.node.name.clone(), theme.bad()),
        "NODE" => Line::raw(node.node.name.clone()),
        title => held_cell(share, title, theme),
    }
}

fn held_cell(share: &NodeLimit, title: &str, theme: Theme) -> Line<'static> {
    let text = match title {
        "LIMIT" => share.limit.clone(),
        "SHARE" => allowed(share.share, share.per.is_some(), share.block),
        "PART" | "FLOOR" if share.block => String::from("-"),
        "PART" => percent(part(share.share, share.rate)),
        "OFFERED" => short(share.offered),
        "ADMITTED" => short(share.admitted),
        "DROPPED" => return dropped(share.dropped, theme),
        BY_OTHERS => short(share.dropped_elsewhere),
        "UNIT" => return Line::styled(per_second(share.unit), theme.quiet()),
        "FLOOR" => short(share.floor),
        "LEASE" => match (share.on_floor, share.lease_left_ms) {
            (true, _) => return Line::styled("floor", theme.warning()),
            (false, Some(left)) => span(left),
            (false, None) => String::from("-"),
        },
        _ => String::new(),
    };
    plain(text, theme)
}

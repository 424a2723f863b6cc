//! The page about bans.

use std::time::Duration;

use maud::{Markup, html};
use weir_proto::admin::v1;

use crate::table::{ListPage, name, span};

pub(crate) const PAGE: ListPage<v1::Ban> = ListPage {
    title: "Bans",
    filter_label: "Filter by address, origin or reason",
    columns: &[
        (
            "Prefix",
            "The addresses whose packets are dropped, and whose requests are refused.",
        ),
        ("#Time left", "The time until the ban ends by itself."),
        (
            "Origin",
            "The party that has set it. Bans by ban_for are those of this host.",
        ),
        ("Reason", "The note of that party."),
        (
            "State",
            "A host ignores a ban that overlaps one of its protected prefixes.",
        ),
    ],
    row,
    if_empty: ["No ban is in force.", "weir ban ADDRESS --for 1h"],
};

fn row(ban: &v1::Ban) -> Markup {
    html! {
        td.name { (name(&ban.prefix)) }
        td.number { (span(Duration::from_millis(ban.left_ms))) }
        td { (name(&ban.origin)) }
        td { (name(&ban.reason)) }
        @match &ban.protected_by {
            Some(protected) => td.warn { "ignored here: it overlaps " (name(protected)) },
            None => td.good { "in force" },
        }
    }
}

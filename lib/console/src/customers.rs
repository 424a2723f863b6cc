//! The page about the overrides of customers.

use std::time::Duration;

use maud::{Markup, html};
use weir_language::requests::Catalog;
use weir_model::{
    customer_report::OverrideReport,
    requests::{Numbers, Override, Requests},
};
use weir_proto::admin::v1;
use weir_system::{unix_ms, unix_time};

use crate::{
    query::{Filter, Listing},
    table::{ListPage, name, span, text},
};

pub(crate) const PAGE: ListPage<OverrideReport> = ListPage {
    title: "Customers",
    filter_label: "Filter by customer, author or reason",
    columns: &[
        (
            "Customer",
            "The customer as AUTH/NAME, or as calls name it.",
        ),
        (
            "Override",
            "The plan, the numbers or the suspension that replaces what the requests file says.",
        ),
        ("#Time left", "The time until the override ends by itself."),
        ("By", "The operator who has set it."),
        ("Reason", "The operator's note."),
        (
            "State",
            "Gates ignore an override that does not fit the requests file.",
        ),
    ],
    row,
    if_empty: ["No customer has an override.", "weir customer set"],
};

impl Listing<OverrideReport> {
    /// Lists the overrides that match a filter and have not ended, by customer.
    pub fn of_overrides<'a>(
        all: impl Iterator<Item = &'a Override>,
        requests: Option<&Requests>,
        filter: &Filter,
    ) -> Self {
        let now_ms = unix_ms();
        let mut found = Vec::from_iter(all.filter(|one| {
            one.lasts_at(now_ms) && filter.matches(&[&one.customer, &one.author, &one.reason])
        }));
        found.sort_by_key(|one| one.identity());
        let none = Requests::default();
        let catalog = Catalog::new(requests.unwrap_or(&none));
        Self::new(found, |one| v1::Override::new(one, catalog.fit(one)).into())
    }
}

fn row(one: &OverrideReport) -> Markup {
    html! {
        td.name { (name(&one.customer)) }
        td {
            @if one.is_suspension { span.warn { "suspended" } }
            @if let Some(plan) = &one.plan { "plan " (name(plan)) }
            @if let Some(day) = one.month_starts { "months from day " (day) }
            @if let (Some(limit), Some(numbers)) = (&one.limit, &one.numbers) { (name(limit)) ": " (Numbers::in_unit(numbers, one.unit.as_deref())) }
        }
        @match one.ends_at_ms {
            Some(end) => td.number { (span(Duration::from_millis(end).saturating_sub(unix_time()))) },
            None => td.number.quiet { "no end" },
        }
        td { (name(&one.author)) }
        td { (name(&one.reason)) }
        @match &one.ignored {
            Some(reason) => td.warn { "ignored: " (text(reason)) },
            None => td.good { "in force" },
        }
    }
}

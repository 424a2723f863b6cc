//! The differences between two versions, in the lines of `weir diff`, without the values that may be credentials.

use maud::{Markup, html};
use weir_model::{
    Policy,
    change::{self, Change, FieldChange},
    requests::{self, Requests},
};
use weir_traffic::number::grouped;

use crate::table::text;

/// Maximum number of entries that are shown for a version. The others are counted.
const MAX_ENTRIES: usize = 30;

/// The differences between two versions of a document.
#[derive(Clone, Debug)]
pub struct Differences(pub(crate) Markup);

impl Differences {
    /// Compares two limits files.
    #[must_use]
    pub fn of_packets(before: &Policy, after: &Policy) -> Self {
        Self::of(&change::changes(before, after))
    }

    /// Compares two requests files.
    #[must_use]
    pub fn of_requests(before: &Requests, after: &Requests) -> Self {
        let entries = requests::changes(before, after).into_iter();
        Self::of(&Vec::from_iter(
            entries.map(|one| (format!("{} {}", one.table, one.name), one.change)),
        ))
    }

    fn of(entries: &[(String, Change)]) -> Self {
        Self(html! {
            @if entries.is_empty() { span.quiet { "no entry changes" } }
            @for (name, change) in entries.iter().take(MAX_ENTRIES) {
                @match change {
                    Change::Added => span.good { "+ " (text(name)) "\n" },
                    Change::Removed => span.bad { "- " (text(name)) "\n" },
                    Change::Changed(fields) => {
                        span.warn { "~ " (text(name)) "\n" }
                        @for FieldChange { field, before, after } in fields {
                            "    " (field) ": " bdi.bad { (value(field, before)) }
                            " → " bdi.good { (value(field, after)) } "\n"
                        }
                    },
                }
            }
            @if entries.len() > MAX_ENTRIES {
                span.quiet { "and " (grouped((entries.len() - MAX_ENTRIES) as u64)) " more" }
            }
        })
    }
}

fn value(field: &str, value: &str) -> String {
    let may_be_credential = match field {
        "request_headers.set"
        | "response_headers.set"
        | "respond.body"
        | "refusal.body"
        | "add_prefix" => true,
        "only" | "except" => value.contains(" contains "),
        // These begin the query of a URL, and end its password.
        _ => value.contains('?') || value.contains("://") && value.contains('@'),
    };
    match value {
        "" => "(unset)".to_owned(),
        _ if may_be_credential => "(hidden)".to_owned(),
        _ => text(value),
    }
}

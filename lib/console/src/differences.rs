//! The differences between two versions, in the lines of `weir diff`, without the values that may be credentials.

use maud::{Markup, html};
use weir_model::{
    Policy,
    change::{self, Change, FieldChange, heading_and_key},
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
                        @let heading = |one: &FieldChange| heading_and_key(name, one.field).0;
                        @if fields.is_empty() { span.warn { "~ " (text(name)) "\n" } }
                        @for table in fields.chunk_by(|one, next| heading(one) == heading(next)) {
                            span.warn { "~ " (text(heading(&table[0]))) "\n" }
                            @for FieldChange { field, before, after } in table {
                                "    " (heading_and_key(name, field).1) ": " bdi.bad { (value(field, before)) }
                                " → " bdi.good { (value(field, after)) } "\n"
                            }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_bans_have_their_own_heading() {
        let before = Policy::default();
        let mut after = before.clone();
        after.fleet.never_banned = vec!["192.0.2.0/24".parse().unwrap()];
        let shown = Differences::of_packets(&before, &after).0.into_string();
        assert!(shown.contains("~ [bans]\n</span>    except: "), "{shown}");
        assert!(!shown.contains("[fleet]"), "{shown}");
    }
}

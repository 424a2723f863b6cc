//! The line of the debug log that explains a decision. Text from the request is quoted and escaped.

use std::fmt;

use prost_types::Struct;
use weir_gate_core::descriptors::{CountedStatuses, Entry, Request, Selection, Status};

use crate::wire::Limits;

/// Each descriptor of a request with its limits and their results, or the reason why it has none.
pub(super) struct Explanation<'a> {
    pub limits: &'a Limits,
    pub request: &'a Request,
    pub decision: &'a CountedStatuses<'a, Struct>,
}

impl fmt::Display for Explanation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let request = self.request;
        write!(f, "domain {:?}", request.domain)?;
        for (descriptor, windows) in request.descriptors.iter().zip(self.decision.descriptors()) {
            f.write_str("; descriptor ")?;
            for entry in &descriptor.entries {
                write_entry(f, entry)?;
            }
            write!(f, " hits={}", request.hits(descriptor))?;
            for (index, status) in windows.all().iter().enumerate() {
                f.write_str(if index == 0 { ": " } else { ", and " })?;
                self.write_status(f, status, &descriptor.entries)?;
            }
        }
        Ok(())
    }
}

impl Explanation<'_> {
    fn write_status(
        &self,
        f: &mut fmt::Formatter<'_>,
        status: &Status<'_, Struct>,
        entries: &[Entry],
    ) -> fmt::Result {
        match status.selection {
            Selection::Nothing => return self.write_mismatch(f, entries),
            Selection::Replaced(limit) => return write!(f, "limit [{limit}] is replaced"),
            Selection::Configured(limit) if limit.rate.is_none() => {
                return write!(f, "{} is unlimited", limit.path);
            }
            Selection::Configured(limit) => write!(f, "limit [{limit}]")?,
            Selection::Override(rate) => write!(f, "override [{rate}]")?,
        }
        if status.is_exceeded() {
            f.write_str(" is over")
        } else {
            write!(f, " has {} left", status.remaining())
        }
    }

    fn write_mismatch(&self, f: &mut fmt::Formatter<'_>, entries: &[Entry]) -> fmt::Result {
        f.write_str("no limit, because ")?;
        let Some(matched) = self.limits.matched_entries(&self.request.domain, entries) else {
            return f.write_str("the domain is unknown");
        };
        match entries.get(matched) {
            Some(entry) => {
                write!(f, "nothing matches entry {} ", matched + 1)?;
                write_entry(f, entry)
            }
            None if entries.is_empty() => f.write_str("it has no entries"),
            None => f.write_str("the match of its last entry has no `rate_limit`"),
        }
    }
}

fn write_entry(f: &mut fmt::Formatter<'_>, entry: &Entry) -> fmt::Result {
    write!(f, "({}={:?})", entry.key.escape_debug(), entry.value)
}

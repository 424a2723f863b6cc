//! Decides whether the files have all usage of a gate's process in a period.

use weir_model::{time::Utc, usage::Record};

use super::{
    ids::Ids,
    period::{Moment, Period},
};

/// Maximum age of the last line of a source that counts as running. A gate writes one at least every ten minutes.
const MAX_SILENCE_S: i64 = 15 * 60;

/// The lines of one source, in all periods.
pub(super) struct SourceLines {
    pub(super) ids: Ids,
    first: Moment,
    last: Moment,
    writes_marks: bool,
    is_closed: bool,
}

/// The state of a source in a period.
pub(super) enum Coverage {
    Complete,
    /// Complete up to a recent line. Its process runs, or was killed a short time ago.
    Open,
    /// Without gaps, and without marks that would show its end.
    Unknown,
    /// Incomplete, for this reason.
    Incomplete(String),
}

impl SourceLines {
    pub(super) fn new(at: Moment) -> Self {
        Self {
            ids: Ids::default(),
            first: at,
            last: at,
            writes_marks: false,
            is_closed: false,
        }
    }

    /// Adds a line. Returns false if it repeats an id.
    pub(super) fn add(&mut self, id: u64, at: Moment, record: &Record<'_>) -> bool {
        if !self.ids.insert(id) {
            return false;
        }
        self.first = self.first.min(at);
        self.last = self.last.max(at);
        self.writes_marks |= record.weirformat.is_some();
        self.is_closed |= record.weirmark.as_deref() == Some(Record::CLOSED);
        true
    }

    pub(super) const fn writes_marks(&self) -> bool {
        self.writes_marks
    }

    /// Returns `None` if all its lines are before the period, or all after it.
    pub(super) fn coverage(&self, period: &Period, now: Moment) -> Option<Coverage> {
        if !period.has_begun(self.last) || period.has_ended(self.first) {
            return None;
        }
        let utc = |at: Moment| Utc(at.unix_s.try_into().unwrap_or(0));
        Some(if self.ids.gaps().next().is_some() {
            Coverage::Incomplete(
                "it has a gap; a file is missing, or its gate has lost lines".into(),
            )
        } else if !self.writes_marks {
            Coverage::Unknown
        } else if !self.ids.contains(1) && period.has_begun(self.first) {
            Coverage::Incomplete(format!(
                "its lines before {}Z are missing; add the earlier file",
                utc(self.first)
            ))
        } else if self.is_closed || period.has_ended(self.last) {
            Coverage::Complete
        } else if now.unix_s - self.last.unix_s > MAX_SILENCE_S {
            Coverage::Incomplete(format!(
                "it ends at {}Z without the mark \"closed\"; a later file is missing, or its gate was killed or could not write",
                utc(self.last)
            ))
        } else if period.has_ended(now) {
            Coverage::Incomplete("it has no line after the period yet; a gate that runs writes one within ten minutes".into())
        } else {
            Coverage::Open
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recent_line_suffices_only_while_the_period_runs() {
        let mut period = Period::default();
        period.to = "2027-01-01".parse().ok();
        let at = |time: &str| period.moment(time.parse().unwrap());
        for (last, now, is_open) in [
            ("2026-12-31T23:00:00Z", "2026-12-31T23:15:00Z", true),
            ("2026-12-31T23:00:00Z", "2026-12-31T23:15:01Z", false),
            ("2026-12-31T23:59:50Z", "2027-01-01T00:00:00Z", false),
        ] {
            let mut lines = SourceLines::new(at(last));
            lines.writes_marks = true;
            lines.ids.insert(1);
            let found = (lines.coverage(&period, at(now)).unwrap(), is_open);
            assert!(
                matches!(
                    found,
                    (Coverage::Open, true) | (Coverage::Incomplete(_), false)
                ),
                "{now}"
            );
        }
    }
}

//! The reply to a call.

use std::{sync::Arc, time::Duration};

use http::{HeaderName, HeaderValue};
use serde::{Serialize, Serializer, ser::SerializeStruct as _};
use serde_json::json;
use weir_counting::Outcome;
use weir_model::requests::Allowance;
use weir_proto::gate::v1::CallLimit;

use super::fields::{Field, WITH_LIMITS, switch};
use crate::{
    limit::Rule,
    reason::Reason,
    standing::{CounterState, standard_headers},
    step::refusal_of,
    tickets::Ticket,
};

/// The wait after a refusal that has no known end.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The reply to a call. The default allows it, and names no limit.
#[derive(Default)]
pub struct CallDecision {
    /// The reason for a refusal.
    pub(super) reason: Option<Reason>,
    pub(super) wait: Duration,
    /// The name and the remainder of the limit that matters most.
    pub(super) limit: Option<(Arc<str>, u64)>,
    pub(super) ticket: Option<Ticket>,
    /// They are on the heap, since a decision is moved many times on its way to the client.
    pub(super) findings: Box<[Finding]>,
    /// True if the counters include the call.
    pub(super) is_counted: bool,
    pub(super) extras: Option<Box<Extras>>,
}

/// The parts that few replies have.
#[derive(Default)]
pub(super) struct Extras {
    /// Present for a call with `with_limits`.
    pub(super) limits: Option<Vec<CallLimit>>,
    /// The headers of a stored reply, which has no findings.
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
}

/// The outcome of a call at one enforced limit.
pub(super) struct Finding {
    pub(super) rule: Arc<Rule>,
    pub(super) allowance: Allowance,
    /// The tokens of the allowance that this region has: all, unless the limit is worldwide.
    pub(super) part: u32,
    pub(super) amount: u64,
    pub(super) outcome: Outcome,
}

impl CallDecision {
    /// Combines the outcomes of a call.
    pub(super) fn new(findings: Box<[Finding]>, is_counted: bool) -> Self {
        let remaining = |finding: &Finding| finding.standing(is_counted).remaining();
        // As at the gateway, refusals that the client has caused come before failures.
        let refusing = (findings.iter())
            .filter_map(|finding| Some((finding, finding.reason()?)))
            .max_by_key(|&(finding, reason)| {
                (
                    reason == Reason::TooLarge,
                    reason == Reason::OverLimit,
                    finding.outcome.reset,
                )
            });
        let (named, wait) = match refusing {
            Some((finding, Reason::TooLarge)) => (Some(finding), None),
            Some((finding, _)) => (Some(finding), Some(finding.outcome.reset)),
            None => (
                findings.iter().min_by_key(|finding| remaining(finding)),
                findings.iter().filter_map(Finding::delay).max(),
            ),
        };
        Self {
            reason: refusing.map(|(_, reason)| reason),
            wait: wait.unwrap_or_default(),
            limit: named.map(|finding| (finding.rule.name.clone(), remaining(finding))),
            ticket: None,
            findings,
            is_counted,
            extras: None,
        }
    }

    /// Returns the refusal of a gate without a requests file.
    pub fn no_policy(fields: &[Field<'_>]) -> Self {
        let mut decision = Self::refusal(Reason::NoPolicy, None, RETRY_PAUSE);
        if fields.iter().any(|[name, value]| {
            name.eq_ignore_ascii_case(WITH_LIMITS.as_bytes()) && switch(value) == Some(true)
        }) {
            decision.extras.get_or_insert_default().limits = Some(Vec::new());
        }
        decision
    }

    pub(super) fn too_many_tickets() -> Self {
        Self::refusal(Reason::TooManyTickets, None, RETRY_PAUSE)
    }

    pub(super) fn suspended() -> Self {
        Self::refusal(Reason::Suspended, None, Duration::ZERO)
    }

    pub(super) fn unknown_ticket() -> Self {
        Self::refusal(Reason::UnknownTicket, None, Duration::ZERO)
    }

    /// Returns a refusal for which no counter was read.
    pub(super) fn refusal(reason: Reason, limit: Option<Arc<str>>, wait: Duration) -> Self {
        Self {
            reason: Some(reason),
            wait,
            limit: limit.map(|name| (name, 0)),
            ..Self::default()
        }
    }

    /// Returns true if the application may go on.
    pub const fn is_allowed(&self) -> bool {
        self.reason.is_none()
    }

    /// Returns the remainder of [`Self::limit`], or -1 without one.
    pub fn remaining(&self) -> i64 {
        self.limit
            .as_ref()
            .map_or(-1, |(_, remaining)| remaining.cast_signed())
    }

    /// Returns the time for which an allowed caller sleeps, or after which a refused call would fit, rounded up.
    pub fn wait_ms(&self) -> i64 {
        whole_millis(self.wait)
    }

    /// Returns the limit that refuses for longest, or else the one with the smallest remainder.
    pub fn limit(&self) -> &str {
        self.limit.as_ref().map_or("", |(name, _)| name)
    }

    /// Returns the label of the reason for a refusal; empty for an allowed call.
    pub fn reason(&self) -> &'static str {
        self.reason.map_or("", Reason::label)
    }

    /// Returns the ticket of a call with `hold`; empty without one.
    pub fn ticket(&self) -> String {
        self.ticket
            .as_ref()
            .map(Ticket::to_string)
            .unwrap_or_default()
    }

    /// Returns the state of each limit, if the call has asked for that.
    pub fn limits(&self) -> Option<&[CallLimit]> {
        self.extras.as_ref()?.limits.as_deref()
    }

    /// Returns `RateLimit` and `RateLimit-Policy`.
    pub fn headers(&self) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
        standard_headers(
            self.findings
                .iter()
                .map(|finding| finding.standing(self.is_counted)),
        )
        .chain(
            self.extras
                .as_ref()
                .map_or(&[][..], |extras| &extras.headers)
                .iter()
                .cloned(),
        )
    }
}

impl Serialize for CallDecision {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_struct("CallDecision", 6)?;
        object.serialize_field("allowed", &self.is_allowed())?;
        object.serialize_field("remaining", &self.remaining())?;
        object.serialize_field("wait_ms", &self.wait_ms())?;
        object.serialize_field("limit", self.limit())?;
        object.serialize_field("reason", self.reason())?;
        object.serialize_field("ticket", &self.ticket())?;
        if let Some(limits) = self.limits() {
            let limits = limits.iter().map(|limit| json!({ "name": limit.name, "size": limit.size, "remaining": limit.remaining, "reset_ms": limit.reset_ms }));
            object.serialize_field("limits", &Vec::from_iter(limits))?;
        }
        object.end()
    }
}

impl Finding {
    fn reason(&self) -> Option<Reason> {
        let (_, _, reason) = refusal_of(self.outcome.verdict)?;
        let is_too_large = self.amount > self.rule.limit.largest_amount(self.allowance).into();
        Some(if is_too_large {
            Reason::TooLarge
        } else {
            reason
        })
    }

    fn delay(&self) -> Option<Duration> {
        self.rule.delay(self.allowance, &self.outcome)
    }

    pub(super) fn standing(&self, is_counted: bool) -> CounterState<'_> {
        self.rule
            .standing(self.allowance, self.part, &self.outcome, is_counted)
    }
}

/// Returns a time in milliseconds, rounded up.
pub(super) fn whole_millis(time: Duration) -> i64 {
    let millis = time
        .saturating_add(Duration::from_nanos(999_999))
        .as_millis();
    millis.try_into().unwrap_or(i64::MAX)
}

//! Decisions in the form in which a gate keeps them for repetitions, and passes them between its processes.

use std::time::Duration;

use weir_proto::gate::v1::CallReply;

use super::decision::{CallDecision, Extras};
use crate::{reason::Reason, standing::STANDARD_HEADERS, tickets::Ticket};

/// The reasons for which a call is refused. One of a later release is read as the first.
const REASONS: [Reason; 8] = [
    Reason::LimitUnavailable,
    Reason::OverLimit,
    Reason::TooLarge,
    Reason::Suspended,
    Reason::TooManyKeys,
    Reason::TooManyTickets,
    Reason::NoPolicy,
    Reason::UnknownTicket,
];

impl From<&CallDecision> for CallReply {
    fn from(decision: &CallDecision) -> Self {
        Self {
            reason: decision.reason().to_owned(),
            remaining: decision.remaining().try_into().unwrap_or(0),
            wait_ms: decision.wait_ms().unsigned_abs(),
            limit: decision.limit().to_owned(),
            ticket: decision.ticket(),
            with_limits: decision.limits().is_some(),
            limits: decision.limits().unwrap_or_default().to_vec(),
            headers: decision
                .headers()
                .map(|(_, value)| value.to_str().unwrap_or_default().to_owned())
                .collect(),
            ..Self::default()
        }
    }
}

impl From<CallReply> for CallDecision {
    fn from(reply: CallReply) -> Self {
        let reason = REASONS
            .into_iter()
            .find(|reason| reason.label() == reply.reason);
        let headers = STANDARD_HEADERS.into_iter().zip(reply.headers);
        Self {
            reason: (!reply.reason.is_empty()).then(|| reason.unwrap_or(REASONS[0])),
            wait: Duration::from_millis(reply.wait_ms),
            limit: (!reply.limit.is_empty()).then(|| (reply.limit.into(), reply.remaining)),
            ticket: Ticket::parse(reply.ticket.as_bytes()),
            extras: Some(Box::new(Extras {
                limits: reply.with_limits.then_some(reply.limits),
                headers: headers
                    .filter_map(|(name, value)| Some((name, value.try_into().ok()?)))
                    .collect(),
            })),
            ..Self::default()
        }
    }
}

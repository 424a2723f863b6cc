//! Decisions in the form in which a gate keeps them for repetitions, and passes them between its processes.

use std::time::Duration;

use weir_proto::gate::v1::CallReply;

use super::decision::{CallDecision, Extras};
use crate::{reason::Reason, standing::STANDARD_HEADERS, tickets::Ticket};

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
        let reason = Reason::ALL
            .iter()
            .copied()
            .find(|reason| reason.label() == reply.reason);
        let headers = STANDARD_HEADERS.into_iter().zip(reply.headers);
        Self {
            // A later release may have further reasons.
            reason: (!reply.reason.is_empty()).then(|| reason.unwrap_or(Reason::LimitUnavailable)),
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

//! `with_limits`: the size, the remainder and the reset of each limit of a call.

use std::time::Duration;

use futures::future::join_all;
use weir_counting::{Limit, Outcome, Verdict};
use weir_proto::gate::v1::CallLimit;

use super::{
    call::Call,
    decision::{CallDecision, Finding, whole_millis},
};
use crate::{limit::numbers, requester::Requester as _};

impl CallDecision {
    /// Adds the state of each enforced limit, if the call has asked for that.
    pub(super) async fn add_limits(&mut self, call: &Call<'_>) {
        if call.with_limits {
            let states = Vec::from_iter(
                self.findings
                    .iter()
                    .map(|finding| state(finding, call, self.is_counted)),
            );
            let limits = join_all(states).await;
            self.extras.get_or_insert_default().limits = Some(limits);
        }
    }
}

async fn state(finding: &Finding, call: &Call<'_>, is_counted: bool) -> CallLimit {
    let Finding {
        rule,
        allowance,
        outcome,
        ..
    } = finding;
    let limit = match rule.limit.is_worldwide {
        true => call.charge(rule, *allowance).limit,
        false => numbers(*allowance),
    };
    let is_refused = outcome.verdict != Verdict::Within;
    let reset = match limit {
        Limit::Slots { .. } => Duration::ZERO,
        // A minimum or a block may have replaced the counts and the time of the bucket itself.
        Limit::Bucket { .. }
            if rule.limit.minimum.is_some() || rule.has_companions && outcome.verdict.is_over() =>
        {
            let read = call.counting().read(&[call.charge(rule, *allowance)]).await[0];
            let is_waiting =
                is_refused && finding.amount <= rule.limit.largest_amount(*allowance).into();
            until_full(read, limit, true).max(if is_waiting {
                outcome.reset
            } else {
                Duration::ZERO
            })
        }
        Limit::Bucket { .. } => until_full(*outcome, limit, is_counted),
        Limit::Window { .. } | Limit::Quota { .. } => outcome.reset,
    };
    CallLimit {
        name: rule.name.to_string(),
        size: allowance.capacity(),
        remaining: finding.standing(is_counted).remaining(),
        reset_ms: whole_millis(reset).unsigned_abs(),
    }
}

/// Returns the time until a bucket is full, with the hits of an outcome or without them.
fn until_full(outcome: Outcome, bucket: Limit, is_counted: bool) -> Duration {
    let uncounted = if is_counted {
        0
    } else {
        outcome.after.saturating_sub(outcome.before)
    };
    let with_hits = outcome.until_full(bucket).unwrap_or_default();
    with_hits.saturating_sub(bucket.refill_time(uncounted).unwrap_or_default())
}

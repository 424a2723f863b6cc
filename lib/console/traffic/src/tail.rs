//! The refusals that `weir tail` prints.

use serde::{Deserialize, Serialize};

/// Maximum number of refusals in a reply, of one gate or of the fleet. Beyond it the reply is a sample.
pub const MAX_REFUSALS: usize = 50;

/// A refused request or call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Refusal {
    /// The time by the gate's clock, as in the access log.
    pub time: String,
    /// The name of the gate's host; empty without a fleet.
    pub node: String,
    /// The status of the response. A call has none.
    pub status: Option<u16>,
    /// The reason, as in the access log.
    pub reason: String,
    /// The limit that refused.
    pub limit: Option<String>,
    /// The route or the action.
    pub route: Option<String>,
    /// The client's address.
    pub address: Option<String>,
    /// The customer, as `AUTH/NAME` or as the call names it.
    pub customer: Option<String>,
    /// The method.
    pub method: Option<String>,
    /// The beginning of the path, without the query.
    pub path: Option<String>,
}

/// The refusals since the previous reply to the same reader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Batch {
    /// The refusals, or a sample of them, oldest first.
    pub refusals: Vec<Refusal>,
    /// The number of refusals that have matched the filter.
    pub matched: u64,
    /// A sentence for each cause of missing refusals.
    pub warnings: Vec<String>,
    /// True if a gate has only now begun to record for this reader.
    pub is_first: bool,
}

impl Batch {
    /// Joins the batches of gates. Each gets its part of the sample, and at least one refusal.
    #[must_use]
    pub fn join(batches: Vec<Self>) -> Self {
        let matched = batches
            .iter()
            .fold(0_u64, |sum, one| sum.saturating_add(one.matched));
        let mut joined = Self {
            matched,
            ..Self::default()
        };
        for batch in batches {
            joined.is_first |= batch.is_first;
            let length = batch.refusals.len();
            let part = (batch
                .matched
                .saturating_mul(MAX_REFUSALS as u64)
                .div_ceil(matched.max(1)) as usize)
                .min(length);
            joined
                .refusals
                .extend((0..part).map(|index| batch.refusals[index * length / part].clone()));
        }
        joined.refusals.sort_by(|a, b| a.time.cmp(&b.time));
        joined
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_refusals_are_complete_and_many_are_sampled_in_proportion() {
        for (matched, expected) in [([30, 20, 0], [30, 20, 0]), ([7_999, 2_000, 1], [40, 10, 1])] {
            let batch = |matched: usize| Batch {
                refusals: vec![
                    Refusal {
                        node: matched.to_string(),
                        ..Refusal::default()
                    };
                    matched.min(MAX_REFUSALS)
                ],
                matched: matched as u64,
                ..Batch::default()
            };
            let joined = Batch::join(matched.map(batch).into());
            let count = |gate: usize| {
                joined
                    .refusals
                    .iter()
                    .filter(|one| one.node == gate.to_string())
                    .count()
            };
            assert_eq!(matched.map(count), expected);
        }
    }
}

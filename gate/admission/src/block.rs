//! `block_for`: the refusal of a key for a time.
//!
//! A block is a bucket with one token, which returns after that time. A refusal takes the token, and the key is blocked
//! while it is missing. The bucket has the owner and the guarantees of the limit's counter, and is copied and stored like
//! any other. But a lost one counts as full also under a strict limit, or every key would be blocked.

use std::{num::NonZeroU64, time::Duration};

use weir_counting::{Charge, Counting, Limit, Outcome, Remote, Verdict};
use weir_gate_core::Sharing;
use weir_model::requests::RequestLimit;

const BUCKET_KEY: u8 = 1;
const FINAL_HITS_KEY: u8 = 2;

/// The counters that block one key of a limit.
#[derive(Clone, Copy)]
pub(crate) struct Block {
    /// The charge that reads the bucket.
    pub(crate) bucket: Charge,
    /// A second counter with the limit's numbers, if requests in flight may still get their hits back. It gets only
    /// the hits that stay.
    pub(crate) final_hits: Option<Charge>,
}

impl Block {
    /// Returns the block for the key of a charge; `None` without `block_for`.
    pub(crate) fn of(limit: &RequestLimit, own: Charge) -> Option<Self> {
        let numbers = Limit::Bucket {
            seconds: NonZeroU64::new(limit.block_for?.as_secs())?,
            tokens: NonZeroU64::MIN,
            burst: 1,
        };
        let read = |key, numbers| Charge {
            is_shadow: limit.is_shadow,
            ..Charge::new(own.key.companion(key), numbers, 0)
        };
        let is_provisional =
            !limit.counted_statuses.is_empty() || limit.cost.is_some() && limit.has_routes;
        Some(Self {
            bucket: Charge {
                is_strict: own.is_strict,
                sharing: Sharing::Block,
                ..read(BUCKET_KEY, numbers)
            },
            final_hits: is_provisional.then(|| read(FINAL_HITS_KEY, own.limit)),
        })
    }

    /// Returns the outcome that replaces `own`, if the bucket with the outcome `read` refuses the charge.
    pub(crate) fn refusal(charge: Charge, own: Outcome, read: Outcome) -> Option<Outcome> {
        if read.verdict == Verdict::Unavailable {
            return (own.verdict == Verdict::Within).then(|| Outcome::unavailable(charge));
        }
        let own_wait = if own.verdict.is_over() {
            own.reset
        } else {
            Duration::ZERO
        };
        (read.before > 0).then(|| Outcome::refusal(Verdict::Over, charge, read.reset.max(own_wait)))
    }

    /// Blocks the key if the outcome of its charge deserves that, and returns the time for which it is blocked.
    pub(crate) async fn start(
        self,
        counting: &Counting,
        charge: Charge,
        own: Outcome,
        timeout: Duration,
    ) -> Option<Duration> {
        // More than the burst is `too_large`, also if `wait` would have let an unused bucket admit it.
        // A region that is cut off judges that by its part.
        let numbers = match own.remote {
            Remote::Unreachable => charge,
            _ => charge.whole(),
        };
        let is_too_large = match charge.limit {
            Limit::Bucket { .. } => numbers.with_hits(charge.hits).exceeds(0),
            _ => numbers.exceeds(0),
        };
        // So is a cost that the regions have together, and none has by itself.
        let is_too_large = is_too_large
            || own.elsewhere > 0 && own.after <= charge.limit.capacity() + u64::from(own.elsewhere);
        // A cached refusal may be older than a reset, and one without the owner rests on a share of the limit.
        if own.verdict != Verdict::Over || !own.has_owner() || is_too_large {
            return None;
        }
        if let Some(final_hits) = self.final_hits {
            let count = counting.charge_all(&[final_hits], timeout).await[0].before;
            // A region's part may be 0.
            (count > 0 && charge.exceeds(count)).then_some(())?;
        }
        // If another gate has taken the token first, the block ends as that gate has begun it.
        let taken = counting
            .charge_all(&[self.bucket.with_hits(1)], timeout)
            .await[0];
        let is_blocked = taken.verdict == Verdict::Within || taken.verdict.is_over();
        (is_blocked && taken.has_owner()).then_some(taken.reset)
    }

    /// Returns the charges that end the block.
    pub(crate) fn ending(self) -> impl Iterator<Item = Charge> {
        self.final_hits
            .into_iter()
            .chain([self.bucket])
            .map(|counter| counter.cleared(None))
    }
}

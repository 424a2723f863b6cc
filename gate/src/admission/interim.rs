//! Elastic rates and quotas over `Counting::charge`, until `Counting` can admit. Others refuse.

use std::{
    num::{NonZeroU32, NonZeroU64},
    time::Duration,
};

pub(super) use crate::counting::Counting;
use crate::counting::{self as real, Key, Mode};

#[derive(Clone, Copy)]
pub(super) enum Limit {
    Bucket {
        seconds: NonZeroU64,
        tokens: NonZeroU32,
        burst: u32,
    },
    Quota {
        seconds: NonZeroU64,
        quota: u32,
    },
    Slots {
        slots: u32,
    },
}

impl Limit {
    pub(super) const CALENDAR_MONTH: NonZeroU64 = NonZeroU64::MAX;
}

#[derive(Clone, Copy)]
#[allow(dead_code)]
pub(super) struct Charge {
    pub(super) key: Key,
    pub(super) limit: Limit,
    pub(super) hits: i64,
    pub(super) is_strict: bool,
    pub(super) overdraft: u32,
}

impl Charge {
    pub(super) const fn new(key: Key, limit: Limit, hits: i64) -> Self {
        Self {
            key,
            limit,
            hits,
            is_strict: false,
            overdraft: 0,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[allow(dead_code)]
pub(super) enum Verdict {
    Within,
    Over,
    OverCached,
    TooManyKeys,
    Unavailable,
}

pub(super) struct Outcome {
    pub(super) verdict: Verdict,
    pub(super) before: u64,
    pub(super) after: u64,
    pub(super) reset: Duration,
}

pub(super) struct Admission(Counting, Vec<real::Charge>, Vec<Outcome>);

pub(super) async fn admit(counting: &Counting, charges: &[Charge], _: Duration) -> Admission {
    let real: Vec<_> = charges
        .iter()
        .map(|charge| real::Charge {
            key: charge.key,
            hits: charge.hits,
            limit: match charge.limit {
                Limit::Bucket {
                    seconds,
                    tokens,
                    burst,
                } => real::Limit::Bucket {
                    seconds,
                    tokens,
                    burst,
                },
                Limit::Quota { seconds, quota } => real::Limit::Window { seconds, quota },
                Limit::Slots { slots } => real::Limit::Window {
                    seconds: NonZeroU64::MIN,
                    quota: slots,
                },
            },
        })
        .collect();
    let outcomes = counting.charge(&real, Mode::StopWhenOver).await;
    let outcomes = outcomes
        .iter()
        .zip(charges)
        .map(|(outcome, charge)| Outcome {
            verdict: match outcome.verdict {
                _ if charge.is_strict || matches!(charge.limit, Limit::Slots { .. }) => {
                    Verdict::Unavailable
                }
                real::Verdict::Within => Verdict::Within,
                _ => Verdict::Over,
            },
            before: outcome.before,
            after: outcome.after,
            reset: outcome.reset,
        });
    Admission(counting.clone(), real, outcomes.collect())
}

impl Admission {
    pub(super) fn is_admitted(&self) -> bool {
        self.2
            .iter()
            .all(|outcome| outcome.verdict == Verdict::Within)
    }
    pub(super) fn outcomes(&self) -> &[Outcome] {
        &self.2
    }
    pub(super) const fn delay(&self) -> Duration {
        Duration::ZERO
    }
    pub(super) fn refund(&mut self) {
        (0..self.1.len()).for_each(|index| self.settle(index, 0));
    }
    pub(super) fn settle(&mut self, index: usize, hits: i64) {
        let (counting, charge) = (self.0.clone(), self.1[index]);
        let rest = [charge.with_hits(hits - charge.hits)];
        tokio::spawn(async move { counting.charge(&rest, Mode::CountAll).await });
    }
}

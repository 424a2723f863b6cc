//! The status of each limit of a request, and of each descriptor.

use alloc::{collections::BTreeSet, string::String};
use core::{cmp::Reverse, iter, time::Duration};

use super::{
    entry::Entry,
    limit::{Dots, Limit, Rate},
    request::Descriptor,
};
use crate::limit::{Outcome, Verdict};

/// A limit that applies to a descriptor.
#[derive(Debug)]
pub enum Selection<'a, M> {
    /// No limit matches.
    Nothing,
    /// This limit matches, but another one replaces it.
    Replaced(&'a Limit<M>),
    /// A limit of the configuration.
    Configured(&'a Limit<M>),
    /// The descriptor's own limit.
    Override(Rate),
}

impl<'a, M> Selection<'a, M> {
    /// Returns the limit of the configuration, if it applies.
    #[must_use]
    pub const fn limit(&self) -> Option<&'a Limit<M>> {
        match self {
            Self::Configured(limit) => Some(limit),
            Self::Nothing | Self::Replaced(_) | Self::Override(_) => None,
        }
    }

    /// Returns the numbers to count against; `None` if nothing is counted.
    #[must_use]
    pub const fn rate(&self) -> Option<Rate> {
        match self {
            Self::Nothing | Self::Replaced(_) => None,
            Self::Configured(limit) => limit.rate,
            Self::Override(rate) => Some(*rate),
        }
    }

    /// Returns the texts that identify the counter: the domain, then each key and value.
    pub fn counter(
        &self,
        domain: &'a str,
        entries: &'a [Entry],
    ) -> impl Iterator<Item = &'a str> + use<'a, M> {
        let limit = self.limit();
        let pairs = entries.iter().enumerate().flat_map(move |(level, entry)| {
            let value = limit.map_or(&*entry.value, |limit| limit.counted_value(level, entry));
            [&*entry.key, value]
        });
        iter::once(domain).chain(pairs)
    }

    /// Returns the name of the metrics if it has values of the request. Otherwise it is the path of
    /// the limit.
    #[must_use]
    pub fn metric_name(&self, domain: &str, entries: &[Entry], dots: Dots) -> Option<String> {
        if let Some(limit) = self.limit() {
            return limit.metric_name(domain, entries, dots);
        }
        let mut name = String::from(domain);
        for entry in entries {
            dots.append_level(&mut name, |name| entry.write_name(name));
        }
        Some(name)
    }

    pub(super) fn is_unlimited(&self) -> bool {
        self.limit().is_some_and(|limit| limit.rate.is_none())
    }

    /// Returns true if the limit counts, but never refuses.
    #[must_use]
    pub fn is_shadow(&self) -> bool {
        self.limit().is_some_and(|limit| limit.shadow_mode)
    }

    pub(super) fn is_quota(&self, all_are_quotas: bool) -> bool {
        let is_marked = self.limit().is_some_and(|limit| limit.quota_mode);
        (all_are_quotas || is_marked) && !self.is_unlimited()
    }
}

/// Removes the limits that another limit of the request replaces.
pub(super) fn drop_replaced<M>(statuses: &mut [Status<'_, M>]) {
    let limits = statuses
        .iter()
        .filter_map(|status| status.selection.limit());
    let replaced: BTreeSet<&String> = limits.flat_map(|limit| &limit.replaces).collect();
    for Status { selection, .. } in statuses {
        if let Some(limit) = selection.limit()
            && limit.rate.is_some()
            && replaced.contains(&limit.name)
        {
            *selection = Selection::Replaced(limit);
        }
    }
}

/// The result of counting a descriptor's hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Count {
    /// True if the counter refused them. With several servers it may do so below the limit.
    pub is_over: bool,
    /// True if they were refused by a recent response of the owner.
    pub is_cached: bool,
    /// True if they were refused although the limit may have room, as by a server's share.
    pub is_undecided: bool,
    /// The count before the hits.
    pub before: u64,
    /// The count after them.
    pub after: u64,
    /// The time until the window ends. For a bucket: until it is full, or until refused hits fit.
    pub reset: Duration,
}

impl Count {
    /// Returns the result of a descriptor's charge against a rate.
    #[must_use]
    pub fn new(outcome: &Outcome, rate: Rate, descriptor: &Descriptor) -> Self {
        // A bucket is never overdrawn, so a check without hits could otherwise never fail.
        let finds_no_token = descriptor.hits_addend == Some(0)
            && rate.burst.is_some()
            && outcome.before >= rate.capacity().into();
        let is_refused = outcome.verdict != Verdict::Within || finds_no_token;
        Self {
            is_over: is_refused && !descriptor.is_negative_hits,
            is_cached: outcome.verdict == Verdict::OverCached,
            is_undecided: outcome.verdict == Verdict::Unavailable,
            before: outcome.before,
            after: outcome.after,
            reset: outcome.reset,
        }
    }
}

/// The hits of one call by result, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hits {
    /// All hits.
    pub total: u64,
    /// All hits, if the call was admitted.
    pub within: u64,
    /// Hits between the threshold and the limit.
    pub near: u64,
    /// Hits above the limit.
    pub over: u64,
    /// Hits above a limit in shadow mode.
    pub shadow: u64,
    /// Hits that were given back. No other field includes them.
    pub negative: u64,
}

/// The result of one limit of a descriptor. A descriptor without a limit has one too.
#[derive(Debug)]
pub struct Status<'a, M> {
    /// The index of the descriptor in the request.
    pub descriptor: usize,
    /// Its limit.
    pub selection: Selection<'a, M>,
    /// Its count, if the limit has a rate.
    pub count: Option<Count>,
}

impl<'a, M> Status<'a, M> {
    /// Returns a status that is not counted yet.
    #[must_use]
    pub const fn new(descriptor: usize, selection: Selection<'a, M>) -> Self {
        Self {
            descriptor,
            selection,
            count: None,
        }
    }

    /// Returns true if the counter refused the hits, also in shadow mode.
    #[must_use]
    pub fn is_exceeded(&self) -> bool {
        self.count.is_some_and(|count| count.is_over)
    }

    /// Returns true if its code is `OVER_LIMIT`.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_exceeded() && !self.selection.is_shadow()
    }

    /// Returns the hits that are left in this window or bucket.
    #[must_use]
    pub fn remaining(&self) -> u32 {
        match (self.selection.rate(), self.count) {
            (Some(rate), Some(count)) if !count.is_over => {
                let used = u32::try_from(count.after).unwrap_or(u32::MAX);
                rate.capacity().saturating_sub(used)
            }
            _ if self.selection.is_unlimited() => u32::MAX,
            _ => 0,
        }
    }

    /// Returns the time until the window ends. It is rounded up, because Envoy cuts fractions.
    #[must_use]
    pub fn reset_seconds(&self) -> Option<u64> {
        let reset = self.count?.reset;
        let fraction = u64::from(reset.subsec_nanos() > 0);
        Some(reset.as_secs().saturating_add(fraction).max(1))
    }

    fn hits(&self, hits: i64, near_ratio: f32) -> Hits {
        let (Some(rate), Some(count)) = (self.selection.rate(), self.count) else {
            return Hits::default();
        };
        let Ok(total) = u64::try_from(hits) else {
            return Hits {
                negative: hits.unsigned_abs(),
                ..Hits::default()
            };
        };
        let limit = u64::from(rate.capacity());
        // Single precision gives the same threshold as in the reference server.
        let threshold = (rate.capacity() as f32 * near_ratio) as u64;
        // A bucket takes all hits or none.
        let crosses = rate.burst.is_none() && count.before < limit && limit < count.after;
        let (within, near, over) = match (count.is_over, crosses) {
            (false, _) => (total, count.after.saturating_sub(threshold), 0),
            (true, _) if count.is_undecided => (0, 0, 0),
            (true, true) => {
                let near = limit.saturating_sub(threshold.max(count.before));
                (0, near, (count.after - limit).min(total))
            }
            (true, false) => (0, 0, total),
        };
        Hits {
            total,
            within,
            near: near.min(total),
            over,
            shadow: if self.selection.is_shadow() { over } else { 0 },
            negative: 0,
        }
    }
}

/// The statuses of one descriptor: one for each of its windows, and never none.
#[derive(Debug)]
pub struct Windows<'a, M>(pub(super) &'a [Status<'a, M>]);

impl<'a, M> Windows<'a, M> {
    /// Returns the statuses in the order of the documents.
    #[must_use]
    pub const fn all(&self) -> &'a [Status<'a, M>] {
        self.0
    }

    /// Returns the status that stands for the descriptor: one that refuses, else one with the least
    /// remaining. Among those it is the last to reset, since an earlier retry would fail.
    #[must_use]
    pub fn tightest(&self) -> &'a Status<'a, M> {
        if let [only] = self.0 {
            return only;
        }
        let counted = self.0.iter().filter(|status| status.count.is_some());
        let tightest = counted.max_by_key(|status| {
            let scarcity = Reverse(status.remaining());
            (
                status.is_over(),
                status.is_exceeded(),
                scarcity,
                status.reset_seconds(),
            )
        });
        tightest.unwrap_or(&self.0[0])
    }

    /// Sorts the hits of the call by result, once for all windows. Hits are near the limit from
    /// `near_ratio` of any window on.
    #[must_use]
    pub fn hits(&self, hits: i64, near_ratio: f32) -> Hits {
        let mut sorted = self.tightest().hits(hits, near_ratio);
        if self.0.len() > 1 && sorted.within > 0 {
            let near = self
                .0
                .iter()
                .map(|status| status.hits(hits, near_ratio).near);
            sorted.near = near.max().unwrap_or_default();
        }
        sorted
    }
}

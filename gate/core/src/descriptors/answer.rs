//! The status of each descriptor, and the answer to the whole request.

use alloc::{collections::BTreeSet, string::String};
use core::{iter, time::Duration};

use super::{
    entry::Entry,
    limit::{Limit, Rate},
};

/// The limit that applies to a descriptor.
#[derive(Debug)]
pub enum Selection<'a, M> {
    /// No limit matches, or another one replaces it.
    Nothing,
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
            Self::Nothing | Self::Override(_) => None,
        }
    }

    /// Returns the numbers to count against; `None` if nothing is counted.
    #[must_use]
    pub const fn rate(&self) -> Option<Rate> {
        match self {
            Self::Nothing => None,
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
    pub fn metric_name(&self, domain: &str, entries: &[Entry]) -> Option<String> {
        if let Some(limit) = self.limit() {
            return limit.metric_name(domain, entries);
        }
        let mut name = String::from(domain);
        for entry in entries {
            name.push('.');
            entry.write_name(&mut name);
        }
        Some(name)
    }

    fn is_unlimited(&self) -> bool {
        self.limit().is_some_and(|limit| limit.rate.is_none())
    }

    fn is_shadow(&self) -> bool {
        self.limit().is_some_and(|limit| limit.shadow_mode)
    }

    fn is_quota(&self, all_are_quotas: bool) -> bool {
        let is_marked = self.limit().is_some_and(|limit| limit.quota_mode);
        (all_are_quotas || is_marked) && !self.is_unlimited()
    }
}

/// Removes the limits that another limit of the request replaces.
pub(super) fn drop_replaced<M>(selections: &mut [Selection<'_, M>]) {
    let limits = selections.iter().filter_map(Selection::limit);
    let replaced: BTreeSet<&String> = limits.flat_map(|limit| &limit.replaces).collect();
    for selection in selections {
        let counted = selection.limit().filter(|limit| limit.rate.is_some());
        if counted.is_some_and(|limit| replaced.contains(&limit.name)) {
            *selection = Selection::Nothing;
        }
    }
}

/// The result of counting a descriptor's hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Count {
    /// True if the counter refused them. With several servers it may do so below the limit.
    pub is_over: bool,
    /// The count before the hits.
    pub before: u64,
    /// The count after them.
    pub after: u64,
    /// The time until the window ends.
    pub reset: Duration,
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
}

/// The answer for one descriptor.
#[derive(Debug)]
pub struct Status<'a, M> {
    /// Its limit.
    pub selection: Selection<'a, M>,
    /// Its count, if the limit has a rate.
    pub count: Option<Count>,
}

impl<M> Status<'_, M> {
    /// Returns true if its code is `OVER_LIMIT`.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.count.is_some_and(|count| count.is_over) && !self.selection.is_shadow()
    }

    /// Returns the hits that are left in this window.
    #[must_use]
    pub fn remaining(&self) -> u32 {
        match (self.selection.rate(), self.count) {
            (Some(rate), Some(count)) if !count.is_over => {
                let used = u32::try_from(count.after).unwrap_or(u32::MAX);
                rate.requests.saturating_sub(used)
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

    /// Sorts the hits of the call by result. Hits are near the limit from `near_ratio` of it on.
    /// Subtracted hits appear nowhere.
    #[must_use]
    pub fn hits(&self, hits: i64, near_ratio: f32) -> Hits {
        let (Some(rate), Some(count), Ok(total)) =
            (self.selection.rate(), self.count, u64::try_from(hits))
        else {
            return Hits::default();
        };
        let limit = u64::from(rate.requests);
        // Single precision gives the same threshold as in the reference server.
        let threshold = (rate.requests as f32 * near_ratio) as u64;
        let crosses = count.before < limit && limit < count.after;
        let (within, near, over) = match (count.is_over, crosses) {
            (false, _) => (total, count.after.saturating_sub(threshold), 0),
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
        }
    }
}

/// Returns true if the request is over the limit: by any limit that is no quota, or by all quotas.
#[must_use]
pub fn is_over<M>(statuses: &[Status<'_, M>], all_are_quotas: bool) -> bool {
    let is_quota = |status: &&Status<'_, M>| status.selection.is_quota(all_are_quotas);
    let mut others = statuses.iter().filter(|status| !is_quota(status));
    let mut quotas = statuses.iter().filter(is_quota).peekable();
    others.any(Status::is_over) || (quotas.peek().is_some() && quotas.all(Status::is_over))
}

/// Returns the status that response headers describe: the last limit that is over and no quota, else
/// the first one with the least remaining.
#[must_use]
pub fn tightest<'s, 'a, M>(
    statuses: &'s [Status<'a, M>],
    all_are_quotas: bool,
) -> Option<&'s Status<'a, M>> {
    let refusing = statuses
        .iter()
        .rfind(|status| status.is_over() && !status.selection.is_quota(all_are_quotas));
    let counted = statuses.iter().filter(|status| status.count.is_some());
    refusing.or_else(|| counted.min_by_key(|status| status.remaining()))
}

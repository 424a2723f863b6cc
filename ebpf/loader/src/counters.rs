//! The kernel's counters, summed over all CPUs. All values are cumulative.

use std::collections::HashMap;

use aya::maps::MapError;
use weir_abi::{LimitCounters, Reason, Tally, TokenTally, Totals, maps};
use weir_model::LimitId;

use crate::{
    error::{DataplaneError, map_error},
    maps::Maps,
    typed::Raw,
};

/// All counters at one moment. Packets continue to arrive during the reading, so sums may differ by a few
/// packets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Counters of all packets: `received` is the sum over all reasons.
    pub totals: Totals,
    /// Counters of each limit in the active policy.
    pub limits: Vec<LimitCount>,
}

/// Counters of the packets to which a limit applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitCount {
    /// The limit.
    pub limit: LimitId,
    /// Counters by result, since the limit was created.
    pub counters: LimitCounters,
}

const PASSED: &str = "passed";
const DROPPED: &str = "dropped";

impl Counters {
    /// Returns verdict, reason and count of packets to which no limit applied. The set of labels is fixed.
    pub fn unlimited(&self) -> impl Iterator<Item = (&'static str, &'static str, Tally)> + '_ {
        Reason::ALL
            .into_iter()
            .filter(|reason| !reason.is_of_limits())
            .map(|reason| {
                let verdict = if reason.passes() { PASSED } else { DROPPED };
                (verdict, reason.name(), self.of(reason))
            })
    }

    /// Returns the number of packets with this reason.
    #[must_use]
    pub const fn of(&self, reason: Reason) -> Tally {
        self.totals.by_reason[reason as usize]
    }
}

impl LimitCount {
    /// Returns the number of tokens that arrived.
    #[must_use]
    pub const fn offered_tokens(&self) -> u64 {
        let counters = &self.counters;
        counters.passed.tokens
            + counters.over_limit.tokens
            + counters.closed.tokens
            + counters.contended.tokens
            + counters.refused_elsewhere.tokens
    }

    /// Returns the number of tokens that passed.
    #[must_use]
    pub const fn admitted_tokens(&self) -> u64 {
        self.counters.passed.tokens
    }

    /// Returns the number of tokens that this limit dropped.
    #[must_use]
    pub const fn dropped_tokens(&self) -> u64 {
        let counters = &self.counters;
        counters.over_limit.tokens + counters.closed.tokens + counters.contended.tokens
    }

    /// Returns verdict, reason and count; each packet is in one of them. The set of labels is fixed.
    pub fn by_verdict(&self) -> impl Iterator<Item = (&'static str, &'static str, TokenTally)> {
        let counters = self.counters;
        [
            (
                PASSED,
                "admitted",
                minus(
                    minus(counters.passed, counters.would_drop),
                    counters.failed_open,
                ),
            ),
            (PASSED, "would_drop", counters.would_drop),
            (PASSED, "failed_open", counters.failed_open),
            (DROPPED, "closed", counters.closed),
            (DROPPED, "over_limit", counters.over_limit),
            (DROPPED, "contended", counters.contended),
            (DROPPED, "refused_elsewhere", counters.refused_elsewhere),
        ]
        .into_iter()
    }
}

/// Subtracts a part from the whole. A part is counted after the whole, so a concurrent reading may find it
/// larger.
const fn minus(whole: TokenTally, part: TokenTally) -> TokenTally {
    TokenTally {
        packets: whole.packets.saturating_sub(part.packets),
        bytes: whole.bytes.saturating_sub(part.bytes),
        tokens: whole.tokens.saturating_sub(part.tokens),
    }
}

/// The counters of former layouts and of former buckets, which do not change any more.
#[derive(Debug, Default)]
pub(crate) struct Inherited {
    totals: Totals,
    limits: HashMap<u32, LimitCounters>,
}

impl Inherited {
    pub(crate) fn read(kernel: &Maps) -> Result<Self, DataplaneError> {
        let totals = kernel.inherited_totals.get(&0, 0);
        let totals = totals.map_err(map_error(maps::INHERITED_TOTALS))?.0;
        let limits = kernel.inherited_counters.iter();
        let limits = limits.map(|entry| entry.map(|(slot, counters)| (slot, counters.0)));
        let limits = limits.collect::<Result<_, MapError>>();
        Ok(Self {
            totals,
            limits: limits.map_err(map_error(maps::INHERITED_COUNTERS))?,
        })
    }

    pub(crate) const fn totals(&self) -> &Totals {
        &self.totals
    }

    pub(crate) fn of(&self, slot: u32) -> Option<&LimitCounters> {
        self.limits.get(&slot)
    }

    pub(crate) fn set(
        &mut self,
        kernel: &mut Maps,
        slot: u32,
        counters: LimitCounters,
    ) -> Result<(), DataplaneError> {
        let inserted = kernel.inherited_counters.insert(&slot, &Raw(counters), 0);
        inserted.map_err(map_error(maps::INHERITED_COUNTERS))?;
        self.limits.insert(slot, counters);
        Ok(())
    }

    /// Clears the counters of a slot that gets another limit.
    pub(crate) fn forget(&mut self, kernel: &mut Maps, slot: u32) -> Result<(), DataplaneError> {
        if self.limits.remove(&slot).is_some() {
            let removed = kernel.inherited_counters.remove(&slot);
            removed.map_err(map_error(maps::INHERITED_COUNTERS))?;
        }
        Ok(())
    }
}

pub(crate) fn sum_limit<'a>(cpus: impl Iterator<Item = &'a LimitCounters>) -> LimitCounters {
    cpus.fold(LimitCounters::default(), |mut sum, one| {
        sum.passed = plus(sum.passed, one.passed);
        sum.over_limit = plus(sum.over_limit, one.over_limit);
        sum.contended = plus(sum.contended, one.contended);
        sum.refused_elsewhere = plus(sum.refused_elsewhere, one.refused_elsewhere);
        sum.would_drop = plus(sum.would_drop, one.would_drop);
        sum.failed_open = plus(sum.failed_open, one.failed_open);
        sum.closed = plus(sum.closed, one.closed);
        sum.table_pressure += one.table_pressure;
        sum.charged_in_vain += one.charged_in_vain;
        sum.protected_packets += one.protected_packets;
        sum.protected_tokens += one.protected_tokens;
        sum.protected_dropped += one.protected_dropped;
        sum
    })
}

pub(crate) fn sum_totals<'a>(cpus: impl Iterator<Item = &'a Totals>) -> Totals {
    cpus.fold(Totals::default(), |mut sum, one| {
        add(&mut sum.received, one.received);
        sum.events_lost += one.events_lost;
        sum.offender_packets += one.offender_packets;
        for (sum, one) in sum.by_reason.iter_mut().zip(one.by_reason) {
            add(sum, one);
        }
        sum
    })
}

const fn plus(a: TokenTally, b: TokenTally) -> TokenTally {
    TokenTally {
        packets: a.packets + b.packets,
        bytes: a.bytes + b.bytes,
        tokens: a.tokens + b.tokens,
    }
}

const fn add(sum: &mut Tally, one: Tally) {
    sum.packets += one.packets;
    sum.bytes += one.bytes;
}

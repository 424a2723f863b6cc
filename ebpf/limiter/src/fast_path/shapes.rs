//! The steps of [`crate::recent_clock`] and [`crate::charging`], written out for each shape of a plan.

use core::hint::cold_path;

use weir_abi::Reason;

use super::limits::{Aggregate, Keyed, Outcome};
use crate::{
    clock::{ClockReading, MAX_AGE_NS},
    counting::count_frame,
    environment::Environment,
    flow_cache::PlannedLimit,
    packet::Packet,
    packet_state::Verdict,
    prepaid_tokens::PrepaidTokens,
    sampler::Sampler,
};

/// The decision about one packet. Its methods return `None` to leave the packet to the general path.
pub(super) struct Decision<'a, E> {
    pub(super) environment: &'a E,

    pub(super) packet: &'a Packet,
    pub(super) clock: &'a mut ClockReading,
    pub(super) prepaid: &'a mut PrepaidTokens,
    pub(super) sampler: &'a mut Sampler,
}

impl<E: Environment> Decision<'_, E> {
    #[inline(always)]
    pub(super) fn keyed(mut self, keyed: &mut PlannedLimit) -> Option<Reason> {
        let mut keyed = Keyed::new(self.environment, keyed, self.packet)?;
        self.sampler.skip().then_some(())?;
        if keyed.may_use_recent_reading()
            && let Some(reading) = self.recent_reading()
            && keyed.charge.is_open_at(reading.wrapping_add(MAX_AGE_NS))
        {
            if keyed.is_slow() {
                if keyed.refuses_since(self.environment, reading) {
                    return Some(self.count(Reason::OverLimit, &keyed.result(Verdict::Over)));
                }
            } else if keyed.admits_since(self.environment, reading) {
                return Some(self.count(Reason::Admitted, &keyed.result(Verdict::Admits)));
            }
        }

        let now = self.read_clock();
        if !keyed.charge.is_open_at(now) {
            return self.give_up();
        }
        match keyed.check(self.environment, now, true) {
            Verdict::Admits => Some(self.count(Reason::Admitted, &keyed.result(Verdict::Admits))),
            Verdict::Over => Some(self.count(Reason::OverLimit, &keyed.result(Verdict::Over))),
            _ => self.give_up(),
        }
    }

    #[inline(always)]
    pub(super) fn aggregate(mut self, aggregate: &mut PlannedLimit) -> Option<Reason> {
        let mut aggregate = Aggregate::new(self.environment, aggregate, self.packet)?;
        self.sampler.skip().then_some(())?;
        if let Some(reading) = self.recent_reading()
            && aggregate.is_prepaid(self.environment, self.prepaid, reading)
            && aggregate
                .charge
                .is_open_at(reading.wrapping_add(MAX_AGE_NS))
        {
            aggregate.spend(self.prepaid);
            return Some(self.count(Reason::Admitted, &aggregate.charge.result(Verdict::Admits)));
        }

        let now = self.read_clock();
        if !aggregate.charge.is_open_at(now) {
            return self.give_up();
        }
        match aggregate.admits(self.environment, self.packet, now) {
            Some(true) => {
                aggregate.prepay(self.environment, now, self.prepaid);
                Some(self.count(Reason::Admitted, &aggregate.charge.result(Verdict::Admits)))
            }
            Some(false) => {
                Some(self.count(Reason::OverLimit, &aggregate.charge.result(Verdict::Over)))
            }
            None => self.give_up(),
        }
    }

    #[inline(always)]
    pub(super) fn keyed_and_aggregate(
        mut self,
        keyed: &mut PlannedLimit,
        aggregate: &mut PlannedLimit,
    ) -> Option<Reason> {
        let mut keyed = Keyed::new(self.environment, keyed, self.packet)?;
        let aggregate = Aggregate::new(self.environment, aggregate, self.packet)?;
        self.sampler.skip().then_some(())?;
        if keyed.may_use_recent_reading()
            && let Some(reading) = self.recent_reading()
            && keyed.charge.is_open_at(reading.wrapping_add(MAX_AGE_NS))
            && aggregate
                .charge
                .is_open_at(reading.wrapping_add(MAX_AGE_NS))
        {
            if keyed.is_slow() {
                if keyed.refuses_since(self.environment, reading) {
                    return Some(self.count_by_key(&keyed, Verdict::Over, &aggregate, false));
                }
            } else if aggregate.is_prepaid(self.environment, self.prepaid, reading)
                && keyed.admits_since(self.environment, reading)
            {
                aggregate.spend(self.prepaid);
                return Some(self.count_by_key(&keyed, Verdict::Admits, &aggregate, true));
            }
        }
        self.charge_both(keyed, aggregate)
    }

    /// Checks the key, charges the aggregate limit, and then charges the key.
    #[inline(always)]
    fn charge_both(mut self, mut keyed: Keyed<'_>, mut aggregate: Aggregate<'_>) -> Option<Reason> {
        let now = self.read_clock();
        if !keyed.charge.is_open_at(now) || !aggregate.charge.is_open_at(now) {
            return self.give_up();
        }
        match keyed.check(self.environment, now, false) {
            Verdict::Admits => {}
            Verdict::Over => {
                return Some(self.count_by_key(&keyed, Verdict::Over, &aggregate, false));
            }
            _ => return self.give_up(),
        }
        let Some(admits) = aggregate.admits(self.environment, self.packet, now) else {
            return self.give_up();
        };
        if !admits {
            keyed
                .result(Verdict::Admits)
                .count(self.environment, self.packet, false);
            return Some(self.count(Reason::OverLimit, &aggregate.charge.result(Verdict::Over)));
        }

        // After that charge, the general path can no longer take over.
        let verdict = keyed.charge_with_retries(self.environment, now);
        if verdict == Verdict::Admits {
            aggregate.prepay(self.environment, now, self.prepaid);
        }
        Some(self.count_by_key(&keyed, verdict, &aggregate, true))
    }

    #[inline(always)]
    fn recent_reading(&mut self) -> Option<u64> {
        self.clock
            .is_recent(self.environment)
            .then_some(self.clock.now)
    }

    #[inline(always)]
    fn read_clock(&mut self) -> u64 {
        cold_path();
        self.clock.update(self.environment);
        self.clock.now
    }

    /// Leaves a packet that needs the present time to the general path.
    #[inline(always)]
    fn give_up(self) -> Option<Reason> {
        cold_path();
        self.clock.expire();
        self.sampler.uncount();
        None
    }

    /// Counts a packet that the aggregate limit has not refused, so that the verdict of its key decides.
    #[inline(always)]
    fn count_by_key(
        self,
        keyed: &Keyed<'_>,
        verdict: Verdict,
        aggregate: &Aggregate<'_>,
        is_charged: bool,
    ) -> Reason {
        let reason = match verdict {
            Verdict::Admits => Reason::Admitted,
            Verdict::Over => Reason::OverLimit,
            Verdict::Contended => Reason::Contended,
            _ => Reason::Internal,
        };
        keyed
            .result(verdict)
            .count(self.environment, self.packet, reason.passes());
        self.count(
            reason,
            &Outcome {
                is_charged,
                ..aggregate.charge.result(Verdict::Admits)
            },
        )
    }

    /// Counts the packet for its last limit, and in the totals.
    #[inline(always)]
    fn count(self, reason: Reason, last: &Outcome<'_>) -> Reason {
        last.count(self.environment, self.packet, reason.passes());
        count_frame(self.environment, reason as usize, self.packet);
        reason
    }
}

//! The two kinds of limits in the fast path.

use core::hint::cold_path;

use weir_abi::Rule;
use weir_bucket::{KeyAnswer, KeyVerdict, Refusal, above_headroom, charge, cost_ns, shortfall};

use crate::{
    charging::MAX_MORE,
    clock::MAX_AGE_NS,
    counting::{count_one, size_of_frame},
    environment::Environment,
    flow_cache::PlannedLimit,
    key_request::KeyRequest,
    known::Source,
    matching::{tokens, units},
    packet::Packet,
    packet_state::{Match, Verdict},
    prepaid::covers,
    prepaid_tokens::PrepaidTokens,
    recent_clock::MIN_BURST_NS,
    source_key::{hash, masked},
};

/// A limit, and the cost of the packet for it.
pub(super) struct Charge<'a> {
    planned: &'a mut PlannedLimit,
    rule: &'a Rule,
}

impl<'a> Charge<'a> {
    #[inline(always)]
    fn new<E: Environment>(
        environment: &'a E,
        planned: &'a mut PlannedLimit,
        packet: &Packet,
        cost_of: impl FnOnce(&Rule, u32) -> u64,
    ) -> Option<Self> {
        let rule = environment.rule_at(&planned.rule)?;
        if planned.counts_bits {
            cold_path();
            planned.tokens = tokens(rule, packet);
            let cost = cost_of(rule, planned.tokens);
            if cost < planned.cost {
                planned.refusal = Refusal::default();
            }
            planned.cost = cost;
        }
        Some(Self { planned, rule })
    }

    /// Returns true if the host may admit packets of the limit at this time.
    #[inline(always)]
    pub(super) const fn is_open_at(&self, time: u64) -> bool {
        self.rule.membership_end_ns == 0 || time < self.rule.membership_end_ns
    }

    /// Returns the limit in the form that is counted.
    #[inline(always)]
    pub(super) fn result(&self, verdict: Verdict) -> Outcome<'_> {
        Outcome {
            planned: self.planned,
            verdict,
            is_shared: false,
            is_charged: false,
        }
    }
}

/// The answer of one limit to a packet.
pub(super) struct Outcome<'a> {
    pub(super) planned: &'a PlannedLimit,
    pub(super) verdict: Verdict,
    /// See [`Match::pressure`].
    pub(super) is_shared: bool,
    /// See [`Match::charged`].
    pub(super) is_charged: bool,
}

impl Outcome<'_> {
    /// Counts the packet for the limit.
    #[inline(always)]
    pub(super) fn count(&self, environment: &impl Environment, packet: &Packet, passes: bool) {
        environment.count_limit(
            &self.planned.slot,
            #[inline(always)]
            |counters| {
                let one = Match {
                    tokens: self.planned.tokens,
                    verdict: self.verdict,
                    pressure: self.is_shared,
                    charged: self.is_charged,
                    ..Match::default()
                };
                count_one(counters, &one, size_of_frame(packet), passes);
            },
        );
    }
}

/// A keyed limit, for a key that is not hot.
pub(super) struct Keyed<'a> {
    pub(super) charge: Charge<'a>,
    hash: u64,
    /// True if the key shared its bucket at the last check.
    is_shared: bool,
}

impl<'a> Keyed<'a> {
    #[inline(always)]
    pub(super) fn new<E: Environment>(
        environment: &'a E,
        planned: &'a mut PlannedLimit,
        packet: &Packet,
    ) -> Option<Self> {
        let cost_of = |rule: &Rule, tokens| cost_ns(tokens, rule.key_interval, rule.key_shift);
        let charge = Charge::new(environment, planned, packet, cost_of)?;
        let rule = charge.rule;
        Some(Self {
            charge,
            hash: hash(rule.key_seed, &masked(rule, &packet.source)),
            is_shared: false,
        })
    }

    /// Returns true if a [recent reading](crate::recent_clock) can refuse its packets, but admit none.
    #[inline(always)]
    pub(super) const fn is_slow(&self) -> bool {
        self.charge.planned.cost > MAX_AGE_NS
    }

    /// Returns true if a recent reading can refuse its packets, or admit them.
    #[inline(always)]
    pub(super) const fn may_use_recent_reading(&self) -> bool {
        self.is_slow() || self.charge.rule.key_burst_ns >= MIN_BURST_NS
    }

    /// Returns true if the key exceeds its limit by more than the age of a recent reading.
    #[inline(always)]
    pub(super) fn refuses_since(&mut self, environment: &impl Environment, reading: u64) -> bool {
        self.note(
            self.request(MAX_AGE_NS)
                .check_since(environment, reading, false),
        ) == Verdict::Over
    }

    /// Charges the key by a recent reading. Returns false if that needs the present time.
    #[inline(always)]
    pub(super) fn admits_since(&mut self, environment: &impl Environment, reading: u64) -> bool {
        self.note(self.request(0).check_since(environment, reading, true)) == Verdict::Admits
    }

    /// Checks the key at the present time, and charges it if `commit` is set.
    #[inline(always)]
    pub(super) fn check(
        &mut self,
        environment: &impl Environment,
        now: u64,
        commit: bool,
    ) -> Verdict {
        self.note(self.request(0).check(environment, now, commit))
    }

    /// Charges the key at the present time, and tries again while other CPUs interfere.
    #[inline(always)]
    pub(super) fn charge_with_retries(
        &mut self,
        environment: &impl Environment,
        now: u64,
    ) -> Verdict {
        let mut verdict = self.check(environment, now, true);
        for _ in 0..MAX_MORE {
            if verdict != Verdict::Contended {
                break;
            }
            cold_path();
            verdict = self.note(self.request(0).retry(environment, now));
        }
        verdict
    }

    /// Returns the request for a burst that is larger by `margin_ns`.
    #[inline(always)]
    const fn request(&self, margin_ns: u64) -> KeyRequest {
        KeyRequest {
            hash: self.hash,
            cost_ns: self.charge.planned.cost,
            burst_ns: self.charge.rule.key_burst_ns.wrapping_add(margin_ns),
        }
    }

    #[inline(always)]
    const fn note(&mut self, answer: Option<KeyAnswer>) -> Verdict {
        let Some(answer) = answer else {
            return Verdict::Missing;
        };
        self.is_shared = answer.is_shared;
        match answer.verdict {
            KeyVerdict::Admits => Verdict::Admits,
            KeyVerdict::Contended => Verdict::Contended,
            KeyVerdict::Exceeds(_) => Verdict::Over,
        }
    }

    /// Returns the limit in the form that is counted.
    #[inline(always)]
    pub(super) fn result(&self, verdict: Verdict) -> Outcome<'_> {
        Outcome {
            is_shared: self.is_shared,
            ..self.charge.result(verdict)
        }
    }
}

/// An aggregate limit.
pub(super) struct Aggregate<'a> {
    pub(super) charge: Charge<'a>,
}

impl<'a> Aggregate<'a> {
    #[inline(always)]
    pub(super) fn new<E: Environment>(
        environment: &'a E,
        planned: &'a mut PlannedLimit,
        packet: &Packet,
    ) -> Option<Self> {
        Some(Self {
            charge: Charge::new(environment, planned, packet, units)?,
        })
    }

    /// Returns true if this CPU has prepaid tokens for the packet.
    #[inline(always)]
    pub(super) fn is_prepaid<E: Environment>(
        &self,
        environment: &E,
        tokens: &PrepaidTokens,
        reading: u64,
    ) -> bool {
        covers(
            tokens,
            environment,
            self.charge.planned.slot,
            self.charge.planned.cost,
            reading,
        )
    }

    /// Spends those tokens.
    #[inline(always)]
    pub(super) const fn spend(&self, tokens: &mut PrepaidTokens) {
        tokens.spend(self.charge.planned.slot, self.charge.planned.cost);
    }

    /// Charges the bucket, and returns false if it refuses the packet. Returns `None` if the grant has expired, another
    /// CPU interferes, or a protected packet needs the headroom.
    #[inline(always)]
    pub(super) fn admits<E: Environment>(
        &mut self,
        environment: &E,
        packet: &Packet,
        now: u64,
    ) -> Option<bool> {
        let Charge { planned, rule } = &mut self.charge;
        let limit = environment.limit(&planned.slot)?;
        if !limit.still_refuses(&planned.refusal, now) {
            let version = limit.version();
            let mut entitlement = limit.shared_part(limit.entitlement_at(now)?);
            let level = limit.level();
            if rule.prefers_known != 0 {
                entitlement = above_headroom(entitlement, planned.cost);
            }
            if let Some(charged) = charge(level, entitlement, planned.cost) {
                return (limit.exchange_level(level, charged) == level).then_some(true);
            }
            planned.refusal =
                limit.refusal(version, shortfall(level, entitlement, planned.cost), now);
        }
        if rule.prefers_known != 0 {
            let source = Source::find(environment, rule, &packet.source)?;
            if source.protects(rule, &planned.tokens, now) {
                return None;
            }
            source.note(environment, planned.slot, now);
        }
        Some(false)
    }

    /// Charges the bucket for the next packets of this CPU, if the limit is large enough.
    #[inline(always)]
    pub(super) fn prepay<E: Environment>(
        &self,
        environment: &E,
        now: u64,
        tokens: &mut PrepaidTokens,
    ) {
        if self.charge.rule.prepayment.units != 0 {
            environment.charge_ahead(self.charge.planned.rule, now, tokens);
        }
    }
}

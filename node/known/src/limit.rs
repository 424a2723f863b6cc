//! The state of one limit that prefers known sources.

use core::time::Duration;

use weir_bucket::{Allowance, PACKET_BITS_OF_BIT_LIMITS};
use weir_model::{Cost, LimitId};

use crate::{
    average::{Average, CalmTime},
    pressure::{Interval, Pressure},
    queue::Queue,
    regulator::Regulator,
    source::Source,
};

/// A limit with `prefer = "known"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreferringLimit {
    /// The limit.
    pub id: LimitId,
    /// The seed with which the kernel [hashes](weir_bucket::known_hash) its sources. No two limits have the same.
    pub seed: u64,
    /// The kind of its tokens.
    pub cost: Cost,
}

/// The known sources of a limit. Each counts in one state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Protected sources that were learned while calm.
    pub established: u64,
    /// Protected sources that were reported under pressure.
    pub newcomers: u64,
    /// Sources of either kind whose allowance is suspended.
    pub suspended: u64,
}

impl Counts {
    /// Returns the count that includes a source.
    pub(crate) fn of(&mut self, source: &Source) -> &mut u64 {
        if source.allowance == Allowance::SUSPENDED {
            &mut self.suspended
        } else if source.is_established {
            &mut self.established
        } else {
            &mut self.newcomers
        }
    }
}

/// A limit with its measurements and its queue.
#[derive(Debug)]
pub(crate) struct Limit {
    pub(crate) definition: PreferringLimit,
    /// The host's share in the last tick, in tokens per second.
    pub(crate) share: f64,
    pub(crate) pressure: Pressure,
    /// True if the last tick was measured and calm, so that the history may change.
    pub(crate) is_learning: bool,
    /// Total length of such ticks.
    pub(crate) calm: Duration,
    /// Admitted traffic in such ticks, from the first admitted packet on.
    pub(crate) usual: Option<Average>,
    pub(crate) regulator: Regulator,
    pub(crate) queue: Queue,
    pub(crate) counts: Counts,
}

impl Limit {
    pub(crate) fn new(definition: PreferringLimit) -> Self {
        Self {
            definition,
            share: 0.0,
            pressure: Pressure::default(),
            is_learning: false,
            calm: Duration::ZERO,
            usual: None,
            regulator: Regulator::default(),
            queue: Queue::default(),
            counts: Counts::default(),
        }
    }

    /// Returns log2 of the tokens that count as one packet.
    pub(crate) const fn packet_bits(&self) -> u8 {
        match self.definition.cost {
            Cost::Bits => PACKET_BITS_OF_BIT_LIMITS,
            Cost::Packets | Cost::Connections => 0,
        }
    }

    /// Converts packets to tokens.
    pub(crate) fn tokens_of(&self, packets: f64) -> f64 {
        packets * f64::from(1_u32 << self.packet_bits())
    }

    pub(crate) fn calm_time(&self) -> CalmTime {
        CalmTime::of(self.calm)
    }

    /// Returns the average admitted rate while calm, in tokens per second.
    pub(crate) fn usual_rate(&self) -> f64 {
        self.usual.map_or(0.0, |usual| usual.rate(self.calm_time()))
    }

    /// Counts a calm tick.
    pub(crate) fn learn(&mut self, interval: Interval) {
        self.is_learning = true;
        self.calm = self.calm.saturating_add(interval.length);
        let now = self.calm_time();
        let tokens = interval.admitted as f32;
        match &mut self.usual {
            Some(usual) => usual.add(tokens, now),
            None if interval.admitted > 0 => self.usual = Some(Average::new(tokens, now)),
            None => {}
        }
    }
}

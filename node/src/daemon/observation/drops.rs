//! The latest dropped packets among the samples.

use std::{collections::VecDeque, net::IpAddr};

use weir_abi::Reason;
use weir_loader::Sample;
use weir_model::{Limit, LimitId, Nanos, Revision, Units};

/// Maximum number of drops that are kept: the last seconds of a flood. The oldest one is removed.
pub(super) const MAX_DROPS: usize = 4_096;

/// A ring of drops.
#[derive(Debug, Default)]
pub(super) struct Drops(VecDeque<DroppedPacket>);

/// A dropped packet, or one that a limit in shadow mode would have dropped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DroppedPacket {
    /// The time of the drop, on `CLOCK_BOOTTIME`.
    pub(crate) at: Nanos,
    /// The limit that dropped it.
    pub(crate) limit: LimitId,
    /// The limit's revision at that time.
    pub(crate) revision: Revision,
    /// The reason for the drop; [`Reason::Admitted`] in shadow mode.
    pub(crate) reason: Reason,
    /// The amount by which it exceeded the limit.
    pub(crate) over: Excess,
    /// The source address, which may be forged.
    pub(crate) source: IpAddr,
    /// The destination address.
    pub(crate) destination: IpAddr,
    /// The IANA protocol number.
    pub(crate) protocol: u8,
    /// Destination port of TCP and UDP; 0 otherwise.
    pub(crate) port: u16,
    /// The length of the frame in bytes.
    pub(crate) bytes: u32,
    /// Number of packets that this sample represents.
    pub(crate) weight: u32,
}

impl DroppedPacket {
    /// Returns its reason as in metrics.
    pub(crate) const fn reason_name(&self) -> &'static str {
        match self.reason {
            Reason::Admitted => "would_drop",
            reason => reason.name(),
        }
    }
}

/// The amount by which a packet exceeded a limit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Excess {
    /// No amount: the packet was dropped for another reason.
    Nothing,
    /// Units that were missing in the limit's bucket, or in the key's leased bucket.
    Units(Units),
    /// Nanoseconds until the key's bucket would have had enough.
    Time(u64),
}

impl Excess {
    /// Returns the number of missing tokens, for the limit or key amount in `limit`.
    pub(crate) fn tokens(self, limit: &Limit) -> f64 {
        match self {
            Self::Nothing => 0.0,
            Self::Units(units) => limit.scale.tokens(units),
            Self::Time(nanos) => {
                let rate = limit.key_amount().unwrap_or(limit.budget).rate;
                limit.scale.tokens_per_second(rate) * nanos as f64 / 1e9
            }
        }
    }

    /// Returns the milliseconds until the missing tokens would have been refilled at this rate; `None` if
    /// never.
    pub(crate) fn wait_ms(self, units_per_second: u64) -> Option<f64> {
        match self {
            Self::Nothing => None,
            Self::Units(_) if units_per_second == 0 => None,
            Self::Units(units) => Some(units.0 as f64 / units_per_second as f64 * 1e3),
            Self::Time(nanos) => Some(nanos as f64 / 1e6),
        }
    }
}

impl Drops {
    /// Records a drop.
    pub(super) fn observe(&mut self, sample: &Sample, limit: &Limit) {
        if self.0.len() == MAX_DROPS {
            self.0.pop_front();
        }
        let over = match (sample.reason, limit.per) {
            (Reason::OverLimit | Reason::Admitted, None) => Excess::Units(Units(sample.over)),
            (Reason::OverLimit | Reason::Admitted, Some(_)) if sample.is_hot => {
                Excess::Units(Units(sample.over))
            }
            (Reason::OverLimit | Reason::Admitted, Some(_)) => Excess::Time(sample.over),
            _ => Excess::Nothing,
        };
        self.0.push_back(DroppedPacket {
            at: sample.at,
            limit: limit.id,
            revision: limit.revision,
            reason: sample.reason,
            over,
            source: sample.source,
            destination: sample.destination,
            protocol: sample.protocol,
            port: sample.port,
            bytes: sample.bytes,
            weight: sample.weight,
        });
    }

    /// Returns the drops, latest first.
    pub(super) fn latest(&self) -> impl Iterator<Item = &DroppedPacket> {
        self.0.iter().rev()
    }

    /// Returns the time of the oldest drop if earlier ones may have been removed.
    pub(super) fn since(&self) -> Option<Nanos> {
        let is_full = self.0.len() == MAX_DROPS;
        is_full.then(|| self.0.front().map(|drop| drop.at))?
    }
}

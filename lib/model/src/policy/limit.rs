//! One limit: the packets that it matches, its budget and its guarantee.

use alloc::string::String;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{key::Key, matching::Match, portion::LimitPortion};
use crate::{
    amount::{Amount, Scale, Units, UnitsPerSecond},
    identity::{LimitId, Revision},
};

/// One `[[limit]]` section of a limits file.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Limit {
    /// The unique name: `[a-z0-9-]{1,63}`.
    pub name: String,
    /// The hash of the name: [`LimitId::of`].
    pub id: LimitId,
    /// The revision of the bucket: changes with `cost`, `scale`, `promise`, `per`, `overhead_bytes`
    /// and `quic`.
    pub revision: Revision,
    /// The packets that the limit applies to.
    pub matches: Match,
    /// The keys of a keyed limit. `None` for an aggregate limit, which has one bucket for all
    /// matching packets.
    pub per: Option<Key>,
    /// The cost of a packet.
    pub cost: Cost,
    /// Bytes added to the length of each frame without its check sequence, 0 to
    /// [`Limit::MAX_OVERHEAD_BYTES`]. Ethernet adds 24 on the wire: preamble, check sequence and
    /// gap. Zero unless `cost` is [`Cost::Bits`].
    pub overhead_bytes: u32,
    /// True if a QUIC Initial packet counts as a connection too. False unless `cost` is
    /// [`Cost::Connections`].
    pub quic: bool,
    /// The units of all amounts below.
    pub scale: Scale,
    /// The amount that the whole fleet may admit; for [`Promise::Local`], the amount of each host.
    /// For a keyed limit it applies to each key. The burst of an elastic aggregate limit includes
    /// its [excess](Limit::elastic_burst).
    pub budget: Amount,
    /// The burst of `budget` if that is a default, which [grows with the members](Limit::budget_for). `None` for a
    /// written burst, and unless the limit [is leased](Limit::is_leased).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_burst: Option<Units>,
    /// The amount that each member may always spend without a grant.
    ///
    /// If the limit [is leased](Limit::is_leased), its burst is at least `smallest_burst`, or the
    /// floor is [`Amount::ZERO`]: that holds for [`OnExpiry::Closed`], and for a burst that lacks a packet for each
    /// of `max_members`.
    /// For a local limit the floor equals the budget; for a keyed limit it is the amount of one key
    /// on one host. A frame that costs more than the current burst is always dropped.
    pub floor: Amount,
    /// The cost of the largest frame that every burst must admit: [`Cost::of_largest_packet`].
    pub smallest_burst: Units,
    /// The guarantee for the sum over the fleet.
    pub promise: Promise,
    /// True if the file writes `promise = "strict"`. A change of the policy then drops packets rather than admit one
    /// too many.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_exact: bool,
    /// The part of the budget by which [`Promise::Elastic`] may exceed it; `None` for other
    /// promises.
    pub excess: Option<PartsPerMillion>,
    /// The behaviour of a host without a lease. A local limit has [`OnExpiry::Floor`], and a keyed one that or
    /// [`OnExpiry::Keep`].
    pub on_expiry: OnExpiry,
    /// True if the stored document lacks the `keep` that applying its file would add: release 0.8.0 or an earlier one
    /// has stored it.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub lacks_default_keep: bool,
    /// The mode: enforce, or only count.
    pub mode: Mode,
    /// True for `prefer = "known"`: half of a host's burst is kept for known sources. Only an aggregate limit
    /// has it, and no packet matches two limits that have it.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub prefers_known: bool,
    /// The longest time by which the ban of a key outlasts its excess: one second to [`Limit::MAX_BAN_FOR`].
    /// Only a limit whose keys are sources that [can be banned](crate::ban::banned_prefix) has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ban_for: Option<Duration>,
    /// True for `scope = "world"`: the regions of a world share the limit. Only a strict aggregate limit has it.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_worldwide: bool,
    /// Set for a worldwide limit in a world. `budget` and `floor` are then those of this region, and may be zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub portion: Option<LimitPortion>,
}

impl Limit {
    /// Maximum number of overhead bytes of a frame.
    pub const MAX_OVERHEAD_BYTES: u32 = 256;
    /// Maximum value of `ban_for`.
    pub const MAX_BAN_FOR: Duration = Duration::from_secs(24 * 3_600);
    /// The largest packets that a host needs in its burst. With three, traffic that arrives at random at an eighth of
    /// the host's share loses one packet in 2,000.
    pub const PACKETS_OF_MEMBER: u64 = 3;
    /// The largest packets of a default burst that stay free for a busy host, beside those of the other members.
    const PACKETS_OF_BUSY_HOST: u64 = 10;

    /// Returns a strict limit on all packets, without a floor. Tests and simulations start from it;
    /// unlike the limits of a file, it is not validated.
    #[must_use]
    pub fn strict(name: &str, scale: Scale, budget: Amount) -> Self {
        Self {
            name: name.into(),
            id: LimitId::of(name),
            revision: Revision(1),
            matches: Match::default(),
            per: None,
            cost: Cost::Packets,
            overhead_bytes: 0,
            quic: false,
            scale,
            budget,
            default_burst: None,
            floor: Amount::ZERO,
            smallest_burst: Units(1 << scale.fraction_bits),
            promise: Promise::Strict,
            is_exact: true,
            excess: None,
            on_expiry: OnExpiry::Floor,
            lacks_default_keep: false,
            mode: Mode::Enforce,
            prefers_known: false,
            ban_for: None,
            is_worldwide: false,
            portion: None,
        }
    }

    /// Returns true if the limit drops all that it matches: `block = true`. That is a local limit without a
    /// budget, which no `rate` can express.
    #[must_use]
    pub fn is_block(&self) -> bool {
        self.promise == Promise::Local && self.budget == Amount::ZERO
    }

    /// Returns true if the limit has a bucket for each prefix of destinations.
    #[must_use]
    pub fn is_per_destination(&self) -> bool {
        self.per.is_some_and(|key| !key.address.is_source())
    }

    /// Returns true if the leader leases the budget to hosts: an aggregate limit, strict or
    /// elastic. The fleet protocol handles these limits and [hot keys](crate::HotKey) only.
    #[must_use]
    pub fn is_leased(&self) -> bool {
        self.promise != Promise::Local && self.per.is_none()
    }

    /// Returns true for `on_expiry = "keep"`.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        self.on_expiry == OnExpiry::Keep
    }

    /// Returns the burst that gives each of these members [enough packets](Limit::PACKETS_OF_MEMBER).
    #[must_use]
    pub fn sufficient_burst(&self, members: u32) -> Units {
        let packets = Self::PACKETS_OF_MEMBER * u64::from(members);
        Units(self.smallest_burst.0.saturating_mul(packets)).min(Units::MAX)
    }

    /// Returns the budget of a fleet with this number of members, which a default burst depends on.
    #[must_use]
    pub fn budget_for(&self, members: u32) -> Amount {
        let of_others = self.sufficient_burst(members.saturating_sub(1)).0;
        let of_busy_host = (self.smallest_burst.0).saturating_mul(Self::PACKETS_OF_BUSY_HOST);
        let grown = |default: Units| {
            let uneven = Units(default.0.min(of_busy_host).saturating_add(of_others));
            (default.max(self.sufficient_burst(members))).max(uneven.min(Units::MAX))
        };
        Amount {
            burst: self.default_burst.map_or(self.budget.burst, grown),
            ..self.budget
        }
    }

    /// Returns the budget divided by the members, with a burst for at least one largest packet if the budget has that.
    #[must_use]
    pub fn equal_part(&self, members: u32) -> Amount {
        let budget = self.budget_for(members);
        let members = u64::from(members.max(1));
        Amount {
            rate: UnitsPerSecond(budget.rate.0 / members),
            burst: Units(budget.burst.0 / members).max(self.smallest_burst.min(budget.burst)),
        }
    }

    /// Returns true if a host's part without a grant ends with its membership lease: a floor, or the unleased share of
    /// a strict key. A kept share does not.
    #[must_use]
    pub fn needs_membership(&self) -> bool {
        let has_part = match self.per {
            Some(_) => self.promise == Promise::Strict,
            None => self.is_leased(),
        };
        has_part && self.on_expiry == OnExpiry::Floor
    }

    /// Returns the part of an elastic aggregate limit's burst that exceeds the configured burst:
    /// the excess of one second's rate, in whole tokens. Zero for other limits.
    #[must_use]
    pub fn elastic_burst(&self) -> Units {
        let Some(excess) = self.excess.filter(|_| self.per.is_none()) else {
            return Units(0);
        };
        let tokens = excess.of(self.budget.rate.0 >> self.scale.fraction_bits);
        self.scale.units(tokens).unwrap_or(Units::MAX)
    }

    /// Returns the amount that one key of a keyed limit may spend on one host. For
    /// [`Promise::Elastic`] and [`Promise::Local`] that is the whole budget. For
    /// [`Promise::Strict`] it is the host's part of half the budget, or the whole budget in a fleet
    /// of one.
    #[must_use]
    pub fn key_amount(&self) -> Option<Amount> {
        self.per.is_some().then_some(self.floor)
    }
}

/// The cost of a packet, in tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cost {
    /// One token for each packet.
    Packets,
    /// One token for each bit of the frame, without its check sequence.
    Bits,
    /// One token for each packet that opens a connection: a TCP segment with SYN and without ACK
    /// and, if the limit includes QUIC, a QUIC Initial packet. The limit applies to no other
    /// packets.
    Connections,
}

impl Cost {
    /// The largest frame that every burst has to cover, in bytes without check sequence. A larger
    /// frame passes only if the current burst covers it.
    pub const LARGEST_FRAME_BYTES: u64 = 1_518;
    /// A jumbo frame of 9,000 bytes of payload with a VLAN tag, in bytes, without check sequence.
    pub const JUMBO_FRAME_BYTES: u64 = 9_018;

    /// Returns the name of the tokens.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Packets => "packets",
            Self::Bits => "bits",
            Self::Connections => "connections",
        }
    }

    /// Returns the cost of a frame of [`Cost::LARGEST_FRAME_BYTES`], in tokens.
    #[must_use]
    pub const fn of_largest_packet(self, overhead_bytes: u32) -> u64 {
        self.of_frame(Self::LARGEST_FRAME_BYTES, overhead_bytes)
    }

    /// Returns the cost of a frame of this length without check sequence, in tokens.
    #[must_use]
    pub const fn of_frame(self, bytes: u64, overhead_bytes: u32) -> u64 {
        self.of_frames(1, bytes, overhead_bytes)
    }

    /// Returns the same for several frames of one connection, which have these bytes together.
    #[must_use]
    pub const fn of_frames(self, frames: u64, bytes: u64, overhead_bytes: u32) -> u64 {
        match self {
            Self::Packets => frames,
            Self::Connections => 1,
            Self::Bits => (bytes + frames * overhead_bytes as u64) * 8,
        }
    }
}

/// The guarantee for the sum over the fleet.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Promise {
    /// The sum never exceeds the budget.
    #[default]
    Strict,
    /// The sum exceeds the budget by at most a configured excess. For an aggregate limit the excess
    /// is a part of one second's rate, over any window, and it is paid back. For a key it is a part
    /// of the rate; until the keys are merged over the fleet, each host has the whole rate for each
    /// key.
    Elastic,
    /// Each host enforces the budget alone, without coordination.
    Local,
}

impl Promise {
    /// Returns the name in a limits file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Strict => "strict",
            Self::Elastic => "elastic",
            Self::Local => "local",
        }
    }
}

/// A part of a whole, in millionths: at most 1,000,000.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PartsPerMillion(pub u32);

impl PartsPerMillion {
    /// Returns this part of `whole`, rounded down.
    #[must_use]
    pub fn of(self, whole: u64) -> u64 {
        let part = u128::from(whole) * u128::from(self.0) / 1_000_000;
        // At most `whole`, as the part is at most one.
        u64::try_from(part).unwrap_or(whole)
    }
}

/// The behaviour of a host whose lease has expired. The default is that of a stored document without the key.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum OnExpiry {
    /// The host admits its floor.
    #[default]
    Floor,
    /// The host admits nothing, and no floor is reserved for it.
    Closed,
    /// The host admits everything, which breaks the guarantee meanwhile.
    Open,
    /// The host goes on with its kept share: the larger of its last share and an equal part of the budget. The fleet
    /// may exceed the budget by that much.
    Keep,
}

impl OnExpiry {
    /// Returns the name in a limits file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Floor => "floor",
            Self::Closed => "closed",
            Self::Open => "open",
            Self::Keep => "keep",
        }
    }
}

/// The effect of a limit on packets above it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Drops packets above the limit.
    #[default]
    Enforce,
    /// Passes all packets, and counts those that it would have dropped.
    Shadow,
}

impl Mode {
    /// Returns the name in a limits file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Enforce => "enforce",
            Self::Shadow => "shadow",
        }
    }
}

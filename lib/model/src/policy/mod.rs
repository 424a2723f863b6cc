//! The policy: every limit of a fleet, validated.
//!
//! A [`Policy`] is the validated content of a limits file. Nothing in it can be malformed, so the
//! layers below never have to reject a limit.

pub(crate) mod assignment;
mod icmp;
pub(crate) mod key;
mod limit;
mod limits;
mod matching;
mod portion;
mod split;

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

pub use icmp::IcmpType;
pub use key::{Key, KeyAddress};
pub use limit::{Cost, Limit, Mode, OnExpiry, PartsPerMillion, Promise};
pub use limits::Limits;
pub use matching::{Fragments, LengthRange, Match, PortRange, Protocol, Replies, TcpFlags};
pub use portion::LimitPortion;
pub use split::{ArmSources, Arms, MAX_SPLITS, Split};

use crate::{identity::LimitId, prefix::Prefix};

/// Maximum number of limits of a policy.
pub const MAX_LIMITS: usize = 65_536;
/// Maximum number of limits that can apply to one destination address.
pub const MAX_RULES_PER_SERVICE: usize = 32;
/// The valid range of `max_members`.
pub const MEMBERS: core::ops::RangeInclusive<u32> = 1..=4_096;

/// Minimum of `forget_after`, in leases. Strict limits close if a fleet has no leader for that long.
pub const MIN_LEASES_TO_FORGET: u32 = 10;

/// Every limit of a fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Policy {
    /// The settings of the fleet.
    pub fleet: FleetSettings,
    /// The limits, in the order of the file. Names and identities are unique.
    pub limits: Limits,
}

impl Policy {
    /// Returns the limit with this identity, in O(log n).
    #[must_use]
    pub fn limit(&self, id: LimitId) -> Option<&Limit> {
        self.limits.with_id(id)
    }

    /// Returns the splits of the experiments that change its limits, in O(n).
    #[must_use]
    pub fn splits(&self) -> &[Split] {
        let mut limits = self.limits.iter();
        let arms = limits.find_map(|limit| limit.matches.arms.as_ref());
        arms.map_or(&[], |arms| &arms.splits)
    }
}

/// The sections `[fleet]` and `[bans]` of a limits file.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FleetSettings {
    /// The number of members for which default floors are computed, within [`MEMBERS`].
    pub max_members: u32,
    /// The treatment of packets that cannot be parsed.
    pub unparsed: Unparsed,
    /// The silence after which the leader removes a member; `None` if it never does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forget_after: Option<Duration>,
    /// The prefixes of `except` in `[bans]`. Hosts ignore a ban that overlaps one of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub never_banned: Vec<Prefix>,
    /// The `replies` of `[bans]`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ban_replies: Replies,
    /// True if a limit applies to the traffic of the default `management` whose port or protocol it names.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits_default_management: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Default for FleetSettings {
    fn default() -> Self {
        Self {
            max_members: 64,
            unparsed: Unparsed::default(),
            forget_after: None,
            never_banned: Vec::new(),
            ban_replies: Replies::default(),
            limits_default_management: false,
        }
    }
}

/// The verdict for IP packets whose headers cannot be parsed: truncated, malformed, or with more
/// extension headers than the parser follows.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Unparsed {
    /// Drops them, since limits cannot be applied to them.
    #[default]
    Drop,
    /// Passes them without applying any limit.
    Pass,
}

impl Unparsed {
    /// Returns the name in a limits file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Drop => "drop",
            Self::Pass => "pass",
        }
    }
}

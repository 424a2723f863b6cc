//! Identities and counters: nodes, terms, generations, limits.

use core::{fmt, net::IpAddr};

use serde::{Deserialize, Serialize};

use crate::{amount::Scale, prefix::Prefix};

macro_rules! counter {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl $name {
            /// Returns the number that follows this one.
            ///
            /// # Panics
            ///
            /// Panics at 2^64. At ten increments a second that takes 58 billion years.
            #[must_use]
            pub const fn next(self) -> Self {
                match self.0.checked_add(1) {
                    Some(next) => Self(next),
                    None => panic!("a 64-bit counter ran out"),
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

counter! {
    /// The number of a leader's term. ZooKeeper hands it out, it only grows, and it fences older
    /// leaders.
    Term
}
counter! {
    /// The number of a proposal within a term, starting at 1.
    Generation
}
counter! {
    /// One run of a node's daemon: the czxid of the `live` znode that it created at start. A later
    /// run has a larger one.
    Incarnation
}
counter! {
    /// The number of a limits document, in the order of activation. 0 means none.
    PolicyVersion
}

/// The identity of a host in the fleet: a UUID, by default derived from the machine id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub uuid::Uuid);

impl NodeId {
    /// Returns the identity with this number.
    #[must_use]
    pub const fn from_u128(number: u128) -> Self {
        Self(uuid::Uuid::from_u128(number))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The identity of a fleet: a random UUID, which tells it from other fleets of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FleetId(pub uuid::Uuid);

impl fmt::Display for FleetId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The identity of a limit in all versions of the policy: a hash of its name.
///
/// Buckets are found by it. So a renamed limit gets a new bucket, and a reordered file changes
/// none.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct LimitId(pub u64);

impl LimitId {
    /// Returns the identity of the limit with this name.
    #[must_use]
    pub const fn of(name: &str) -> Self {
        Self(fnv1a(name.as_bytes()))
    }

    /// The first identity that is reserved for hot keys. A limit's name with a hash in this range
    /// (one in 65,536) is rejected.
    const FIRST_KEY: u64 = 0xffff << 48;

    /// Returns the identity of a hot key's budget. Two keys may collide, by chance or on purpose;
    /// then only one of them can be hot.
    ///
    /// The identity does not include the limit's revision. So a grant in old units still counts
    /// against the budget in new units.
    #[must_use]
    pub fn of_key(limit: Self, key: Prefix) -> Self {
        let (family, address) = match key.address() {
            IpAddr::V4(v4) => (4, v4.to_ipv6_mapped().octets()),
            IpAddr::V6(v6) => (6, v6.octets()),
        };
        let mut bytes = [0; 26];
        bytes[..8].copy_from_slice(&limit.0.to_be_bytes());
        bytes[8..24].copy_from_slice(&address);
        bytes[24..].copy_from_slice(&[key.length(), family]);
        Self(fnv1a(&bytes) | Self::FIRST_KEY)
    }

    /// Returns true if this identity belongs to a hot key, not to a limit of a policy.
    #[must_use]
    pub const fn is_key(self) -> bool {
        self.0 >= Self::FIRST_KEY
    }
}

impl fmt::Display for LimitId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The version of a bucket's units. It changes when the limit's cost, scale or promise changes; a
/// bucket of another revision is replaced by an empty one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Revision(pub u32);

impl Revision {
    /// The number of low bits that hold the scale. It is permanent, since buckets outlive the daemon.
    pub const SCALE_BITS: u32 = 6;

    /// Returns the units of the bucket.
    #[must_use]
    pub const fn scale(self) -> Scale {
        Scale {
            fraction_bits: (self.0 & ((1 << Self::SCALE_BITS) - 1)) as u8,
        }
    }

    /// Returns the revision without the scale. A key's debt is a time, so it is valid in any units.
    #[must_use]
    pub const fn regardless_of_scale(self) -> Self {
        Self(self.0 >> Self::SCALE_BITS << Self::SCALE_BITS)
    }
}

/// FNV-1a, 64 bit (Fowler, Noll, Vo). Not safe for hash tables whose keys an attacker chooses.
#[inline]
pub(crate) const fn fnv1a(bytes: &[u8]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut index = 0;
    while index < bytes.len() {
        hash = (hash ^ bytes[index] as u64).wrapping_mul(0x0000_0100_0000_01b3);
        index += 1;
    }
    hash
}

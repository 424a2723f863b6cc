//! The compiled policy, which determines the limits for a packet.
//!
//! There is room for two policies, on side 0 and side 1. The word in [`crate::maps::SIDE`] selects
//! the active one, and each packet reads it once.

use crate::{Plain, maps, split::ArmSet};

/// The limits for the addresses of one most specific destination prefix.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Service {
    /// Number of limits. If there are more than `slots`, the service with the next number contains
    /// the others, in the same form.
    pub count: u32,
    /// The work that its rules need beyond the usual: [`Self::SOURCE_SETS`] and [`Self::EXTENDED`].
    pub needs: u32,
    /// The limits' slots, keyed limits first. The rule of a limit is at the [`maps::sided`] slot in
    /// [`maps::RULES`].
    pub slots: [u32; maps::SLOTS_PER_SERVICE],
}

impl Service {
    /// One of the rules depends on the source.
    pub const SOURCE_SETS: u32 = 1;
    /// One of the rules is [extended](Rule::is_extended).
    pub const EXTENDED: u32 = 2;
}

// SAFETY: u32 throughout.
unsafe impl Plain for Service {}

/// The match and the cost of a limit in one policy.
#[repr(C, align(64))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// The limit's identity, which a restarted daemon looks for; 0 if this policy does not use the
    /// slot.
    pub limit: u64,
    /// 1 + the number of the source list that must contain the packet's source; 0 for any source.
    pub source_set: u8,
    /// Non-zero if half of the burst is kept for known sources, in [`maps::KNOWN`].
    pub prefers_known: u8,
    /// Number of the limit's hot keys in [`maps::HOT`]. At 0 packets skip that lookup. User space
    /// changes it while packets read it.
    pub hot_keys: u16,
    /// Bytes to add to a frame's length, if the cost is in bits.
    pub overhead_bytes: u16,
    /// Used entries of `ports`; 0 for any port.
    pub port_ranges: u8,
    /// Used entries of `source_ports`; 0 for any port.
    pub source_port_ranges: u8,
    /// A [`Protocol`], or another IANA protocol number.
    pub protocol: u8,
    /// A [`Cost`].
    pub cost: u8,
    /// A token is 2^`fraction_bits` units.
    pub fraction_bits: u8,
    /// Non-zero if the limit only counts the packets that it would drop.
    pub shadow: u8,
    /// Non-zero if each key has a bucket of its own, in [`maps::KEYS`].
    pub keyed: u8,
    /// An [`OnExpiry`].
    pub on_expiry: u8,
    /// TCP flags: the mask of relevant ones, and their required values.
    pub tcp_flags: [u8; 2],
    /// Non-zero if the limit applies to fragments only.
    pub fragments_only: u8,
    /// Non-zero if a QUIC Initial packet also opens a connection.
    pub quic: u8,
    /// See `key_interval`.
    pub key_shift: u8,
    /// 1 + the number of the first [split](crate::Split) that counts the limit's packets; 0 unless
    /// an experiment changes the limit.
    pub split: u8,
    /// Mask of the IPv4 address bits that form the key, in memory order.
    pub key_mask4: u32,
    /// Seed for the hashes of this limit's keys, or of its known sources.
    pub key_seed: u64,
    /// Time between two tokens of a key in nanoseconds, times 2^`key_shift`, rounded up.
    pub key_interval: u64,
    /// Maximum debt of a key, in nanoseconds.
    pub key_burst_ns: u64,
    /// Mask of the IPv6 address bits that form the key, in memory order.
    pub key_mask6: [u32; 4],
    /// Non-zero if a hot key uses its leased bucket only. Otherwise its bucket in [`maps::KEYS`] is
    /// used as well when the leased one is empty.
    pub hot_alone: u32,
    /// The limit does not apply to sources with one of these places.
    pub excluded: ArmSet,
    /// Tokens that CPUs charge in advance.
    pub prepayment: Prepayment,
    /// Further splits that count the limit's packets, one bit each.
    pub other_splits: u32,
    /// 1 + the slot of the limit to try for an excluded source; 0 for none. It matches the same
    /// packets, so no service lists it.
    pub alternative: u32,
    /// The end of the host's membership lease, from which the limit admits nothing; 0 if the limit
    /// needs no membership. User space changes it while packets read it.
    pub membership_end_ns: u64,
    /// Non-zero if keys are prefixes of the destination instead of the source.
    pub by_destination: u8,
    /// Non-zero if the limit leaves out packets of connections that this host has opened.
    pub passes_replies: u8,
    /// Non-zero if the limit applies only to `icmp_types`.
    pub has_icmp_types: u8,
    /// Non-zero if the limit applies only to `lengths`.
    pub has_lengths: u8,
    /// The shortest and the longest IP packet, in bytes.
    pub lengths: [u16; 2],
    /// Destination ports. The first ones share a cache line with the fields that every packet reads.
    pub ports: [PortRange; maps::PORT_RANGES_PER_RULE],
    /// Source ports.
    pub source_ports: [PortRange; maps::PORT_RANGES_PER_RULE],
    /// The types of ICMP, and those of ICMPv6.
    pub icmp_types: [IcmpTypes; 2],
    /// Zero.
    pub spare: [u32; 2],
}

impl Rule {
    /// Returns true if the rule has a condition that few rules have. Packets check such rules in a loop of
    /// their own, so that the others do not pay for these conditions.
    #[must_use]
    pub const fn is_extended(&self) -> bool {
        self.by_destination | self.passes_replies | self.has_icmp_types | self.has_lengths != 0
            || self.port_ranges as usize > maps::PORT_RANGES_PER_PLAIN_RULE
            || self.source_port_ranges as usize > maps::PORT_RANGES_PER_PLAIN_RULE
            || self.other_splits != 0
            || self.has_other_protocol()
    }

    /// Returns true if its protocol is not a [`Protocol`].
    #[inline(always)]
    #[must_use]
    pub const fn has_other_protocol(&self) -> bool {
        self.protocol > Protocol::Icmp as u8
            && self.protocol != Protocol::Tcp as u8
            && self.protocol != Protocol::Udp as u8
    }
}

// SAFETY: integers that fill the size, as asserted below.
unsafe impl Plain for Rule {}

/// A set of ICMP types, one bit each.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IcmpTypes([u32; 8]);

impl IcmpTypes {
    /// Returns true if the set has this type.
    #[inline(always)]
    #[must_use]
    pub const fn contains(&self, icmp_type: u8) -> bool {
        self.0[icmp_type as usize / 32] >> (icmp_type % 32) & 1 != 0
    }
}

impl FromIterator<u8> for IcmpTypes {
    fn from_iter<I: IntoIterator<Item = u8>>(types: I) -> Self {
        let mut words = [0; 8];
        for icmp_type in types {
            words[usize::from(icmp_type) / 32] |= 1 << (icmp_type % 32);
        }
        Self(words)
    }
}

/// Amounts that each CPU may charge to a leased bucket in advance.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Prepayment {
    /// Maximum for one CPU, in units: enough for the packets between two clock readings. 0 for
    /// none.
    pub units: u64,
    /// One CPU holds at most `burst / 2^burst_shift` units.
    pub burst_shift: u32,
    /// There are at most 2^`cpu_bits` CPUs.
    pub cpu_bits: u32,
}

impl Prepayment {
    /// Returns the number of units that one CPU may hold of a bucket with this burst. It is 0 if that
    /// would be for few packets only.
    #[inline(always)]
    #[must_use]
    pub const fn share(&self, burst: u64) -> u64 {
        let share = burst >> (self.burst_shift & 63);
        if share >= self.units {
            self.units
        } else if share >= self.units >> 3 {
            share
        } else {
            0
        }
    }
}

/// Ports from `first` to `last`, both included, in host byte order.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PortRange {
    /// The lowest port.
    pub first: u16,
    /// The highest port.
    pub last: u16,
}

/// The common values of [`Rule::protocol`].
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Every packet.
    Any = 0,
    /// ICMP in IPv4, ICMPv6 in IPv6.
    Icmp = 1,
    /// TCP.
    Tcp = 6,
    /// UDP.
    Udp = 17,
}

/// The values of [`Rule::cost`].
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// One token a packet.
    Packets = 0,
    /// One token for each bit of the frame, without check sequence, including `overhead_bytes`.
    Bits = 1,
    /// One token for each packet that opens a connection. The limit applies to no other packet.
    Connections = 2,
}

/// The values of [`Rule::on_expiry`]: a limit's behaviour after the end of its grant.
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnExpiry {
    /// It applies the floor.
    Floor = 0,
    /// It drops everything.
    Closed = 1,
    /// It passes everything.
    Open = 2,
}

/// The version of the policy on one side, and settings for all of it.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PolicyRecord {
    /// The version of the limits document; 0 for none.
    pub version: u64,
    /// Lookup of services for IPv4 and IPv6 destinations: [`Self::SEARCH`], or 1 + the number of
    /// the single service for all destinations, or 0 if there is none.
    pub services: [u32; 2],
    /// Non-zero if IP packets that cannot be parsed pass.
    pub unparsed_passes: u32,
    /// The entries of the allow-list, one bit each, to whose packets a limit applies if it names their port or protocol.
    pub limits_management: u32,
}

impl PolicyRecord {
    /// Services depend on the destination, so the trie has to be searched.
    pub const SEARCH: u32 = u32::MAX;
}

// SAFETY: integers that fill the size.
unsafe impl Plain for PolicyRecord {}

const _: () = {
    assert!(size_of::<Service>() == 8 + 4 * maps::SLOTS_PER_SERVICE);
    assert!(size_of::<Rule>() == 448);
    assert!(maps::HOT_SLOTS <= u16::MAX as usize);
    assert!(core::mem::offset_of!(Rule, prepayment) == 80);
    assert!(core::mem::offset_of!(Rule, membership_end_ns) == 104);
    assert!(core::mem::offset_of!(Rule, ports) == 120);
    assert!(core::mem::offset_of!(Rule, spare) == 440);
    assert!(size_of::<PolicyRecord>() == 24);
    assert!(maps::SERVICES_PER_SIDE < PolicyRecord::SEARCH as usize);
};

//! Names and sizes of the maps, and the keys that are not plain numbers.

use crate::Plain;

/// `[LimitSlot; slots + HOT_SLOTS]`: grants and buckets, of limits first, then of hot keys. Written
/// by the `install` program and by packets only.
pub const LIMITS: &str = "LIMITS";
/// `[LimitCounters; slots + HOT_SLOTS]`, per CPU. The counters of a hot key count all of its
/// packets by the result at the leased bucket. A packet that this bucket refused counts as over the
/// limit, even if the key's other bucket let it pass.
///
/// The kernel allocates a copy for every CPU that the host could ever have. So the array is shorter on a host on
/// which most of these are offline, and [`MORE_COUNTERS`] has the remaining slots.
pub const COUNTERS: &str = "COUNTERS";
/// [`crate::CounterKey`] → [`crate::LimitCounters`], for slots beyond the end of [`COUNTERS`]. A CPU adds its entry
/// with its first packet.
pub const MORE_COUNTERS: &str = "MORE_COUNTERS";
/// `[KeyLine; lines]`: the buckets of all keyed limits. The number of lines is a power of two.
pub const KEYS: &str = "KEYS";
/// `[u64; 1]`: the seed for hashes of keys. Random, frozen, and kept as long as [`KEYS`].
pub const KEY_SEED: &str = "KEY_SEED";
/// [`crate::HotKey`] → slot (u64) of its leased bucket. The number of hot keys for each limit is in
/// the policy's rules ([`crate::Rule::hot_keys`]).
///
/// Entries are never overwritten. After a removal, no new entry may be added until all packets that
/// may have read the old one are done: the kernel reuses an entry's memory at once, and a late
/// reader would charge another key.
pub const HOT: &str = "HOT";
/// `[KnownLine; lines]`: the allowances of known sources, for all limits. The number of lines is a power of
/// two. User space writes the sources, and packets charge them. Another layout does not take them over.
pub const KNOWN: &str = "KNOWN";
/// A ring of [`crate::Candidate`]s.
pub const CANDIDATES: &str = "CANDIDATES";
/// A ring of [`crate::Event`]s.
pub const EVENTS: &str = "EVENTS";
/// `[Totals; 1]`, per CPU.
pub const TOTALS: &str = "TOTALS";
/// Slot → [`crate::LimitCounters`]: counters of earlier layouts. User space adds them to
/// [`COUNTERS`]; kernel programs do not use them. Slots without an entry have none.
pub const INHERITED_COUNTERS: &str = "INHERITED_COUNTERS";
/// `[Totals; 1]`: the same for [`TOTALS`].
pub const INHERITED_TOTALS: &str = "INHERITED_TOTALS";
/// `[u64; 1]`: the active policy is on side `word & 1`. A single word makes the switch atomic.
pub const SIDE: &str = "SIDE";
/// `[PolicyRecord; 2]`, by side.
pub const POLICIES: &str = "POLICIES";
/// `[Index; 1]`.
pub const INDEX: &str = "INDEX";
/// `[Rule; 2 · slots]`, by [`sided`] slot.
pub const RULES: &str = "RULES";
/// `[Service; 2 · SERVICES]`, by [`sided`] number.
pub const SERVICES: &str = "SERVICES";
/// `[Split; 2 · SPLITS_PER_SIDE]`, by [`sided`] number.
pub const SPLITS: &str = "SPLITS";
/// `[GroupCounters; ARM_INDEXES · GROUPS]`, per CPU, by [`arm_index`] and then by group. Another
/// layout does not take them over.
pub const GROUP_COUNTERS: &str = "GROUP_COUNTERS";
/// The same as [`MORE_COUNTERS`], for [`GROUP_COUNTERS`].
pub const MORE_GROUP_COUNTERS: &str = "MORE_GROUP_COUNTERS";
/// `[[u64; UNITS_PER_LINE]; UNIT_LINES]`: [`crate::SampledUnit`]s. Packets add them, and user space
/// removes them.
pub const UNITS: &str = "UNITS";
/// Destination prefix → number of a service within its side; [`Key4`], IPv4.
pub const DESTINATIONS4: &str = "DESTINATIONS4";
/// The same for IPv6, [`Key6`].
pub const DESTINATIONS6: &str = "DESTINATIONS6";
/// Source prefix → set of source lists that contain it, one bit each (u64); [`Key4`], IPv4.
pub const SOURCES4: &str = "SOURCES4";
/// The same for IPv6, [`Key6`].
pub const SOURCES6: &str = "SOURCES6";
/// [`crate::BannedClient`] → [`crate::Ban`].
pub const BANNED_CLIENTS: &str = "BANNED_CLIENTS";
/// Shorter prefix of [`crate::BannedBits`] → [`crate::Ban`]; IPv4.
pub const BANNED_PREFIXES4: &str = "BANNED_PREFIXES4";
/// The same for IPv6.
pub const BANNED_PREFIXES6: &str = "BANNED_PREFIXES6";
/// `[u64; BAN_FILTER_WORDS]`: the [bit](crate::BannedClient::filter_bit) of each entry in [`BANNED_CLIENTS`]. It
/// stays in the CPU's cache, so most packets avoid the misses of that map. Each load derives it anew.
pub const BAN_FILTER: &str = "BAN_FILTER";
/// [`crate::ConnectionKey`] → [`crate::Connection`]: connections of local sockets that a lookup of sockets would miss.
pub const OWN_CONNECTIONS: &str = "OWN_CONNECTIONS";
/// The same for connections that began behind an interface in [`INSIDE`].
pub const INSIDE_CONNECTIONS: &str = "INSIDE_CONNECTIONS";
/// Index of an interface → 1 (u32), for the interfaces behind which the host's containers are.
pub const INSIDE: &str = "INSIDE";
/// Index of an interface → 1 (u32), for the interfaces on which XDP receives merged packets.
pub const MERGING: &str = "MERGING";
/// The maps that a layout shares with the one that it replaces, so that their entries have no gap.
pub const SHARED: [&str; 7] = [
    BANNED_CLIENTS,
    BANNED_PREFIXES4,
    BANNED_PREFIXES6,
    OWN_CONNECTIONS,
    INSIDE_CONNECTIONS,
    INSIDE,
    MERGING,
];
/// The array of the XDP programs that come after Weir. It belongs to the operator, and is pinned elsewhere.
pub const CHAIN: &str = "CHAIN";
/// `[u32; MANAGEMENT_INDEXES]`: the allow-list's entries that contain a port, or a protocol without
/// ports, one bit each. First UDP ports, then TCP ports, then protocols.
pub const MANAGEMENT_PORTS: &str = "MANAGEMENT_PORTS";
/// Source prefix → [`crate::ManagementSource`]; [`Key4`] with side 0.
pub const MANAGEMENT_SOURCES4: &str = "MANAGEMENT_SOURCES4";
/// The same for IPv6, [`Key6`].
pub const MANAGEMENT_SOURCES6: &str = "MANAGEMENT_SOURCES6";
/// `[u64; 1]`: the time in nanoseconds for tests, if [`TEST_CLOCK_SWITCH`] was on when the programs
/// were loaded.
pub const TEST_CLOCK: &str = "TEST_CLOCK";
/// The read-only global (u32) that makes the programs read [`TEST_CLOCK`] instead of the boot clock.
pub const TEST_CLOCK_SWITCH: &str = "TEST_CLOCK_SWITCH";

/// Pinned maps. Their state survives a restart of the daemon. The allow-list is pinned with the programs instead.
pub const PINNED: [&str; 33] = [
    LIMITS,
    COUNTERS,
    KEYS,
    KEY_SEED,
    HOT,
    KNOWN,
    CANDIDATES,
    EVENTS,
    TOTALS,
    INHERITED_COUNTERS,
    INHERITED_TOTALS,
    SIDE,
    POLICIES,
    INDEX,
    RULES,
    SERVICES,
    SPLITS,
    GROUP_COUNTERS,
    UNITS,
    DESTINATIONS4,
    DESTINATIONS6,
    SOURCES4,
    SOURCES6,
    BANNED_CLIENTS,
    BANNED_PREFIXES4,
    BANNED_PREFIXES6,
    BAN_FILTER,
    MORE_COUNTERS,
    MORE_GROUP_COUNTERS,
    OWN_CONNECTIONS,
    INSIDE_CONNECTIONS,
    INSIDE,
    MERGING,
];

/// The read-only global (u32): number of lines in [`KEYS`], minus one.
pub const KEY_LINE_MASK: &str = "KEY_LINE_MASK";
/// The same for [`KNOWN`].
pub const KNOWN_LINE_MASK: &str = "KNOWN_LINE_MASK";
/// The array of one global (u32): no higher port has entries in [`MANAGEMENT_PORTS`].
pub const HIGHEST_MANAGEMENT_PORT: &str = ".data.management";
/// The array of one global (u64): the [bits](interface_bit) of the interfaces on which no packet has reached the program
/// since the daemon set them.
pub const UNSEEN_INTERFACES: &str = ".data.unseen";
/// Index of an interface → 1 (u32), for the interfaces whose own packets are the decrypted ones of IPsec.
pub const IPSEC_INTERFACES: &str = "IPSEC_INTERFACES";
/// The read-only global (`[u32; 2]`): the first and the last port that the kernel gives to sockets without one.
pub const EPHEMERAL_PORTS: &str = "EPHEMERAL_PORTS";
/// The read-only global (u32): number of entries of [`CHAIN`] that packets try.
pub const CHAIN_LENGTH: &str = "CHAIN_LENGTH";

/// The read-only global (u32): offset of the flags in the kernel's record of a packet; 0 if unknown.
pub const PACKET_FLAGS_OFFSET: &str = "PACKET_FLAGS_OFFSET";
/// Number of the helper function that returns this record. The loader replaces the call by one of a
/// kernel function, whose number differs between kernels. Without that function, no packet gets there.
pub const CAST_TO_RECORD: i32 = 0x5745_4952;
/// The same for `bpf_skb_get_xfrm_state`. A kernel without IPsec lacks that, and gets an instruction that returns an error.
pub const READ_IPSEC_STATE: i32 = 0x5745_4953;

/// The program for XDP. It is pinned under this name also if it is one of the next two.
pub const XDP_PROGRAM: &str = "weir_xdp";
/// The same with [`CHAIN`], for programs that do not support frames in several buffers.
pub const CHAIN_PROGRAM: &str = "weir_chain";
/// The same for programs that do.
pub const CHAIN_FRAGS_PROGRAM: &str = "weir_chain_frag";
/// The program for tc ingress.
pub const TC_PROGRAM: &str = "weir_tc";
/// The program for tc egress, which records connections and drops nothing.
pub const EGRESS_PROGRAM: &str = "weir_egress";
/// The program that installs grants. It runs on request and is never attached.
pub const INSTALL_PROGRAM: &str = "install";
/// The program that frees idle slots of [`KEYS`]. It runs on request and is never attached.
pub const SWEEP_PROGRAM: &str = "sweep";

/// Default number of slots for limits. Two policies must fit at the same time, so a policy may have
/// half as many limits.
pub const DEFAULT_SLOTS: usize = 8_192;
/// Maximum number of slots for limits.
pub const MAX_SLOTS: usize = 131_072;
/// Number of slots for leased buckets of hot keys. They follow those for limits.
pub const HOT_SLOTS: usize = 256;
/// Default number of slots for keys: 8 MiB.
pub const DEFAULT_KEY_SLOTS: usize = 1 << 20;
/// Maximum number of slots for keys: 1 GiB.
pub const MAX_KEY_SLOTS: usize = 1 << 27;
/// Minimum number of slots for keys: two lines.
pub const MIN_KEY_SLOTS: usize = 16;
/// Default number of known sources: 16 MiB.
pub const DEFAULT_KNOWN_SOURCES: u32 = 1_000_000;
/// Maximum number of known sources: 256 MiB.
pub const MAX_KNOWN_SOURCES: u32 = 16_000_000;
/// Minimum number of known sources: 16 KiB.
pub const MIN_KNOWN_SOURCES: u32 = 1_000;
/// Size of the ring of candidates in bytes: enough for those of five ticks.
pub const CANDIDATE_RING_BYTES: usize = 1 << 17;
/// Size of the ring of events in bytes.
pub const EVENT_RING_BYTES: usize = 1 << 21;
/// Number of entries in [`SERVICES`] for one policy.
pub const SERVICES_PER_SIDE: usize = 131_072;
/// Maximum number of limits that apply to one packet.
pub const RULES_PER_SERVICE: usize = 32;
/// Number of limits in one entry of [`SERVICES`]. Most destinations do not have more.
pub const SLOTS_PER_SERVICE: usize = 8;
/// Maximum number of ranges of destination ports, and of source ports, for one limit.
pub const PORT_RANGES_PER_RULE: usize = 32;
/// The same for a rule that is not [extended](crate::Rule::is_extended).
pub const PORT_RANGES_PER_PLAIN_RULE: usize = 8;
/// Maximum number of entries in each map of bans: 131,072 bans, and 4,096 offenders of `drop_for`. Bans by
/// `ban_for` use the room that those leave.
pub const BANS: usize = 131_072 + 4_096;
/// Size of [`BAN_FILTER`]: 256 KiB, in which 100,000 bans set one bit in 21.
pub const BAN_FILTER_WORDS: usize = 1 << 15;
/// Maximum number of prefixes in both policies together, for each address family.
pub const PREFIXES: usize = 1 << 22;
/// Maximum number of different source lists in one policy, one bit each.
pub const SOURCE_SETS: usize = 64;
/// Maximum number of entries in the management allow-list, one bit each.
pub const MANAGEMENT_ENTRIES: usize = 32;
/// Maximum number of source prefixes in the management allow-list, for each address family.
pub const MANAGEMENT_PREFIXES: usize = 4_096;
/// Size of [`MANAGEMENT_SOURCES4`] and [`MANAGEMENT_SOURCES6`]. They hold two lists during a change, and Linux 6.1
/// replaces no value in a full trie.
pub const MANAGEMENT_SOURCES: usize = 2 * MANAGEMENT_PREFIXES + 1;
/// Number of ports of a protocol.
pub const PORTS: usize = 65_536;
/// Number of entries in [`MANAGEMENT_PORTS`].
pub const MANAGEMENT_INDEXES: usize = 2 * PORTS + 256;
/// Number of fragmented datagrams to keep. In a flood of fragments the oldest are dropped.
pub const DATAGRAMS: usize = 8_192;
/// Number of entries in [`OWN_CONNECTIONS`]. The one that was unused for longest makes room.
pub const MAX_OWN_CONNECTIONS: usize = 16_384;
/// The same for [`INSIDE_CONNECTIONS`].
pub const MAX_INSIDE_CONNECTIONS: usize = 65_536;
/// Maximum number of interfaces in each of [`INSIDE`], [`MERGING`] and [`IPSEC_INTERFACES`]. Further ones are left out, with an error.
pub const MAX_MARKED_INTERFACES: usize = 4_096;
/// Maximum of [`CHAIN_LENGTH`]. A packet may make 33 tail calls, and older kernels count those to empty entries.
pub const MAX_CHAIN_LENGTH: usize = 32;
/// Maximum number of experiments in one policy.
pub const SPLITS_PER_SIDE: usize = 4;
/// Maximum number of arms of an experiment.
pub const ARMS_PER_SPLIT: usize = 4;
/// Number of arms in both policies together.
pub const ARM_INDEXES: usize = 2 * SPLITS_PER_SIDE * ARMS_PER_SPLIT;
/// Number of groups of an arm.
pub const GROUPS: usize = 128;
/// Number of lines in [`UNITS`]. A unit whose line is full is left out until the next reading.
pub const UNIT_LINES: usize = 8_192;
/// Number of units in a line, which is a cache line.
pub const UNITS_PER_LINE: usize = 8;
/// Number of SYNs under experiment to keep. A later one with the same index replaces an earlier one.
pub const SYN_CELLS: usize = 65_536;

/// Returns the index of an arm among those of both policies, from the [`sided`] number of its split.
#[inline(always)]
#[must_use]
pub const fn arm_index(split: u32, arm: u32) -> u32 {
    split * ARMS_PER_SPLIT as u32 + arm
}

/// Returns the bit of an interface in [`UNSEEN_INTERFACES`]. Indexes that differ by a multiple of 64 share one.
#[inline(always)]
#[must_use]
pub const fn interface_bit(index: u32) -> u64 {
    1 << (u64::BITS - 1) >> (index % u64::BITS)
}

/// Returns the index of a protocol in [`MANAGEMENT_PORTS`].
#[inline(always)]
#[must_use]
pub const fn management_protocol(protocol: u8) -> u32 {
    2 * PORTS as u32 + protocol as u32
}

/// Returns the side of a policy with this generation.
#[inline(always)]
#[must_use]
pub const fn side(generation: u64) -> u32 {
    (generation & 1) as u32
}

/// Returns the index of a slot or service on one side of the policy.
#[inline(always)]
#[must_use]
pub const fn sided(number: u32, side: u32) -> u32 {
    number.wrapping_mul(2).wrapping_add(side & 1)
}

/// A key of an IPv4 trie. `prefix_length` includes the 32 bits of the side.
#[repr(C, packed)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key4 {
    /// Number of leading bits in the following fields that must match.
    pub prefix_length: u32,
    /// 0 or 1.
    pub side: u32,
    /// In network byte order.
    pub address: [u8; 4],
}

/// A key of an IPv6 trie.
#[repr(C, packed)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key6 {
    /// Number of leading bits in the following fields that must match.
    pub prefix_length: u32,
    /// 0 or 1.
    pub side: u32,
    /// In network byte order.
    pub address: [u8; 16],
}

/// Number of bits for the side, before the address.
pub const SIDE_BITS: u32 = 32;

// SAFETY: packed integers.
unsafe impl Plain for Key4 {}
// SAFETY: packed integers.
unsafe impl Plain for Key6 {}

const _: () = {
    assert!(size_of::<Key4>() == 12);
    assert!(size_of::<Key6>() == 24);
    assert!(DEFAULT_SLOTS <= MAX_SLOTS);
    assert!(DEFAULT_KEY_SLOTS.is_power_of_two() && MAX_KEY_SLOTS.is_power_of_two());
    assert!(RULES_PER_SERVICE.is_multiple_of(SLOTS_PER_SERVICE));
    assert!(SOURCE_SETS <= u64::BITS as usize);
    assert!(MANAGEMENT_ENTRIES <= u32::BITS as usize);
};

//! The maps. `weir_abi::maps` describes them. The loader may change the number of entries of those
//! that depend on limits or keys.

use aya_ebpf::{
    Global,
    bindings::{BPF_F_MMAPABLE, BPF_F_NO_PREALLOC},
    btf_maps::{Array, HashMap, LpmTrie, LruHashMap, PerCpuArray, ProgramArray, RingBuf},
    macros::btf_map,
};
use weir_abi::{
    Ban, BannedBits, BannedClient, Connection, ConnectionKey, CounterKey, GroupCounters, HotKey,
    Index, KeyLine, KnownLine, LimitCounters, LimitSlot, ManagementSource, PolicyRecord, Rule,
    Service, Split, Totals, maps::*,
};
use weir_limiter::{Datagram, DatagramKey, PacketState, SPARED_KINDS};

/// Makes the kernel align the values to a page, so that slots and lines of tables match cache
/// lines.
const PAGE_ALIGNED: usize = BPF_F_MMAPABLE as usize;
pub(crate) const SPARSE: usize = BPF_F_NO_PREALLOC as usize;

const KNOWN_LINES: u32 = KnownLine::lines_for(DEFAULT_KNOWN_SOURCES);

/// Number of bytes that are copied from a fragmented frame at once, a power of two. Enough for
/// nearly all headers.
pub(crate) const COPIED: usize = 128;
/// Size of the buffer for them, with room for a value that begins at the last byte.
pub(crate) const BEGINNING_BYTES: usize = COPIED + size_of::<u32>();

/// Data of [`Key4`] after the prefix length: side and address.
pub(crate) type Data4 = [u32; 2];
/// Data of [`Key6`] after the prefix length.
pub(crate) type Data6 = [u32; 5];

#[btf_map]
pub(crate) static LIMITS: Array<LimitSlot, { DEFAULT_SLOTS + HOT_SLOTS }, PAGE_ALIGNED> =
    Array::new();
#[btf_map]
pub(crate) static COUNTERS: PerCpuArray<LimitCounters, { DEFAULT_SLOTS + HOT_SLOTS }> =
    PerCpuArray::new();
#[btf_map]
pub(crate) static MORE_COUNTERS: HashMap<CounterKey, LimitCounters, 1, SPARSE> = HashMap::new();
#[btf_map]
pub(crate) static KEYS: Array<KeyLine, { DEFAULT_KEY_SLOTS / KeyLine::SLOTS }, PAGE_ALIGNED> =
    Array::new();
/// Used by user space only. Rules contain seeds derived from it.
#[btf_map]
static KEY_SEED: Array<u64, 1> = Array::new();
#[btf_map]
pub(crate) static HOT: HashMap<HotKey, u64, HOT_SLOTS> = HashMap::new();
#[btf_map]
pub(crate) static KNOWN: Array<KnownLine, { KNOWN_LINES as usize }, PAGE_ALIGNED> = Array::new();
#[btf_map]
pub(crate) static CANDIDATES: RingBuf<(), { CANDIDATE_RING_BYTES }> = RingBuf::new();
/// The bucket that bounds the reports of candidates.
#[btf_map]
pub(crate) static REPORT_BUDGET: Array<u64, 1> = Array::new();
#[btf_map]
pub(crate) static EVENTS: RingBuf<(), { EVENT_RING_BYTES }> = RingBuf::new();
#[btf_map]
pub(crate) static TOTALS: PerCpuArray<Totals, 1> = PerCpuArray::new();
/// Used by user space only, like the next one.
#[btf_map]
static INHERITED_COUNTERS: HashMap<u32, LimitCounters, DEFAULT_SLOTS, SPARSE> = HashMap::new();
#[btf_map]
static INHERITED_TOTALS: Array<Totals, 1> = Array::new();
/// Each CPU's working state for its current packet.
#[btf_map]
pub(crate) static WORK: PerCpuArray<PacketState, 1> = PerCpuArray::new();
#[btf_map]
pub(crate) static SIDE: Array<u64, 1> = Array::new();
#[btf_map]
pub(crate) static POLICIES: Array<PolicyRecord, 2> = Array::new();
#[btf_map]
pub(crate) static INDEX: Array<Index, 1, PAGE_ALIGNED> = Array::new();
#[btf_map]
pub(crate) static RULES: Array<Rule, { 2 * DEFAULT_SLOTS }, PAGE_ALIGNED> = Array::new();
#[btf_map]
pub(crate) static SERVICES: Array<Service, { 2 * SERVICES_PER_SIDE }> = Array::new();
#[btf_map]
pub(crate) static SPLITS: Array<Split, { 2 * SPLITS_PER_SIDE }, PAGE_ALIGNED> = Array::new();
#[btf_map]
pub(crate) static GROUP_COUNTERS: PerCpuArray<GroupCounters, { ARM_INDEXES * GROUPS }> =
    PerCpuArray::new();
#[btf_map]
pub(crate) static MORE_GROUP_COUNTERS: HashMap<CounterKey, GroupCounters, 1, SPARSE> =
    HashMap::new();
#[btf_map]
pub(crate) static UNITS: Array<[u64; UNITS_PER_LINE], UNIT_LINES, PAGE_ALIGNED> = Array::new();
/// The latest SYNs of sources under experiment. Another program does not take them over.
#[btf_map]
pub(crate) static SYNS: Array<u64, SYN_CELLS> = Array::new();
#[btf_map]
pub(crate) static DESTINATIONS4: LpmTrie<Data4, u32, { PREFIXES }, SPARSE> = LpmTrie::new();
#[btf_map]
pub(crate) static DESTINATIONS6: LpmTrie<Data6, u32, { PREFIXES }, SPARSE> = LpmTrie::new();
// A value of eight bytes would not be aligned after a key of 4 + 16 bytes, so it is two words.
#[btf_map]
pub(crate) static SOURCES4: LpmTrie<Data4, [u32; 2], { PREFIXES }, SPARSE> = LpmTrie::new();
#[btf_map]
pub(crate) static SOURCES6: LpmTrie<Data6, [u32; 2], { PREFIXES }, SPARSE> = LpmTrie::new();
#[btf_map]
pub(crate) static BANNED_CLIENTS: HashMap<BannedClient, Ban, { BANS }, SPARSE> = HashMap::new();
#[btf_map]
pub(crate) static BANNED_PREFIXES4: LpmTrie<BannedBits, Ban, { BANS }, SPARSE> = LpmTrie::new();
#[btf_map]
pub(crate) static BANNED_PREFIXES6: LpmTrie<BannedBits, Ban, { BANS }, SPARSE> = LpmTrie::new();
#[btf_map]
pub(crate) static BAN_FILTER: Array<u64, BAN_FILTER_WORDS, PAGE_ALIGNED> = Array::new();
#[btf_map]
pub(crate) static OWN_CONNECTIONS: LruHashMap<ConnectionKey, Connection, MAX_OWN_CONNECTIONS> =
    LruHashMap::new();
#[btf_map]
pub(crate) static INSIDE_CONNECTIONS: LruHashMap<
    ConnectionKey,
    Connection,
    MAX_INSIDE_CONNECTIONS,
> = LruHashMap::new();
#[btf_map]
pub(crate) static INSIDE: HashMap<u32, u32, MAX_MARKED_INTERFACES, SPARSE> = HashMap::new();
#[btf_map]
pub(crate) static MERGING: HashMap<u32, u32, MAX_MARKED_INTERFACES, SPARSE> = HashMap::new();
#[btf_map]
pub(crate) static IPSEC_INTERFACES: HashMap<u32, u32, MAX_MARKED_INTERFACES, SPARSE> =
    HashMap::new();
#[btf_map]
pub(crate) static CHAIN: ProgramArray<MAX_CHAIN_LENGTH> = ProgramArray::new();
#[btf_map]
pub(crate) static MANAGEMENT_PORTS: Array<u32, { MANAGEMENT_INDEXES }> = Array::new();
#[btf_map]
pub(crate) static MANAGEMENT_SOURCES4: LpmTrie<
    Data4,
    ManagementSource,
    { MANAGEMENT_SOURCES },
    SPARSE,
> = LpmTrie::new();
#[btf_map]
pub(crate) static MANAGEMENT_SOURCES6: LpmTrie<
    Data6,
    ManagementSource,
    { MANAGEMENT_SOURCES },
    SPARSE,
> = LpmTrie::new();
/// Buckets of essential packets, and records of fragments. Another program does not take them over.
#[btf_map]
pub(crate) static SPARED: Array<u64, { SPARED_KINDS }> = Array::new();
#[btf_map]
pub(crate) static FRAGMENTS: LruHashMap<DatagramKey, Datagram, { DATAGRAMS }> = LruHashMap::new();
/// The headers of a fragmented frame.
#[btf_map]
pub(crate) static BEGINNING: PerCpuArray<[u8; BEGINNING_BYTES], 1> = PerCpuArray::new();
#[btf_map]
pub(crate) static TEST_CLOCK: Array<u64, 1> = Array::new();

/// Zero in production. The verifier knows the value of read-only data, so it removes the test clock
/// from the running program.
#[unsafe(no_mangle)]
pub(crate) static TEST_CLOCK_SWITCH: Global<u32> = Global::new(0);
/// See `weir_abi::maps::PACKET_FLAGS_OFFSET`.
#[unsafe(no_mangle)]
pub(crate) static PACKET_FLAGS_OFFSET: Global<u32> = Global::new(0);
/// Number of lines in [`KEYS`], minus one.
#[unsafe(no_mangle)]
pub(crate) static KEY_LINE_MASK: Global<u32> =
    Global::new((DEFAULT_KEY_SLOTS / KeyLine::SLOTS) as u32 - 1);
/// Number of lines in [`KNOWN`], minus one.
#[unsafe(no_mangle)]
pub(crate) static KNOWN_LINE_MASK: Global<u32> = Global::new(KNOWN_LINES - 1);

/// See `weir_abi::maps::HIGHEST_MANAGEMENT_PORT`.
#[unsafe(no_mangle)]
#[unsafe(link_section = ".data.management")]
pub(crate) static HIGHEST_MANAGEMENT_PORT: Global<u32> = Global::new(u16::MAX as u32);
/// See `weir_abi::maps::UNSEEN_INTERFACES`.
#[unsafe(no_mangle)]
#[unsafe(link_section = ".data.unseen")]
pub(crate) static mut UNSEEN_INTERFACES: u64 = 0;
/// See `weir_abi::maps::EPHEMERAL_PORTS`.
#[unsafe(no_mangle)]
pub(crate) static EPHEMERAL_PORTS: Global<[u32; 2]> = Global::new([0; 2]);
/// See `weir_abi::maps::CHAIN_LENGTH`.
#[unsafe(no_mangle)]
pub(crate) static CHAIN_LENGTH: Global<u32> = Global::new(0);

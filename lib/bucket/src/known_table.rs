//! The allowances of known sources: a table that packets charge and the daemon fills.
//!
//! A limit that prefers known sources keeps half of its burst as [`headroom`]. Only packets within the allowance
//! of their source may use it (history-based filtering: Peng, Leckie and Ramamohanarao, 2003). An allowance
//! adds no tokens to the limit, so no content of this table lets a limit exceed its budget.
//!
//! A source is one word in one cache line, with a bucket by GCRA (ITU-T I.371). Packets never add a source.
//! They only keep one candidate in each line, and report it if it sends again.

use core::{marker::PhantomData, ptr::NonNull};

use crate::{
    clock::Entitlement,
    key_table::mix,
    memory::{Memory, find_word},
};

/// A cache line with one candidate and several sources.
///
/// From the highest bit down, a word has 20 bits of the source's hash, never all zero; 6 bits with an
/// [`Allowance`], or with the packets of a candidate; and 38 bits of time in units of 64 ns. For a source that
/// is the time at which its debt is repaid. For a candidate it is the time at which it releases the word.
#[repr(C, align(64))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KnownLine {
    /// The candidate.
    pub candidate: u64,
    /// The sources; 0 for a free word.
    pub sources: [u64; Self::SOURCES],
}

impl KnownLine {
    /// Number of sources in a line.
    pub const SOURCES: usize = 7;
    /// Number of words in a line.
    pub const WORDS: usize = Self::SOURCES + 1;
    /// Maximum number of sources for each line of a table, so that few of them find their line full.
    pub const MEAN_SOURCES: u32 = 4;

    /// Returns the number of lines for this many sources, a power of two.
    #[must_use]
    pub const fn lines_for(sources: u32) -> u32 {
        sources.div_ceil(Self::MEAN_SOURCES).next_power_of_two()
    }
}

const TIME_BITS: u32 = 38;
const TIME_MASK: u64 = (1 << TIME_BITS) - 1;
const VALUE_BITS: u32 = 6;
const VALUE_MASK: u64 = (1 << VALUE_BITS) - 1;
const TAG_SHIFT: u32 = TIME_BITS + VALUE_BITS;
/// A unit of time is 2^6 ns, so times wrap after 4.9 hours.
const UNIT_BITS: u32 = 6;
const SECOND: u64 = 1_000_000_000 >> UNIT_BITS;

/// Log2 of the smallest burst of an allowance, in packets.
const BURST_PACKETS_BITS: u32 = 4;
/// Time for which a candidate keeps its word. Random sources do not send three packets within it.
const CANDIDATE_TIME: u64 = 2 * SECOND;
/// Number of packets at which a candidate is reported.
const CANDIDATE_PACKETS: u64 = 3;
/// Time for which a reported candidate keeps its word, so that a line causes one report a second at most.
const REPORTED_TIME: u64 = SECOND;
/// Clocks of two CPUs differ by less.
const MAX_CLOCK_SKEW: u64 = SECOND / 8;

/// Maximum number of reports of candidates in a second. Further candidates are not reported.
pub const MAX_REPORTS_PER_SECOND: u64 = 10_000;
const REPORT_INTERVAL_NS: u64 = 1_000_000_000 / MAX_REPORTS_PER_SECOND;
/// Reports have a burst of one tick of the daemon.
const REPORT_BURST_NS: u64 = 100_000_000;

const _: () = assert!(size_of::<KnownLine>() == 64);

/// Returns the units of a burst that a packet of this cost must leave, unless it is protected. A full bucket
/// admits the packet in any case.
#[inline(always)]
#[must_use]
pub const fn headroom(burst: u64, cost: u64) -> u64 {
    let beside_packet = burst.saturating_sub(cost);
    if beside_packet < burst >> 1 {
        beside_packet
    } else {
        burst >> 1
    }
}

/// Returns the part of a bucket that an unprotected packet of this cost may use. A position within the
/// [`headroom`] is ahead of its clock, so that part is empty then.
#[inline(always)]
#[must_use]
pub const fn above_headroom(entitlement: Entitlement, cost: u64) -> Entitlement {
    let kept = headroom(entitlement.burst, cost);
    Entitlement {
        position: entitlement.position.wrapping_sub(kept),
        burst: entitlement.burst - kept,
    }
}

/// Returns the hash of a source. `bits` is an IPv4 address, or the upper half of an IPv6 address.
#[inline(always)]
#[must_use]
pub const fn known_hash(seed: u64, is_v6: bool, bits: u64) -> u64 {
    mix(if is_v6 { !seed } else { seed } ^ bits)
}

/// The position of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownPlace {
    /// The number of its line.
    pub line: u32,
    /// The bits that tell it from other sources there; never zero.
    pub tag: u32,
}

impl KnownPlace {
    /// Returns the position of a source with this [hash](known_hash). `line_mask` is the number of lines
    /// minus one.
    #[inline(always)]
    #[must_use]
    pub const fn of(hash: u64, line_mask: u32) -> Self {
        let tag = (hash >> TAG_SHIFT) as u32;
        Self {
            line: hash as u32 & line_mask,
            tag: if tag == 0 { 1 } else { tag },
        }
    }
}

/// The rate of a known source: a power of two, in tokens per second. Its burst is one second, or 16 packets
/// if that is more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Allowance(u8);

impl Allowance {
    /// No packet is protected.
    pub const SUSPENDED: Self = Self(0);
    /// One token in 16 seconds.
    pub const MIN: Self = Self(1);
    /// The largest rate, which no link reaches.
    pub const MAX: Self = Self(48);
    /// The code of one token a second.
    const ONE: u32 = 5;

    /// Returns the allowance with this [code](Self::code), or the largest one.
    #[inline(always)]
    #[must_use]
    pub const fn from_code(code: u8) -> Self {
        Self(if code < Self::MAX.0 {
            code
        } else {
            Self::MAX.0
        })
    }

    /// Returns 0 if it is suspended, and one more for each doubling.
    #[must_use]
    pub const fn code(self) -> u8 {
        self.0
    }

    /// Returns the smallest allowance with at least this many tokens a second, or the largest one.
    #[cfg(not(target_arch = "bpf"))]
    #[must_use]
    pub const fn at_least(rate: f64) -> Self {
        let sixteenths = rate * 16.0;
        let whole = sixteenths as u64;
        let rounded_up = whole.saturating_add((sixteenths > whole as f64) as u64);
        let doublings = u64::BITS - rounded_up.saturating_sub(1).leading_zeros();
        Self::from_code(Self::MIN.0 + doublings as u8)
    }

    /// Returns twice the rate, at most [`Self::MAX`].
    #[must_use]
    pub const fn doubled(self) -> Self {
        Self::from_code(self.0 + 1)
    }

    /// Returns the tokens per second.
    #[cfg(not(target_arch = "bpf"))]
    #[must_use]
    pub const fn rate(self) -> f64 {
        ((1_u64 << self.0) >> 1) as f64 / 16.0
    }

    /// Returns the time in which it repays this many tokens, rounded down.
    #[inline(always)]
    const fn time_of(self, tokens: u32) -> u64 {
        ((tokens as u64 * SECOND) << Self::ONE) >> (self.0 & 63)
    }

    /// Returns the largest debt. A packet of the limit costs about 2^`packet_bits` tokens.
    #[inline(always)]
    const fn burst(self, packet_bits: u8) -> u64 {
        // Below the rate of one packet in 16 s, the debt would be too large a part of the range of times.
        const LONGEST: u64 = Allowance::MIN.time_of(1 << BURST_PACKETS_BITS);
        let packets = self.time_of(1 << ((BURST_PACKETS_BITS + packet_bits as u32) & 31));
        if packets < SECOND {
            SECOND
        } else if packets < LONGEST {
            packets
        } else {
            LONGEST
        }
    }
}

/// The `packet_bits` of a limit in bits: a packet counts as 2 KiB. For other limits they are 0.
pub const PACKET_BITS_OF_BIT_LIMITS: u8 = 14;

/// The content of a source's word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownEntry(u64);

impl KnownEntry {
    /// Returns a source with a full bucket.
    #[must_use]
    pub const fn full(tag: u32, allowance: Allowance, now_ns: u64) -> Self {
        Self(word(tag, allowance.0 as u64, now_ns >> UNIT_BITS))
    }

    /// Returns a source whose bucket holds this many packets; 0 for an empty one.
    #[must_use]
    pub const fn with_packets(
        tag: u32,
        allowance: Allowance,
        packets: u8,
        packet_bits: u8,
        now_ns: u64,
    ) -> Self {
        let held = allowance.time_of((packets as u32) << packet_bits);
        let debt = allowance.burst(packet_bits).saturating_sub(held);
        let repaid = (now_ns >> UNIT_BITS) + debt;
        Self(word(tag, allowance.0 as u64, repaid))
    }

    /// Returns the tag of its source.
    #[inline(always)]
    #[must_use]
    pub const fn tag(self) -> u32 {
        (self.0 >> TAG_SHIFT) as u32
    }

    /// Returns the rate.
    #[inline(always)]
    #[must_use]
    pub const fn allowance(self) -> Allowance {
        Allowance((self.0 >> TIME_BITS & VALUE_MASK) as u8)
    }

    /// Returns the entry after the charge of a packet; `None` if the packet does not fit into the allowance.
    #[inline(always)]
    #[must_use]
    pub fn after(self, tokens: u32, packet_bits: u8, now_ns: u64) -> Option<Self> {
        let allowance = self.allowance();
        let now = now_ns >> UNIT_BITS;
        let burst = allowance.burst(packet_bits);
        let debt = time_left(self.0, now, burst) + allowance.time_of(tokens).min(burst);
        let fits = allowance != Allowance::SUSPENDED && debt <= burst;
        fits.then(|| Self(word(self.tag(), u64::from(allowance.0), now + debt)))
    }

    /// Returns the time since its bucket became full, which is negative while it has a debt. The result is
    /// right within 2.4 hours.
    #[must_use]
    pub const fn idle_ns(self, now_ns: u64) -> i64 {
        let since = (now_ns >> UNIT_BITS).wrapping_sub(self.0);
        let unused = u64::BITS - TIME_BITS;
        ((since << unused) as i64 >> unused) << UNIT_BITS
    }
}

#[inline(always)]
const fn word(tag: u32, value: u64, time: u64) -> u64 {
    (tag as u64) << TAG_SHIFT | value << TIME_BITS | time & TIME_MASK
}

/// Returns the time until that in a word. One that is more than `longest` ahead has passed, and wrapped.
#[inline(always)]
const fn time_left(word: u64, now: u64, longest: u64) -> u64 {
    let left = word.wrapping_sub(now) & TIME_MASK;
    if left <= longest + MAX_CLOCK_SKEW {
        left
    } else {
        0
    }
}

/// A line in shared memory.
pub struct KnownLineRef<'a, M> {
    line: NonNull<KnownLine>,
    memory: PhantomData<(&'a KnownLine, M)>,
}

impl<M> Clone for KnownLineRef<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M> Copy for KnownLineRef<'_, M> {}

impl<M: Memory> KnownLineRef<'_, M> {
    /// Creates a reference to a line.
    ///
    /// # Safety
    ///
    /// `line` is aligned to a word and stays valid for `'a`, and all accesses to it use `M`.
    #[inline(always)]
    #[must_use]
    pub const unsafe fn new(line: NonNull<KnownLine>) -> Self {
        Self {
            line,
            memory: PhantomData,
        }
    }

    /// Charges a packet to the allowance of a source. Returns true if it has one, and the packet fits. A packet
    /// that is larger than the burst costs the whole burst.
    ///
    /// If another CPU charges the source at the same time, one of both packets is free. That keeps a client
    /// whose packets reach several CPUs protected, and gives it at most one allowance for each CPU.
    #[inline(always)]
    #[must_use]
    pub fn charge(self, tag: u32, tokens: u32, packet_bits: u8, now_ns: u64) -> bool {
        let Some((index, entry)) = self.find(tag) else {
            return false;
        };
        let Some(charged) = entry.after(tokens, packet_bits, now_ns) else {
            return false;
        };
        // SAFETY: `new` promises valid memory.
        unsafe { M::compare_exchange(self.source(index), entry.0, charged.0) };
        true
    }

    /// Counts an unprotected packet for its source, if that is the line's candidate or can become it. Returns
    /// true if the candidate is to be reported.
    #[inline(always)]
    #[must_use]
    pub fn note_candidate(self, tag: u32, now_ns: u64) -> bool {
        let now = now_ns >> UNIT_BITS;
        let place = self.line.as_ptr().cast::<u64>();
        // SAFETY: `new` promises valid memory, and the candidate is the first word.
        let held = unsafe { M::load(place) };
        let packets = (held >> TIME_BITS & VALUE_MASK) + 1;
        let (next, is_due) = if held == 0 || time_left(held, now, CANDIDATE_TIME) == 0 {
            (word(tag, 1, now + CANDIDATE_TIME), false)
        } else if KnownEntry(held).tag() != tag || packets > CANDIDATE_PACKETS {
            return false;
        } else if packets < CANDIDATE_PACKETS {
            (word(tag, packets, held), false)
        } else {
            (word(tag, packets, now + REPORTED_TIME), true)
        };
        // SAFETY: as above.
        unsafe { M::compare_exchange(place, held, next) == held && is_due }
    }

    /// Returns the index and the word of the source with this tag.
    #[inline(always)]
    #[must_use]
    pub fn find(self, tag: u32) -> Option<(usize, KnownEntry)> {
        const HIGHEST_BYTE: u32 = u64::BITS - u8::BITS;
        let byte = tag >> (HIGHEST_BYTE - TAG_SHIFT);
        let has_tag = |word| KnownEntry(word).tag() == tag;
        // SAFETY: `new` promises valid memory.
        let found = unsafe {
            find_word::<M, { KnownLine::SOURCES }>(self.source(0), HIGHEST_BYTE, byte, has_tag)
        };
        found.map(|(index, word)| (index, KnownEntry(word)))
    }

    /// Returns a source by its index; `None` if the word is free.
    #[must_use]
    pub fn entry(self, index: usize) -> Option<KnownEntry> {
        // SAFETY: `new` promises valid memory.
        let word = unsafe { M::load(self.source(index)) };
        (word != 0).then_some(KnownEntry(word))
    }

    /// Replaces a source's word. A packet that has read the former word cannot write it back.
    pub fn set(self, index: usize, entry: KnownEntry) {
        // SAFETY: `new` promises valid memory.
        unsafe { M::store(self.source(index), entry.0) };
    }

    /// Frees a source's word.
    pub fn clear(self, index: usize) {
        self.set(index, KnownEntry(0));
    }

    /// Returns the word of a source. An index beyond the line selects the last one.
    #[inline(always)]
    fn source(self, index: usize) -> *mut u64 {
        let words = self.line.as_ptr().cast::<u64>();
        words.wrapping_add(1 + index.min(KnownLine::SOURCES - 1))
    }
}

/// Charges one report of a candidate to the bucket in `word`. Returns false beyond [`MAX_REPORTS_PER_SECOND`].
///
/// # Safety
///
/// `word` is valid and aligned, and all accesses to it use `M`.
#[inline(always)]
#[must_use]
pub unsafe fn may_report<M: Memory>(word: *mut u64, now_ns: u64) -> bool {
    // SAFETY: the caller promises a valid word.
    let repaid = unsafe { M::load(word) };
    let next = repaid.max(now_ns) + REPORT_INTERVAL_NS;
    // SAFETY: as above.
    next - now_ns <= REPORT_BURST_NS && unsafe { M::compare_exchange(word, repaid, next) } == repaid
}

/// The whole table, as user space sees it.
#[cfg(not(target_arch = "bpf"))]
#[derive(Clone, Copy, Debug)]
pub struct KnownTable<'a> {
    words: &'a [core::sync::atomic::AtomicU64],
}

#[cfg(not(target_arch = "bpf"))]
impl<'a> KnownTable<'a> {
    /// Returns the table in these words.
    ///
    /// # Panics
    ///
    /// Unless they are a power of two of whole lines.
    #[must_use]
    pub const fn new(words: &'a [core::sync::atomic::AtomicU64]) -> Self {
        assert!(words.len().is_power_of_two() && words.len() >= KnownLine::WORDS);
        Self { words }
    }

    /// Returns the number of lines minus one.
    #[must_use]
    pub const fn line_mask(self) -> u32 {
        (self.words.len() / KnownLine::WORDS - 1) as u32
    }

    /// Returns a line. Bits of the number above the [mask](Self::line_mask) are ignored.
    #[must_use]
    pub fn line(self, number: u32) -> KnownLineRef<'a, crate::SharedMemory> {
        let first = (number & self.line_mask()) as usize * KnownLine::WORDS;
        let words = &self.words[first..first + KnownLine::WORDS];
        // SAFETY: these are the atomic words of a whole line, borrowed for `'a`.
        unsafe { KnownLineRef::new(NonNull::from(words).cast()) }
    }
}

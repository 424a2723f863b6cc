//! The buckets of keyed limits: a set-associative table.
//!
//! There are many keys, most of them idle, and an attacker can invent any number. So a bucket is a
//! single word, eight buckets share a cache line, and nothing is ever allocated, linked or aged.
//! GCRA (ITU-T I.371) needs only one time for each key. Once that time has passed, the word
//! contains no information, and can be reused for another key without loss. Therefore a flood of
//! spoofed sources does not evict real keys, as it would in a least-recently-used table.
//!
//! A key may be in either of two lines (balanced allocations: Azar, Broder, Karlin and Upfal, 1999;
//! the second line follows from the first and the tag, as in a cuckoo filter: Fan et al., 2014).
//! The first line is preferred unless it is crowded, so most keys cost one cache miss.
//!
//! One compare-and-swap claims a slot and charges it. CPUs that race for a new key choose the same
//! slot, so the loser finds the key at its next attempt.

use crate::memory::{Memory, find_word};

/// A cache line with the buckets of several keys.
///
/// A slot is one word. From the highest bit down it has: one bit that marks a bucket shared by
/// several keys; [`KeyLine::TAG_BITS`] bits of the key's hash, never all zero; and
/// [`KeyLine::TIME_BITS`] bits of the time at which the whole debt is repaid, in nanoseconds of
/// `CLOCK_BOOTTIME` (the theoretical arrival time of GCRA). A slot whose time has passed contains
/// no information. One whose tag is zero has no owner.
#[repr(C, align(64))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyLine {
    /// The slots.
    pub slots: [u64; Self::SLOTS],
}

impl KeyLine {
    /// Number of slots in a line.
    pub const SLOTS: usize = 8;
    /// Number of bits for the time, which wraps after 78 hours.
    pub const TIME_BITS: u32 = 48;
    /// Number of bits for the tag.
    pub const TAG_BITS: u32 = 15;
    /// Log2 of the largest debt in nanoseconds, 19.5 hours. A time further ahead than that counts
    /// as past.
    pub const MAX_DEBT_BITS: u32 = 46;
    /// The largest debt of a key, in nanoseconds.
    pub const MAX_DEBT_NS: u64 = 1 << Self::MAX_DEBT_BITS;
}

const _: () = {
    assert!(size_of::<KeyLine>() == 64);
    assert!(1 + KeyLine::TAG_BITS + KeyLine::TIME_BITS == u64::BITS);
    assert!(KeyLine::TIME_BITS.is_multiple_of(u8::BITS));
    assert!(KeyLine::MAX_DEBT_BITS < KeyLine::TIME_BITS);
};

/// Number of busy slots from which a line is crowded. A new key then uses its second line, if that
/// has fewer busy slots.
const CROWDED_SLOTS: u32 = 6;

/// Freed slots are marked as idle since 1.07 s. Clocks of two CPUs never differ by more, and a CPU
/// that is behind would take a slot that is idle since now for a busy one.
const MAX_CLOCK_SKEW_NS: u64 = 1 << 30;

const TIME_MASK: u64 = (1 << KeyLine::TIME_BITS) - 1;
const TAG_MASK: u64 = (1 << KeyLine::TAG_BITS) - 1;
/// Mask for the bits of a time difference above [`KeyLine::MAX_DEBT_BITS`]. If any is set, there is
/// no debt.
const IDLE_MASK: u64 = TIME_MASK & !(KeyLine::MAX_DEBT_NS - 1);
const SHARED: u64 = 1 << 63;
const SLOT_MASK: u32 = KeyLine::SLOTS as u32 - 1;
/// One bit for each slot of a line.
const ALL_SLOTS: u32 = (1 << KeyLine::SLOTS) - 1;

/// The table of buckets, shared by all CPUs.
pub trait KeyTable {
    /// Access to shared words.
    type Memory: Memory;

    /// Returns the number of lines minus one. The number is a power of two.
    fn line_mask(&self) -> u32;

    /// Returns a line by its number, if it exists.
    fn line(&self, number: u32) -> Option<*mut KeyLine>;
}

/// The possible positions of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub struct KeySlots {
    first: u32,
    second: u32,
    /// Never zero.
    tag: u32,
    /// The slot in the first line that the key shares if both lines are full.
    home: u32,
}

impl KeySlots {
    /// Returns the positions of a key with this [mixed](mix) hash, in a table with this
    /// [mask](KeyTable::line_mask).
    #[inline(always)]
    pub const fn of(hash: u64, line_mask: u32) -> Self {
        let tag = (hash >> (u64::BITS - KeyLine::TAG_BITS)) as u32;
        let tag = if tag == 0 { 1 } else { tag };
        let first = hash as u32 & line_mask;
        Self {
            first,
            // An odd number, so it is another line, and the step back is the same.
            second: first ^ ((tag.wrapping_mul(0x9e37_79b1) | 1) & line_mask),
            tag,
            home: (hash >> 40) as u32 & SLOT_MASK,
        }
    }
}

/// A charge to the bucket of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub struct KeyCharge {
    /// The possible positions of the key.
    pub slots: KeySlots,
    /// The cost in nanoseconds.
    pub cost_ns: u64,
    /// Maximum debt in nanoseconds.
    pub burst_ns: u64,
}

/// The answer of a key's bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyAnswer {
    /// The decision.
    pub verdict: KeyVerdict,
    /// True if several keys share the bucket.
    pub is_shared: bool,
}

/// The decision of a key's bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyVerdict {
    /// The debt stays within the burst.
    Admits,
    /// Another CPU changed the bucket, which was not charged.
    Contended,
    /// The debt would exceed the burst by this number of nanoseconds.
    Exceeds(u64),
}

/// Returns the seed for hashes of a limit's keys, from the table's seed.
#[must_use]
pub const fn key_seed(table_seed: u64, limit: u64, revision: u64) -> u64 {
    mix(mix(table_seed ^ limit).wrapping_add(revision))
}

/// The finaliser of SplitMix64 (Steele, Lea and Flood, 2014): every input bit changes every output
/// bit with a probability of one half. The seed is secret and the result is never visible, so an
/// attacker cannot target a line.
#[inline(always)]
pub const fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// A cost above any burst.
const UNPAYABLE_NS: u64 = 1 << 62;

/// Returns the cost of tokens for a key in nanoseconds, rounded up. `interval` is the time between
/// two tokens, times 2^`shift`. It is below 2^47, and below 2^44 if a packet can cost more than one
/// token. Tokens are below 2^20 for every real frame. Only frames merged by the host itself can be
/// larger, and they are refused.
#[inline(always)]
pub const fn cost_ns(tokens: u32, interval: u64, shift: u8) -> u64 {
    if tokens >> 20 != 0 {
        return UNPAYABLE_NS;
    }
    let shift = shift as u32 & 63;
    let product = (tokens as u64).wrapping_mul(interval);
    product.wrapping_add((1 << shift) - 1) >> shift
}

/// Checks if a key's bucket admits a charge. If it does and `commit` is set, charges it, which
/// fails if another CPU interferes. Returns `None` if the table lacks one of the lines.
///
/// The clock was read at most `age_ns` ago. The debt at that time is an upper bound of the present
/// one, and a bucket that may be idle by now is charged as if the whole age had passed. So a key
/// never gets more than from an exact bucket. It may be refused although it has repaid up to
/// `age_ns` of its debt since.
#[inline(always)]
pub fn check_key<T: KeyTable>(
    table: &T,
    charge: &KeyCharge,
    now: u64,
    age_ns: u64,
    commit: bool,
) -> Option<KeyAnswer> {
    let target = find(table, charge.slots, now, commit)?;
    Some(check_slot::<T::Memory>(
        &target, charge, now, age_ns, commit,
    ))
}

/// Does the same as [`check_key`] for a key that has a slot in its first line, as most do, and for most new keys
/// unless `commit` is set. Returns `None` for any other key.
#[inline(always)]
pub fn check_usual_key<T: KeyTable>(
    table: &T,
    charge: &KeyCharge,
    now: u64,
    age_ns: u64,
    commit: bool,
) -> Option<KeyAnswer> {
    let first = table.line(charge.slots.first)?;
    let target = match search::<T>(first, charge.slots, now) {
        Some(found) => found,
        None if commit => return None,
        None => idle_home::<T>(first, table.line(charge.slots.second)?, charge.slots, now)?,
    };
    Some(check_slot::<T::Memory>(
        &target, charge, now, age_ns, commit,
    ))
}

#[inline(always)]
fn check_slot<M: Memory>(
    target: &Target,
    charge: &KeyCharge,
    now: u64,
    age_ns: u64,
    commit: bool,
) -> KeyAnswer {
    let from = if target.debt < age_ns {
        age_ns
    } else {
        target.debt
    };
    let debt = from.wrapping_add(charge.cost_ns);
    let verdict = if debt > charge.burst_ns {
        KeyVerdict::Exceeds(debt - charge.burst_ns)
    } else if commit && !target.charge::<M>(now.wrapping_add(debt)) {
        KeyVerdict::Contended
    } else {
        KeyVerdict::Admits
    };
    KeyAnswer {
        verdict,
        is_shared: target.is_shared,
    }
}

/// The slot to charge.
struct Target {
    slot: *mut u64,
    /// Its current value.
    word: u64,
    /// The new tag and mark, already shifted.
    owner: u64,
    /// Its debt in nanoseconds.
    debt: u64,
    /// True if several keys share it.
    is_shared: bool,
    /// True if another CPU assigned it to another key since the search.
    is_taken: bool,
}

impl Target {
    /// Returns the slot as that of the key whose tag it has. If it is idle, the mark for sharing is removed with
    /// the debt.
    #[inline(always)]
    const fn owned(self, now: u64) -> Self {
        let debt = debt(self.word, now);
        let mut owner = self.word & !TIME_MASK;
        if owner & SHARED != 0 {
            core::hint::cold_path();
            if debt == 0 {
                owner ^= SHARED;
            }
        }
        Self {
            owner,
            debt,
            ..self
        }
    }

    /// Sets the time at which the debt is repaid. Returns false if another CPU changed the slot.
    #[inline(always)]
    fn charge<M: Memory>(&self, until: u64) -> bool {
        let charged = self.owner | until & TIME_MASK;
        // SAFETY: `find` returns slots of existing lines.
        !self.is_taken && unsafe { M::compare_exchange(self.slot, self.word, charged) } == self.word
    }
}

/// Returns the key's slot, otherwise a free one, otherwise one to share. A free one is only searched
/// for if `commit` is set.
#[inline(always)]
fn find<T: KeyTable>(table: &T, key_slots: KeySlots, now: u64, commit: bool) -> Option<Target> {
    let first = table.line(key_slots.first)?;
    if let Some(found) = search::<T>(first, key_slots, now) {
        return Some(found);
    }
    // Brings the second line into the cache during the search in the first one.
    let second = table.line(key_slots.second)?;
    slot::<T>(second, 0);
    if !commit && let Some(home) = idle_home::<T>(first, second, key_slots, now) {
        return Some(home);
    }
    let in_first = scan::<T::Memory>(first, key_slots.tag, now);
    if in_first.own != 0 {
        return Some(own::<T>(first, lowest(in_first.own), key_slots, now));
    }
    let in_second = scan::<T::Memory>(second, key_slots.tag, now);
    if in_second.own != 0 {
        return Some(own::<T>(second, lowest(in_second.own), key_slots, now));
    }
    // If the home slot is shared, its debt also applies to the new key, which may have contributed
    // to it.
    let home = slot::<T>(first, key_slots.home);
    let debt_ns = if home.word & SHARED == 0 {
        0
    } else {
        debt(home.word, now)
    };
    let (line, idle) = match choose(in_first.idle, in_second.idle) {
        Choice::First => (first, in_first.idle),
        Choice::Second => (second, in_second.idle),
        Choice::Neither => {
            return Some(Target {
                owner: home.word & !TIME_MASK | SHARED,
                debt: debt(home.word, now),
                is_shared: true,
                ..home
            });
        }
    };
    let free = if commit {
        oldest::<T>(line, idle, now)
    } else {
        home
    };
    Some(Target {
        owner: u64::from(key_slots.tag) << KeyLine::TIME_BITS,
        debt: debt_ns,
        ..free
    })
}

enum Choice {
    First,
    Second,
    Neither,
}

/// Chooses the line for a new key, from the bits of idle slots in both lines.
#[inline(always)]
const fn choose(first: u32, second: u32) -> Choice {
    let (of_first, of_second) = (count(first), count(second));
    if of_first > SLOT_MASK + 1 - CROWDED_SLOTS || (of_first >= of_second && of_first != 0) {
        Choice::First
    } else if of_second != 0 {
        Choice::Second
    } else {
        Choice::Neither
    }
}

/// Returns the key's slot if it is in this line. This is all that most packets need. With a branch for
/// each slot the processor predicts the result, and continues while the line is on its way from memory.
#[inline(always)]
fn search<T: KeyTable>(line: *mut KeyLine, key_slots: KeySlots, now: u64) -> Option<Target> {
    // SAFETY: a line that the table has.
    let (index, word) = unsafe {
        find_word::<T::Memory, { KeyLine::SLOTS }>(
            line.cast(),
            KeyLine::TIME_BITS,
            key_slots.tag,
            |word| tag_of(word) == key_slots.tag,
        )?
    };
    let found = Target {
        slot: line.cast::<u64>().wrapping_add(index),
        word,
        owner: 0,
        debt: 0,
        is_shared: false,
        is_taken: false,
    };
    Some(found.owned(now))
}

/// Returns the home slot of a key that is not in its first line, if that slot is idle and the key is new. Such a key has
/// no debt and shares nothing, whichever slot it will get.
#[inline(always)]
fn idle_home<T: KeyTable>(
    first: *mut KeyLine,
    second: *mut KeyLine,
    key_slots: KeySlots,
    now: u64,
) -> Option<Target> {
    let home = slot::<T>(first, key_slots.home);
    (debt(home.word, now) == 0 && search::<T>(second, key_slots, now).is_none()).then_some(home)
}

#[inline(always)]
const fn tag_of(word: u64) -> u32 {
    (word >> KeyLine::TIME_BITS & TAG_MASK) as u32
}

/// Returns the highest bit if a slot has another tag, otherwise 0.
#[inline(always)]
const fn differs(word: u64, tag: u32) -> u64 {
    const TAG: u64 = TAG_MASK << KeyLine::TIME_BITS;
    // The addition carries unless the tags are equal.
    (((word ^ (tag as u64) << KeyLine::TIME_BITS) & TAG) + TAG) & SHARED
}

/// The result of a search in a line, with one bit for each slot.
struct Scan {
    /// The slot of the key, if any.
    own: u32,
    idle: u32,
}

/// Checks all slots of a line without branches, which could be mispredicted, and whose combinations
/// the verifier would all follow. Instead, additions carry into a bit unless the operand is zero.
#[inline(always)]
fn scan<M: Memory>(line: *mut KeyLine, tag: u32, now: u64) -> Scan {
    // Both bits of each slot are collected in one word, since the compiler would run out of
    // registers.
    let mut bits = 0_u64;
    let mut index = 0;
    while index < KeyLine::SLOTS {
        // SAFETY: a slot of a line that the table has.
        let word = unsafe { M::load((&raw const (*line).slots).cast::<u64>().add(index)) };
        // Subtracts one because a time equal to now is past: 0 becomes the largest lead.
        let ahead = word.wrapping_sub(now).wrapping_sub(1) & IDLE_MASK;
        let idle = (ahead + IDLE_MASK) & (1 << KeyLine::TIME_BITS);
        bits |= (differs(word, tag) | idle) >> (KeyLine::SLOTS - 1 - index);
        index += 1;
    }
    const LAST: u32 = KeyLine::SLOTS as u32 - 1;
    Scan {
        own: !(bits >> (u64::BITS - 1 - LAST)) as u32 & ALL_SLOTS,
        idle: (bits >> (KeyLine::TIME_BITS - LAST)) as u32 & ALL_SLOTS,
    }
}

/// Returns the slot that has been idle for longest. Its key is the least likely to come back, and
/// would then have to search both lines. `idle` has the slots that were idle during the search.
#[inline(always)]
fn oldest<T: KeyTable>(line: *mut KeyLine, idle: u32, now: u64) -> Target {
    const INDEX_BITS: u32 = KeyLine::SLOTS.ilog2();
    // Relative to this time, slots are in order from the longest idle time to the largest debt.
    let earliest = now.wrapping_add(KeyLine::MAX_DEBT_NS + 1);
    let mut oldest = u64::MAX >> 1;
    let mut busy = 0;
    let mut index = 0;
    while index < KeyLine::SLOTS {
        // SAFETY: a slot of a line that the table has.
        let word = unsafe { T::Memory::load((&raw const (*line).slots).cast::<u64>().add(index)) };
        let since = word.wrapping_sub(earliest) & TIME_MASK;
        busy |= ((since + KeyLine::MAX_DEBT_NS) >> KeyLine::TIME_BITS) << index;
        // The minimum: the difference is negative if this slot is older.
        let order = since << INDEX_BITS | index as u64;
        let is_older = order.wrapping_sub(oldest) >> 63;
        oldest ^= (oldest ^ order) & 0_u64.wrapping_sub(is_older);
        index += 1;
    }
    let free = slot::<T>(line, oldest as u32);
    Target {
        // Another CPU may have used an idle slot since the search, even for the same key.
        is_taken: busy as u32 ^ idle != ALL_SLOTS || debt(free.word, now) != 0,
        ..free
    }
}

/// Returns the slot in which a scan has found the key.
#[inline(always)]
fn own<T: KeyTable>(line: *mut KeyLine, index: u32, key_slots: KeySlots, now: u64) -> Target {
    let found = slot::<T>(line, index);
    if tag_of(found.word) == key_slots.tag {
        found.owned(now)
    } else {
        // The debt of another key must not count against this one.
        Target {
            is_taken: true,
            ..found
        }
    }
}

#[inline(always)]
fn slot<T: KeyTable>(line: *mut KeyLine, index: u32) -> Target {
    // SAFETY: a line that the table has, and an index below its number of slots.
    unsafe {
        let slot = (&raw mut (*line).slots)
            .cast::<u64>()
            .add((index & SLOT_MASK) as usize);
        Target {
            slot,
            word: T::Memory::load(slot),
            owner: 0,
            debt: 0,
            is_shared: false,
            is_taken: false,
        }
    }
}

/// Returns the debt of a slot in nanoseconds; 0 if its time has passed.
#[inline(always)]
const fn debt(word: u64, now: u64) -> u64 {
    let ahead = word.wrapping_sub(now) & TIME_MASK;
    if ahead > KeyLine::MAX_DEBT_NS {
        0
    } else {
        ahead
    }
}

/// Returns the index of the lowest set bit of eight. Uses de Bruijn multiplication, since the
/// instruction set has no such operation.
#[inline(always)]
const fn lowest(bits: u32) -> u32 {
    const DE_BRUIJN: u32 = 0x1d;
    const POSITIONS: u32 = 0x3457_2610;
    let one = bits & bits.wrapping_neg();
    POSITIONS >> ((one.wrapping_mul(DE_BRUIJN) >> 5 & 7) * 4) & 7
}

/// Returns the number of set bits of eight.
#[inline(always)]
const fn count(bits: u32) -> u32 {
    let pairs = bits - (bits >> 1 & 0x55);
    let nibbles = (pairs & 0x33) + (pairs >> 2 & 0x33);
    (nibbles + (nibbles >> 4)) & 0x0f
}

/// Frees the idle slots of a line, so that a past time never wraps into the future. Returns the
/// number of busy slots. A table is swept before its first packet, and then at least once in two
/// days.
///
/// # Safety
///
/// `line` is valid, and all accesses to it use `M`.
#[inline(always)]
pub unsafe fn sweep<M: Memory>(line: *mut KeyLine, now: u64) -> u32 {
    let free = now.wrapping_sub(MAX_CLOCK_SKEW_NS) & TIME_MASK;
    let mut busy = 0;
    let mut index = 0;
    while index < KeyLine::SLOTS {
        // SAFETY: the caller promises a valid line.
        unsafe {
            let slot = (&raw mut (*line).slots).cast::<u64>().add(index);
            let word = M::load(slot);
            let is_owned = word >> KeyLine::TIME_BITS & TAG_MASK != 0;
            if is_owned && debt(word, now) != 0 {
                busy += 1;
            } else {
                // A failure means that a packet has just used the slot.
                let _ = M::compare_exchange(slot, word, free);
            }
        }
        index += 1;
    }
    busy
}

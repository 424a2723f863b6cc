//! Access to a limit's state, which CPUs share.

use core::{marker::PhantomData, ptr::NonNull};

use crate::{
    clock::{Entitlement, advance, time_without},
    grant::{Grant, LimitSlot},
    reserve::without_reserve,
};

/// The operations on a word that other CPUs may change.
///
/// Loads happen in program order, relative to each other and to compare-exchanges. A
/// compare-exchange happens after every earlier store.
pub trait Memory {
    /// Reads a word.
    ///
    /// # Safety
    ///
    /// `word` is valid and aligned.
    unsafe fn load(word: *const u64) -> u64;

    /// Reads a byte of a word, in any order with other accesses. The lowest byte has the number 0.
    ///
    /// # Safety
    ///
    /// `word` is valid and aligned.
    #[inline(always)]
    unsafe fn peek_byte(word: *const u64, number: u32) -> u8 {
        // SAFETY: the caller promises a valid word.
        (unsafe { Self::load(word) } >> (number % 8 * u8::BITS)) as u8
    }

    /// Writes a word.
    ///
    /// # Safety
    ///
    /// `word` is valid and aligned.
    unsafe fn store(word: *mut u64, value: u64);

    /// Replaces a word if its value is `current`, and returns the previous value.
    ///
    /// # Safety
    ///
    /// `word` is valid and aligned.
    unsafe fn compare_exchange(word: *mut u64, current: u64, new: u64) -> u64;
}

/// Returns the index and the value of the first among `N` words for which `is_wanted` holds. Such a word has the lowest
/// byte of `tag` at the bit `shift`, a multiple of 8. That byte rules out nearly all others, in two instructions each.
///
/// # Safety
///
/// The words are valid and aligned.
#[inline(always)]
pub(crate) unsafe fn find_word<M: Memory, const N: usize>(
    words: *const u64,
    shift: u32,
    tag: u32,
    is_wanted: impl Fn(u64) -> bool,
) -> Option<(usize, u64)> {
    let byte = tag & u32::from(u8::MAX);
    // SAFETY: a reference is valid. The compiler would otherwise compute the byte again for each word.
    let byte = unsafe { core::ptr::read_volatile(&raw const byte) };
    for index in 0..N {
        // SAFETY: the caller promises valid words.
        unsafe {
            if u32::from(M::peek_byte(words.add(index), shift / u8::BITS)) == byte {
                let word = M::load(words.add(index));
                if is_wanted(word) {
                    return Some((index, word));
                }
            }
        }
    }
    None
}

/// A time before which a bucket stays too empty for a packet. Packets only take tokens, and the grant's rate bounds
/// what the bucket gains. So a flood is refused without a read of the level, which other CPUs write.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub struct Refusal {
    /// See [`LimitRef::version`].
    version: u64,
    until_ns: u64,
}

/// The state of one limit in shared memory.
pub struct LimitRef<'a, M> {
    slot: NonNull<LimitSlot>,
    memory: PhantomData<(&'a LimitSlot, M)>,
}

impl<M> Clone for LimitRef<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M> Copy for LimitRef<'_, M> {}

/// Maximum number of attempts to read a grant. An attempt fails if a grant is installed meanwhile.
const READ_ATTEMPTS: u32 = 3;

impl<M: Memory> LimitRef<'_, M> {
    /// Creates a reference to a limit's state.
    ///
    /// # Safety
    ///
    /// `slot` stays valid for `'a`, and all accesses to it use `M`.
    #[inline(always)]
    #[must_use]
    pub const unsafe fn new(slot: NonNull<LimitSlot>) -> Self {
        Self {
            slot,
            memory: PhantomData,
        }
    }

    /// Returns the active grant; `None` if new ones were installed during every attempt.
    #[inline(always)]
    #[must_use]
    pub fn grant(self) -> Option<Grant> {
        for _ in 0..READ_ATTEMPTS {
            let sequence = self.sequence();
            let grant = self.copy(sequence);
            if self.sequence() == sequence {
                return Some(grant);
            }
        }
        None
    }

    /// Returns the entitlement of the active grant, unless it has expired or changes meanwhile. Reads
    /// only the necessary fields, since most packets need no others.
    #[inline(always)]
    #[must_use]
    pub fn entitlement_at(self, now: u64) -> Option<Entitlement> {
        let sequence = self.sequence();
        let copy = self.copy_ptr(sequence);
        // SAFETY: `new` promises valid memory.
        let (lasts, entitlement) = unsafe {
            let since_begin = now.saturating_sub(M::load(&raw const (*copy).t0_ns));
            let v0 = M::load(&raw const (*copy).v0);
            let lasts = now < M::load(&raw const (*copy).expires_ns);
            let multiplier = M::load(&raw const (*copy).rate_multiplier);
            let entitlement = Entitlement {
                position: v0.wrapping_add(advance(since_begin, multiplier)),
                burst: M::load(&raw const (*copy).burst),
            };
            (lasts, entitlement)
        };
        (lasts && self.sequence() == sequence).then_some(entitlement)
    }

    /// Returns a number that grows with each change of the grant or of the reserve, while a limit owns the slot.
    #[inline(always)]
    #[must_use]
    pub fn version(self) -> u64 {
        self.sequence().wrapping_add(self.max_reserve())
    }

    /// Returns the refusal of a packet that lacked `shortfall` units at `now`, under the active grant. `version` was
    /// read before that grant, so the result never holds if the grant has changed since.
    #[inline(always)]
    #[must_use]
    pub fn refusal(self, version: u64, shortfall: u64, now: u64) -> Refusal {
        let copy = self.copy_ptr(self.sequence());
        // SAFETY: `new` promises valid memory.
        let (multiplier, expires_ns) = unsafe {
            (
                M::load(&raw const (*copy).rate_multiplier),
                M::load(&raw const (*copy).expires_ns),
            )
        };
        let until_ns = now
            .wrapping_add(time_without(shortfall, multiplier))
            .min(expires_ns);
        Refusal { version, until_ns }
    }

    /// Returns true if the bucket certainly refuses a packet that costs at least as much as the refused one.
    #[inline(always)]
    #[must_use]
    pub fn still_refuses(self, refusal: &Refusal, now: u64) -> bool {
        now < refusal.until_ns && self.version() == refusal.version
    }

    /// Returns the part of an entitlement that is left for the bucket: all but the
    /// [reserve](crate::reserve()).
    #[inline(always)]
    #[must_use]
    pub fn shared_part(self, entitlement: Entitlement) -> Entitlement {
        without_reserve(entitlement, self.max_reserve())
    }

    /// Sets the upper bound of the [reserve](crate::reserve()), unless there is one. Returns the bound
    /// that applies.
    #[inline(always)]
    #[must_use]
    pub fn open_reserve(self, units: u64) -> u64 {
        if self.max_reserve() == 0 {
            // SAFETY: `new` promises valid memory.
            unsafe { M::compare_exchange(&raw mut (*self.slot.as_ptr()).max_reserve, 0, units) };
        }
        self.max_reserve()
    }

    #[inline(always)]
    fn max_reserve(self) -> u64 {
        // SAFETY: `new` promises valid memory.
        unsafe { M::load(&raw const (*self.slot.as_ptr()).max_reserve) }
    }

    /// Returns the bucket's position.
    #[inline(always)]
    #[must_use]
    pub fn level(self) -> u64 {
        // SAFETY: `new` promises valid memory.
        unsafe { M::load(&raw const (*self.slot.as_ptr()).level) }
    }

    /// Moves the bucket from `current` to `new`. Returns the previous position, which is `current`
    /// on success.
    #[inline(always)]
    #[must_use]
    pub fn exchange_level(self, current: u64, new: u64) -> u64 {
        // SAFETY: `new` promises valid memory.
        unsafe { M::compare_exchange(&raw mut (*self.slot.as_ptr()).level, current, new) }
    }

    /// Returns the limit and revision that own the slot.
    #[inline(always)]
    #[must_use]
    pub(crate) fn identity(self) -> (u64, u64) {
        let slot = self.slot.as_ptr();
        // SAFETY: `new` promises valid memory.
        unsafe {
            (
                M::load(&raw const (*slot).limit),
                M::load(&raw const (*slot).revision),
            )
        }
    }

    /// Assigns the slot to a limit. No packet may reach the slot yet.
    #[inline(always)]
    pub(crate) fn claim(self, limit: u64, revision: u64) {
        let slot = self.slot.as_ptr();
        // SAFETY: `new` promises valid memory.
        unsafe {
            M::store(&raw mut (*slot).limit, limit);
            M::store(&raw mut (*slot).revision, revision);
            M::store(&raw mut (*slot).max_reserve, 0);
        }
    }

    /// Activates a grant. Only one installer may run at a time, while any number of readers may
    /// run.
    #[inline(always)]
    pub(crate) fn publish(self, grant: &Grant) {
        let sequence = self.sequence();
        let next = sequence.wrapping_add(1);
        let copy = self.copy_ptr(next);
        // SAFETY: `new` promises valid memory.
        unsafe {
            M::store(&raw mut (*copy).t0_ns, grant.t0_ns);
            M::store(&raw mut (*copy).v0, grant.v0);
            M::store(&raw mut (*copy).expires_ns, grant.expires_ns);
            M::store(&raw mut (*copy).rate_multiplier, grant.rate_multiplier);
            M::store(&raw mut (*copy).burst, grant.burst);
            M::store(&raw mut (*copy).floor_multiplier, grant.floor_multiplier);
            M::store(&raw mut (*copy).floor_burst, grant.floor_burst);
            M::store(&raw mut (*copy).carried_burst, grant.carried_burst);
            let word = &raw mut (*self.slot.as_ptr()).sequence;
            let _ = M::compare_exchange(word, sequence, next);
        }
    }

    /// Returns the number of grants so far. It changes as soon as another grant is active.
    #[inline(always)]
    #[must_use]
    pub fn sequence(self) -> u64 {
        // SAFETY: `new` promises valid memory.
        unsafe { M::load(&raw const (*self.slot.as_ptr()).sequence) }
    }

    #[inline(always)]
    fn copy(self, sequence: u64) -> Grant {
        let copy = self.copy_ptr(sequence);
        // SAFETY: `new` promises valid memory.
        unsafe {
            Grant {
                t0_ns: M::load(&raw const (*copy).t0_ns),
                v0: M::load(&raw const (*copy).v0),
                expires_ns: M::load(&raw const (*copy).expires_ns),
                rate_multiplier: M::load(&raw const (*copy).rate_multiplier),
                burst: M::load(&raw const (*copy).burst),
                floor_multiplier: M::load(&raw const (*copy).floor_multiplier),
                floor_burst: M::load(&raw const (*copy).floor_burst),
                carried_burst: M::load(&raw const (*copy).carried_burst),
            }
        }
    }

    #[inline(always)]
    fn copy_ptr(self, sequence: u64) -> *mut Grant {
        // SAFETY: `new` promises valid memory, and the index is 0 or 1.
        unsafe {
            let first = (&raw mut (*self.slot.as_ptr()).grants).cast::<Grant>();
            first.add((sequence & 1) as usize)
        }
    }
}

/// The [`Memory`] for the host: atomics, for tests and simulators.
#[cfg(not(target_arch = "bpf"))]
#[derive(Clone, Copy, Debug)]
pub struct SharedMemory;

#[cfg(not(target_arch = "bpf"))]
impl Memory for SharedMemory {
    #[inline]
    unsafe fn load(word: *const u64) -> u64 {
        use core::sync::atomic::{AtomicU64, Ordering};
        // SAFETY: the caller promises a valid, aligned word.
        unsafe { AtomicU64::from_ptr(word.cast_mut()) }.load(Ordering::SeqCst)
    }

    unsafe fn store(word: *mut u64, value: u64) {
        use core::sync::atomic::{AtomicU64, Ordering};
        // SAFETY: the caller promises a valid, aligned word.
        unsafe { AtomicU64::from_ptr(word) }.store(value, Ordering::SeqCst);
    }

    unsafe fn compare_exchange(word: *mut u64, current: u64, new: u64) -> u64 {
        use core::sync::atomic::{AtomicU64, Ordering};
        // SAFETY: the caller promises a valid, aligned word.
        match unsafe { AtomicU64::from_ptr(word) }.compare_exchange(
            current,
            new,
            Ordering::SeqCst,
            Ordering::SeqCst,
        ) {
            Ok(was) | Err(was) => was,
        }
    }
}

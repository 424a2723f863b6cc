//! The check of a key's bucket. The search beyond the first line is a separate function in the kernel, so that other
//! keys keep their values in registers, and the verifier follows it once.

use core::hint::cold_path;

use weir_bucket::{
    KeyAnswer, KeyCharge, KeySlots, KeyTable, KeyVerdict, check_key, check_key_in_first_line,
};

use crate::{clock::MAX_AGE_NS, environment::Environment};

/// A charge to the bucket of a key.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub struct KeyRequest {
    /// The hash of the key.
    pub hash: u64,
    /// See [`KeyCharge::cost_ns`].
    pub cost_ns: u64,
    /// See [`KeyCharge::burst_ns`].
    pub burst_ns: u64,
}

// A function in the kernel has five words as arguments, and one as result. These are the bits of the options.
const COMMITS: u32 = 1;
const IS_AGED: u32 = 2;
// The result is one of these values or an excess, shifted left by a bit that marks a shared bucket.
const ADMITS: u64 = 0;
const CONTENDED: u64 = MISSING - 1;
const MISSING: u64 = u64::MAX >> 1;

impl KeyRequest {
    /// Checks the bucket at the present time, and charges it if `commit` is set. Returns `None` if a line is missing.
    #[inline(always)]
    pub(crate) fn check<E: Environment>(
        self,
        environment: &E,
        now: u64,
        commit: bool,
    ) -> Option<KeyAnswer> {
        self.check_with(environment, now, u32::from(commit))
    }

    /// Does the same by a [recent reading](crate::recent_clock).
    #[inline(always)]
    pub(crate) fn check_since<E: Environment>(
        self,
        environment: &E,
        reading: u64,
        commit: bool,
    ) -> Option<KeyAnswer> {
        self.check_with(environment, reading, IS_AGED | u32::from(commit))
    }

    #[inline(always)]
    fn check_with<E: Environment>(
        self,
        environment: &E,
        now: u64,
        options: u32,
    ) -> Option<KeyAnswer> {
        let keys = environment.keys();
        let answer = check_key_in_first_line(
            keys,
            &self.charge(keys),
            now,
            age_ns(options),
            options & COMMITS != 0,
        );
        if answer.is_some() {
            return answer;
        }
        cold_path();
        self.search(environment, now, options)
    }

    /// Charges the bucket after another CPU has interfered. It has less code than [`Self::check`].
    #[inline(always)]
    pub(crate) fn retry<E: Environment>(self, environment: &E, now: u64) -> Option<KeyAnswer> {
        self.search(environment, now, COMMITS)
    }

    #[inline(always)]
    fn search<E: Environment>(self, environment: &E, now: u64, options: u32) -> Option<KeyAnswer> {
        let word = environment.check_both_lines(self, now, options);
        let verdict = match word >> 1 {
            ADMITS => KeyVerdict::Admits,
            CONTENDED => KeyVerdict::Contended,
            MISSING => return None,
            excess_ns => KeyVerdict::Exceeds(excess_ns),
        };
        Some(KeyAnswer {
            verdict,
            is_shared: word & 1 != 0,
        })
    }

    /// Checks a key that is new, or in its second line. The options and the result are opaque.
    #[inline(always)]
    pub fn check_both_lines(self, keys: &impl KeyTable, now: u64, options: u32) -> u64 {
        let Some(answer) = check_key(
            keys,
            &self.charge(keys),
            now,
            age_ns(options),
            options & COMMITS != 0,
        ) else {
            return MISSING << 1;
        };
        let verdict = match answer.verdict {
            KeyVerdict::Admits => ADMITS,
            KeyVerdict::Contended => CONTENDED,
            KeyVerdict::Exceeds(excess_ns) => excess_ns.min(CONTENDED - 1),
        };
        verdict << 1 | u64::from(answer.is_shared)
    }

    #[inline(always)]
    fn charge(self, keys: &impl KeyTable) -> KeyCharge {
        KeyCharge {
            slots: KeySlots::of(self.hash, keys.line_mask()),
            cost_ns: self.cost_ns,
            burst_ns: self.burst_ns,
        }
    }
}

#[inline(always)]
const fn age_ns(options: u32) -> u64 {
    (options / IS_AGED % 2) as u64 * MAX_AGE_NS
}

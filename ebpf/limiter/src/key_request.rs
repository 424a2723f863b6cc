//! A charge to a key's bucket, in a form that a separate function in the kernel can take and answer.

use weir_bucket::{KeyCharge, KeySlots, KeyTable, KeyVerdict, check_key};

use crate::clock::MAX_AGE_NS;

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
pub(crate) const COMMITS: u32 = 1;
pub(crate) const IS_AGED: u32 = 2;
// The result is one of these values or an excess, shifted left by a bit that marks a shared bucket.
pub(crate) const ADMITS: u64 = 0;
pub(crate) const CONTENDED: u64 = MISSING - 1;
pub(crate) const MISSING: u64 = u64::MAX >> 1;

impl KeyRequest {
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
    pub(crate) fn charge(self, keys: &impl KeyTable) -> KeyCharge {
        KeyCharge {
            slots: KeySlots::of(self.hash, keys.line_mask()),
            cost_ns: self.cost_ns,
            burst_ns: self.burst_ns,
        }
    }
}

#[inline(always)]
pub(crate) const fn age_ns(options: u32) -> u64 {
    (options / IS_AGED % 2) as u64 * MAX_AGE_NS
}

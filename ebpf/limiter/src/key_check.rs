//! The check of a key's bucket. The search beyond the first line is a separate function in the kernel, so that other
//! keys keep their values in registers, and the verifier follows it once.

use core::hint::cold_path;

use weir_bucket::{KeyAnswer, KeyVerdict, check_usual_key};

use crate::{
    environment::Environment,
    key_request::{ADMITS, COMMITS, CONTENDED, IS_AGED, KeyRequest, MISSING, age_ns},
};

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
        let answer = check_usual_key(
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
}

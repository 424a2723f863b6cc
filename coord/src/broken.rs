//! Deliberately broken rules, which prove that the checks of whole fleets can fail.
//!
//! Only a build with the feature `broken-rules` can break one: there, the environment variable
//! `WEIR_BROKEN_RULE` names the rule that this daemon breaks. Every other build keeps all rules and
//! ignores the variable.

use weir_coord_core::rules::Rules;

/// Name of the rule that leases end. The kernel keeps that rule, not the core.
#[cfg(feature = "broken-rules")]
const ENDLESS_LEASE: &str = "EndlessLease";
/// Name of the rule that the beat of a lock is a transaction.
#[cfg(feature = "broken-rules")]
const BEAT_BY_READS: &str = "BeatByReads";

/// Returns the rules that this daemon keeps.
///
/// # Panics
///
/// In a build with the feature `broken-rules`, if the environment names an unknown rule.
#[cfg(not(feature = "broken-rules"))]
#[must_use]
pub const fn rules() -> Rules {
    Rules::ALL
}

/// Returns true if the kernel receives ends of leases that lie far in the future.
#[cfg(not(feature = "broken-rules"))]
#[must_use]
pub const fn leases_are_endless() -> bool {
    false
}

/// Returns true if the holder of a lock only reads its znode.
#[cfg(not(feature = "broken-rules"))]
#[must_use]
pub const fn locks_beat_by_reads() -> bool {
    false
}

#[cfg(feature = "broken-rules")]
pub use switch::{leases_are_endless, locks_beat_by_reads, rules};

#[cfg(feature = "broken-rules")]
mod switch {
    use std::sync::OnceLock;

    use weir_coord_core::rules::Mutation;

    use super::{BEAT_BY_READS, ENDLESS_LEASE, Rules};

    fn named() -> &'static str {
        static NAME: OnceLock<String> = OnceLock::new();
        NAME.get_or_init(|| std::env::var("WEIR_BROKEN_RULE").unwrap_or_default())
    }

    /// Returns the rules that this daemon keeps.
    ///
    /// # Panics
    ///
    /// If the environment names an unknown rule.
    #[must_use]
    pub fn rules() -> Rules {
        let name = named();
        if matches!(name, "" | ENDLESS_LEASE | BEAT_BY_READS) {
            return Rules::ALL;
        }
        let is_named = |mutation: &Mutation| format!("{mutation:?}") == name;
        let found = Mutation::ALL.into_iter().find(is_named);
        Rules::without(
            found.unwrap_or_else(|| panic!("WEIR_BROKEN_RULE names an unknown rule: {name}")),
        )
    }

    /// Returns true if the kernel receives ends of leases that lie far in the future.
    #[must_use]
    pub fn leases_are_endless() -> bool {
        named() == ENDLESS_LEASE
    }

    /// Returns true if the holder of a lock only reads its znode.
    #[must_use]
    pub fn locks_beat_by_reads() -> bool {
        named() == BEAT_BY_READS
    }
}

//! An edition: one numbered state of a document or table at the source of a world.
//!
//! Numbers alone would not do, since a source that comes back from an older copy gives them out again. But a running
//! process never sees them go back. So a number is unique together with the process that has given it out.

use serde::{Deserialize, Serialize};

/// The edition that a source has numbered last, or that another region has copied last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edition {
    /// The time of the last `weir restore` at the source, in milliseconds since 1970, or 0.
    pub restored_at_ms: u64,
    /// The processes that have numbered editions, each with its last number, in the order of these numbers.
    pub writers: Vec<(u64, u64)>,
    /// The content, as this fleet has stored it.
    pub mark: Mark,
    /// True while the source has a content that does not follow from this one.
    pub is_lost: bool,
}

/// The facts that identify the content of a document or table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The hash of the content, which is the same in all regions.
    pub digest: u64,
    /// The version of a document in this fleet, or the number of writes to a table.
    pub revision: u64,
    /// True if a document waits for its confirmation.
    pub is_on_trial: bool,
    /// The time at which ZooKeeper created a table, in milliseconds since 1970.
    pub created_at_ms: i64,
    /// The time from which a table has no rows that last, in milliseconds since 1970.
    pub ends_at_ms: u64,
}

impl Edition {
    /// Maximum number of writers. The oldest is forgotten, and all editions up to its own then count as ancestors.
    pub const MAX_WRITERS: usize = 32;

    /// Returns the number, which begins with 1.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.writers.last().map_or(0, |(_, number)| *number)
    }

    /// Takes the next number, which `process` gives out.
    pub fn advance(&mut self, process: u64) {
        let number = self.number().saturating_add(1);
        self.writers.retain(|(writer, _)| *writer != process);
        self.writers.push((process, number));
        self.writers
            .drain(..self.writers.len().saturating_sub(Self::MAX_WRITERS));
    }

    /// Returns true if this edition is `earlier`, was made from it, or replaces it by an operator's restore.
    #[must_use]
    pub fn succeeds(&self, earlier: &Self) -> bool {
        if self.restored_at_ms != earlier.restored_at_ms {
            return self.restored_at_ms > earlier.restored_at_ms;
        }
        let Some(&(process, number)) = earlier.writers.last() else {
            return true;
        };
        match self.writers.iter().find(|(writer, _)| *writer == process) {
            Some((_, last)) => number <= *last,
            None => self.writers.len() == Self::MAX_WRITERS && number < self.writers[0].1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn by(processes: impl IntoIterator<Item = u64>) -> Edition {
        let mut edition = Edition::default();
        processes
            .into_iter()
            .for_each(|process| edition.advance(process));
        edition
    }

    #[test]
    fn only_descendants_and_restores_succeed_an_edition() {
        let copied = by([1, 2, 2]);
        let restored = Edition {
            restored_at_ms: 5,
            ..by([3])
        };
        assert!(!copied.succeeds(&restored));
        for (case, offered, expected) in [
            ("the same", by([1, 2, 2]), true),
            ("later ones by several nodes", by([1, 2, 2, 1, 3]), true),
            (
                "after many restarts",
                by([1, 2].into_iter().chain(2..99)),
                true,
            ),
            ("a restore", restored, true),
            ("an older copy", by([1, 2]), false),
            ("changes of an older copy", by([1, 2, 3, 3, 3]), false),
            ("changes of an empty store", by([3; 99]), false),
        ] {
            assert_eq!(offered.succeeds(&copied), expected, "{case}");
            assert!(offered.writers.len() <= Edition::MAX_WRITERS);
        }
    }
}

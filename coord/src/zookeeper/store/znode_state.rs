//! The order of the states of a znode, also if ZooKeeper has lost data in between.

use serde::{Deserialize, Serialize};
use zookeeper_client::Stat;

use crate::zookeeper::table::History;

/// One state of a znode and of the list of its children. The default is that of a copy which an older version of
/// Weir has saved.
///
/// ZooKeeper's counters go back when it loses data, and its clock may go back when its leader changes. So a state
/// is older than another only if neither shows that it is newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZnodeState {
    /// The time of the last change by ZooKeeper's clock, in milliseconds since 1970; 0 if it is unknown.
    pub(super) changed_at_ms: i64,
    /// The time of the znode's creation, which identifies it.
    created_at_ms: i64,
    /// The number of changes of the znode's data and children.
    changes: i64,
    /// The number of children that were created or deleted.
    #[serde(default)]
    child_changes: i64,
    /// True if the last write stored an earlier state again. `changed_at_ms` is then the time of that state.
    is_recovered: bool,
    /// True if the children include the table of API keys.
    #[serde(default)]
    pub(super) has_table: bool,
}

impl ZnodeState {
    /// The state of a missing znode, which is before all others.
    pub(in crate::zookeeper) const MISSING: Self = Self {
        changed_at_ms: -1,
        created_at_ms: 0,
        changes: 0,
        child_changes: 0,
        is_recovered: false,
        has_table: false,
    };

    pub(super) fn new(stat: &Stat, changed_at_ms: i64, is_recovered: bool) -> Self {
        Self {
            changed_at_ms,
            created_at_ms: stat.ctime,
            changes: i64::from(stat.version) + i64::from(stat.cversion),
            child_changes: stat.cversion.into(),
            is_recovered,
            has_table: false,
        }
    }

    /// Returns the time of the last change.
    pub(in crate::zookeeper) const fn changed_at_ms(self) -> i64 {
        self.changed_at_ms
    }

    /// Returns the time of the znode's creation, and the number of its changes.
    #[must_use]
    pub const fn age(self) -> (i64, u64) {
        (self.created_at_ms, self.changes.unsigned_abs())
    }

    /// Returns the number of children that were created or deleted since an earlier state, if that is known.
    pub(super) fn child_changes_since(self, earlier: Self) -> Option<usize> {
        let is_same_history =
            self == earlier || self.created_at_ms == earlier.created_at_ms && !self.is_recovered;
        usize::try_from(self.child_changes - earlier.child_changes)
            .ok()
            .filter(|_| is_same_history)
    }

    /// Returns true if this state lacks changes of `known`, also if its `history` has later ones.
    pub(super) fn lacks(self, history: &History, known: Self) -> bool {
        self.is_behind(known) || history.skips(known.changed_at_ms)
    }

    /// Returns true if this state, which was read after `known`, is older than it.
    pub(super) fn is_behind(self, known: Self) -> bool {
        if self.is_recovered {
            // A node of release 0.8.0 may store the state of the same time without the table.
            return (self.changed_at_ms, self.has_table) < (known.changed_at_ms, known.has_table);
        }
        let is_successor = self != Self::MISSING
            && self.created_at_ms == known.created_at_ms
            && self.changes >= known.changes;
        !is_successor && (self.changed_at_ms, self.changes) < (known.changed_at_ms, known.changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn revision(created_at_ms: i64, changed_at_ms: i64, changes: i64) -> ZnodeState {
        ZnodeState {
            changed_at_ms,
            created_at_ms,
            changes,
            child_changes: 0,
            is_recovered: false,
            has_table: false,
        }
    }

    #[test]
    fn only_a_state_that_lacks_changes_is_behind() {
        let known = revision(10, 50, 8);
        let recovered = |changed_at_ms, changes| ZnodeState {
            is_recovered: true,
            ..revision(10, changed_at_ms, changes)
        };
        for (case, found, expected) in [
            ("the same state", known, false),
            ("a later change", revision(10, 60, 9), false),
            (
                "a change after the clock went back",
                revision(10, 45, 9),
                false,
            ),
            ("a change by an older node", revision(10, 50, 9), false),
            ("an empty ZooKeeper", ZnodeState::MISSING, true),
            ("an older copy", revision(10, 40, 6), true),
            (
                "a copy without an older node's change",
                revision(10, 50, 7),
                true,
            ),
            ("a copy of an earlier znode", revision(2, 5, 99), true),
            ("a fleet that began anew", revision(70, 70, 1), false),
            ("the state of a lagging node", recovered(40, 99), true),
            ("this state, stored again", recovered(50, 1), false),
        ] {
            assert_eq!(found.is_behind(known), expected, "{case}");
        }
        assert!(recovered(50, 1).is_behind(ZnodeState {
            has_table: true,
            ..known
        }));
        assert!(ZnodeState::MISSING.is_behind(ZnodeState::default()));
        assert!(!ZnodeState::MISSING.is_behind(ZnodeState::MISSING));
        assert!(!known.is_behind(ZnodeState::default()));
    }
}

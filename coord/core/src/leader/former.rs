//! The limits of earlier policies, which leave the roster, the ledger and the registers once no host can spend them.
//!
//! A few stay, so that a rollback finds their floors reserved.

use alloc::vec::Vec;

use super::state::Leader;
use crate::record::MemberRecord;

/// The number of former limits that may stay.
const MAX_FORMER_LIMITS: usize = 64;

impl Leader {
    /// Notes whether a new policy or an earlier leader has left too many former limits.
    pub(super) fn count_former_limits(&mut self) {
        self.policies.has_many_former = self.ledger.former_limits().count() > MAX_FORMER_LIMITS;
    }

    /// Takes the next step to remove them. By rule 11, *cut*, no member returns to a policy that has them.
    pub(super) fn remove_former_limits(&mut self) {
        let is_due = self.policies.has_many_former
            && self.has_recorded_policy()
            && self.is_policy_acknowledged()
            && self.roster.admissions.is_empty()
            && self.roster.removals.is_empty();
        if !is_due {
            return;
        }
        let former: Vec<_> = self.ledger.former_limits().collect();
        let without_former = |record: &MemberRecord| {
            let mut next = record.clone();
            next.floors
                .retain(|floor| former.binary_search(&floor.limit).is_err());
            (next != *record).then_some(next)
        };
        let members = self.roster.members.values();
        let records: Vec<_> = members
            .filter_map(|member| without_former(&member.record))
            .collect();
        // Rule 10, *members*: the roster releases a floor before the ledger does.
        if !records.is_empty() {
            return records
                .into_iter()
                .for_each(|record| self.write_record(record));
        }
        former
            .into_iter()
            .for_each(|limit| self.ledger.forget_limit(limit));
        // Only a whole register removes entries from a voter's.
        self.voters.drop_bases(self.proposals.latest);
        self.policies.has_many_former = false;
    }
}

//! The end of the host's membership lease. Each rule of a limit that needs a membership contains it.

use weir_abi::{Rule, maps};
use weir_model::Nanos;

use crate::{
    dataplane::Dataplane,
    error::{DataplaneError, map_error},
    typed::Raw,
};

impl Dataplane {
    /// Returns the time from which limits that need a membership admit nothing.
    #[must_use]
    pub const fn membership_end(&self) -> Nanos {
        self.membership_end
    }

    /// Changes that time, in the active and the prepared policy and in all later ones.
    ///
    /// # Errors
    ///
    /// If a map cannot be written. [`Self::membership_end`] then returns the later of both times.
    pub fn set_membership_end(&mut self, end: Nanos) -> Result<(), DataplaneError> {
        self.membership_end = self.membership_end.max(end);
        let side = maps::side(self.generation);
        let active = self.slots.active();
        let active = active.map(|(_, bucket)| maps::sided(bucket.slot, side));
        let prepared = self.used[1 - side as usize].iter().flatten();
        let error = map_error(maps::RULES);
        for index in active.chain(prepared.map(|slot| maps::sided(*slot, 1 - side))) {
            let rule = self.maps.rules.get(&index, 0).map_err(&error)?.0;
            if rule.membership_end_ns != 0 {
                // All other bytes stay the same, so concurrent readers are not affected.
                let rule = with_membership_end(rule, end);
                self.maps.rules.set(index, &Raw(rule), 0).map_err(&error)?;
            }
        }
        self.membership_end = end;
        Ok(())
    }

    /// Adopts the end in the active policy, if a rule has one.
    pub(crate) fn read_membership_end(&mut self) -> Result<(), DataplaneError> {
        let mut latest = 0;
        for (_, bucket) in self.slots.active() {
            latest = latest.max(self.active_rule(bucket)?.membership_end_ns);
        }
        if latest != 0 {
            self.membership_end = Nanos(latest);
        }
        Ok(())
    }
}

/// Returns a rule with this end, if it needs a membership.
pub(crate) fn with_membership_end(rule: Rule, end: Nanos) -> Rule {
    Rule {
        membership_end_ns: match rule.membership_end_ns {
            0 => 0,
            _ => end.0.max(1),
        },
        ..rule
    }
}

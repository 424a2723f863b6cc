//! Sets and lifts bans.

use std::collections::BTreeMap;

use weir_model::{Nanos, prefix::Prefix};

use crate::{ban_queue::BanEnds, dataplane::Dataplane, error::DataplaneError};

impl Dataplane {
    /// Sets the end of a prefix's ban; [`Nanos::ZERO`] lifts it. The prefix is a result of
    /// [`banned_prefix`](weir_model::ban::banned_prefix). [`Self::write_bans`] passes it to the kernel.
    pub fn set_ban(&mut self, prefix: Prefix, end: Nanos) {
        self.bans.change(prefix, |ends| ends.ban = end);
    }

    /// As [`Self::set_ban`], for the drops of `drop_for`, whose prefix is one client. The ends of a prefix are
    /// independent.
    pub fn set_offence(&mut self, prefix: Prefix, end: Nanos) {
        self.bans.change(prefix, |ends| ends.offence = end);
    }

    /// As [`Self::set_ban`], for a ban by `ban_for`. Its packets are sampled, with the limits that they match.
    pub fn set_excess(&mut self, prefix: Prefix, end: Nanos) {
        self.bans.change(prefix, |ends| ends.excess = end);
    }

    /// Returns the ends that were set, also by an earlier daemon. Some of them may have passed.
    #[must_use]
    pub const fn bans(&self) -> &BTreeMap<Prefix, BanEnds> {
        self.bans.ends()
    }

    /// Writes the oldest changes of bans to the kernel, and removes ended ones. Returns the number of changes
    /// that still wait.
    ///
    /// # Errors
    ///
    /// If a map cannot be written, for example because it is full. That change is repeated after the others.
    pub fn write_bans(&mut self, now: Nanos) -> Result<usize, DataplaneError> {
        self.bans.write(&mut self.maps, now)
    }
}

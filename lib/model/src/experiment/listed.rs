//! The users whom arms list in `users`, and whom no hash assigns.

use alloc::{collections::BTreeMap, vec::Vec};
use core::net::IpAddr;

use super::{
    definition::{Experiment, Unit},
    record::Record,
};

/// The list that names a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// The list of the arm at this position.
    Arm(usize),
    /// A list in another experiment of the layer. The user takes no part in this one.
    Neighbour,
}

/// The listed users of one experiment and of its layer, by their [identities](user_identity).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedUsers(BTreeMap<Vec<u8>, Listing>);

impl ListedUsers {
    /// Collects the users of an experiment, and those of the live `records` in its layer.
    #[must_use]
    pub fn new(experiment: &Experiment, records: &[Record]) -> Self {
        let neighbours = records
            .iter()
            .filter(|one| one.phase.is_live() && one.experiment.shares_layer_with(experiment));
        let theirs = neighbours
            .flat_map(|one| &one.experiment.arms)
            .map(|arm| (arm, Listing::Neighbour));
        let own = experiment.arms.iter().zip((0..).map(Listing::Arm));
        let mut listed = BTreeMap::new();
        // Its own lists come last, since it may be among the records.
        for (arm, listing) in theirs.chain(own) {
            let users = arm
                .users
                .iter()
                .filter_map(|user| user_identity(experiment, user));
            listed.extend(users.map(|user| (user, listing)));
        }
        Self(listed)
    }

    /// Looks up a user by an identity. That of a text is its [canonical form](Experiment::canonical_user).
    #[inline]
    #[must_use]
    pub fn find(&self, identity: &[u8]) -> Option<Listing> {
        self.0.get(identity).copied()
    }

    /// Looks up a source.
    #[inline]
    #[must_use]
    pub fn find_address(&self, address: IpAddr) -> Option<Listing> {
        if self.0.is_empty() {
            return None;
        }
        self.find(&source_identity(address))
    }
}

/// Returns the bytes that all spellings of a user share; `None` if the units are sources, and it is not an address.
#[must_use]
pub fn user_identity(experiment: &Experiment, user: &str) -> Option<Vec<u8>> {
    Some(match experiment.unit {
        Unit::Source => source_identity(user.trim().parse().ok()?).into(),
        _ => experiment.canonical_user(user.as_bytes()).into_owned(),
    })
}

/// Returns an IPv4 address, or the /64 of an IPv6 address.
const fn source_identity(address: IpAddr) -> [u8; 16] {
    match address.to_canonical() {
        IpAddr::V4(v4) => v4.to_ipv6_mapped().octets(),
        IpAddr::V6(v6) => (v6.to_bits() >> 64 << 64).to_be_bytes(),
    }
}

//! The sums of temporary allowances, by the groups that share a bound.

use alloc::collections::BTreeMap;

use crate::{
    arena::Id,
    source::{Address, Source},
};

/// Maximum number of rooms in use, which are nearly all networks. Beyond it, reports are ignored.
const MAX_ROOMS: usize = 1 << 16;

/// A group of temporary allowances with a common bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Room {
    All,
    Newcomers,
    Network(Address),
}

impl Room {
    pub(crate) fn all_of(source: &Source) -> impl Iterator<Item = Self> {
        let newcomers = (!source.is_established).then_some(Self::Newcomers);
        let network = Self::Network(source.address.network());
        newcomers.into_iter().chain([Self::All, network])
    }
}

/// The sum of the temporary allowances in each room of each limit, in sixteenths of a token per second.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Rooms(BTreeMap<(Id, Room), u128>);

impl Rooms {
    pub(crate) fn take(&mut self, source: &Source, rate: f64) {
        for room in Room::all_of(source) {
            *self.0.entry((source.limit, room)).or_default() += (rate * 16.0) as u128;
        }
    }

    pub(crate) fn release(&mut self, source: &Source, rate: f64) {
        for room in Room::all_of(source) {
            let taken = self.0.entry((source.limit, room)).or_default();
            *taken -= (rate * 16.0) as u128;
            if *taken == 0 {
                self.0.remove(&(source.limit, room));
            }
        }
    }

    /// Returns true if no further temporary allowance can be counted.
    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= MAX_ROOMS
    }

    pub(crate) fn taken(&self, limit: Id, room: Room) -> f64 {
        self.0.get(&(limit, room)).copied().unwrap_or(0) as f64 / 16.0
    }
}

//! Values with stable numbers, in memory that never moves.

use alloc::vec::Vec;
use core::{
    num::NonZeroU32,
    ops::{Index, IndexMut},
};

/// The number of a value in an [`Arena`]. It is used again after the value is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(NonZeroU32);

impl Id {
    /// Returns the number of the value at this position.
    pub(crate) fn at(position: usize) -> Self {
        Self(NonZeroU32::MIN.saturating_add(position as u32))
    }

    /// Returns the number with these [bits](Self::bits); `None` for 0.
    pub(crate) fn from_bits(bits: u32) -> Option<Self> {
        NonZeroU32::new(bits).map(Self)
    }

    /// Returns the number as bits, which are never 0.
    pub(crate) const fn bits(self) -> u32 {
        self.0.get()
    }

    const fn position(self) -> usize {
        self.0.get() as usize - 1
    }
}

/// A place for a value.
#[derive(Debug)]
enum Place<T> {
    Used(T),
    /// A free place, with the next one.
    Free(Option<Id>),
}

/// A set of values. Its owner bounds their number.
#[derive(Debug)]
pub(crate) struct Arena<T> {
    places: Vec<Place<T>>,
    first_free: Option<Id>,
    len: usize,
}

impl<T> Arena<T> {
    /// Reserves addresses for this many values, so that no insertion copies the others. Only used places take
    /// memory.
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        Self {
            places: Vec::with_capacity(capacity),
            first_free: None,
            len: 0,
        }
    }

    /// Returns the number of values.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of positions that were ever used.
    pub(crate) const fn positions(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn insert(&mut self, value: T) -> Id {
        self.len += 1;
        let Some(id) = self.first_free else {
            self.places.push(Place::Used(value));
            return Id::at(self.places.len() - 1);
        };
        let place = &mut self.places[id.position()];
        if let Place::Free(next) = core::mem::replace(place, Place::Used(value)) {
            self.first_free = next;
        }
        id
    }

    pub(crate) fn remove(&mut self, id: Id) {
        debug_assert!(self.get(id).is_some());
        self.places[id.position()] = Place::Free(self.first_free.replace(id));
        self.len -= 1;
    }

    pub(crate) fn get(&self, id: Id) -> Option<&T> {
        count_access();
        match self.places.get(id.position())? {
            Place::Used(value) => Some(value),
            Place::Free(_) => None,
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Id, &T)> {
        let places = self.places.iter().enumerate();
        let places = places.inspect(|_| count_access());
        places.filter_map(|(position, place)| match place {
            Place::Used(value) => Some((Id::at(position), value)),
            Place::Free(_) => None,
        })
    }
}

impl<T> Index<Id> for Arena<T> {
    type Output = T;

    fn index(&self, id: Id) -> &T {
        self.get(id).expect("no number outlives its value")
    }
}

impl<T> IndexMut<Id> for Arena<T> {
    fn index_mut(&mut self, id: Id) -> &mut T {
        count_access();
        match &mut self.places[id.position()] {
            Place::Used(value) => value,
            Place::Free(_) => unreachable!("no number outlives its value"),
        }
    }
}

/// Lets tests measure the work of a call without a clock.
fn count_access() {
    #[cfg(test)]
    crate::tests::meters::count_access();
}

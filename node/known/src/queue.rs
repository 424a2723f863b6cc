//! The allowances of one limit in the order of their age.

use weir_bucket::Allowance;

use crate::arena::{Arena, Id};

/// A new allowance of a source, or a raise of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) source: Id,
    /// The source's allowance while this entry is in force.
    pub(crate) allowance: Allowance,
    /// The source's previous entry, which is older and has a smaller allowance.
    pub(crate) below: Option<Id>,
    pub(crate) kind: Kind,
    pub(crate) is_suspended: bool,
    older: Option<Id>,
    younger: Option<Id>,
}

/// The reason for an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The source's average rate while calm.
    Learned,
    /// A report under pressure.
    Temporary,
}

impl Entry {
    pub(crate) const fn new(
        source: Id,
        allowance: Allowance,
        below: Option<Id>,
        kind: Kind,
    ) -> Self {
        Self {
            source,
            allowance,
            below,
            kind,
            is_suspended: false,
            older: None,
            younger: None,
        }
    }
}

/// A doubly linked list of entries.
///
/// Invariant: the entries from `first_suspended` on are suspended, and no others.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    oldest: Option<Id>,
    youngest: Option<Id>,
    first_suspended: Option<Id>,
    /// The next entry of a walk that lasts several ticks.
    bookmark: Option<Id>,
    len: usize,
}

impl Queue {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn youngest(&self) -> Option<Id> {
        self.youngest
    }

    /// Returns the entry that is restored next.
    pub(crate) const fn first_suspended(&self) -> Option<Id> {
        self.first_suspended
    }

    /// Adds the youngest entry. It waits behind suspended ones.
    pub(crate) fn push(&mut self, entries: &mut Arena<Entry>, entry: Entry) -> Id {
        let id = entries.insert(Entry {
            older: self.youngest,
            is_suspended: self.first_suspended.is_some(),
            ..entry
        });
        match self.youngest.replace(id) {
            Some(older) => entries[older].younger = Some(id),
            None => self.oldest = Some(id),
        }
        self.len += 1;
        id
    }

    /// Adds an entry before all others, as only a broken rule does.
    pub(crate) fn push_oldest(&mut self, entries: &mut Arena<Entry>, entry: Entry) -> Id {
        let younger = self.oldest;
        let id = entries.insert(Entry { younger, ..entry });
        match self.oldest.replace(id) {
            Some(younger) => entries[younger].older = Some(id),
            None => self.youngest = Some(id),
        }
        self.len += 1;
        id
    }

    pub(crate) fn remove(&mut self, entries: &mut Arena<Entry>, id: Id) {
        let Entry { older, younger, .. } = entries[id];
        match older {
            Some(older) => entries[older].younger = younger,
            None => self.oldest = younger,
        }
        match younger {
            Some(younger) => entries[younger].older = older,
            None => self.youngest = older,
        }
        for cursor in [&mut self.first_suspended, &mut self.bookmark] {
            if *cursor == Some(id) {
                *cursor = younger;
            }
        }
        entries.remove(id);
        self.len -= 1;
    }

    /// Suspends the youngest entry that is in force, and returns it.
    pub(crate) fn suspend(&mut self, entries: &mut Arena<Entry>) -> Option<Id> {
        let id = match self.first_suspended {
            Some(suspended) => entries[suspended].older,
            None => self.youngest,
        }?;
        entries[id].is_suspended = true;
        self.first_suspended = Some(id);
        Some(id)
    }

    /// Restores the oldest suspended entry, and returns it.
    pub(crate) fn restore(&mut self, entries: &mut Arena<Entry>) -> Option<Id> {
        let id = self.first_suspended?;
        entries[id].is_suspended = false;
        self.first_suspended = entries[id].younger;
        Some(id)
    }

    /// Begins a walk at the oldest entry. The queue may change between its steps.
    pub(crate) const fn begin_walk(&mut self) {
        self.bookmark = self.oldest;
    }

    /// Returns the next entry of the walk.
    pub(crate) fn walk(&mut self, entries: &Arena<Entry>) -> Option<Id> {
        let id = self.bookmark?;
        self.bookmark = entries[id].younger;
        Some(id)
    }

    /// Panics unless the links, the length and the suspensions agree.
    pub(crate) fn check_invariants(&self, entries: &Arena<Entry>) {
        let mut older = None;
        let mut is_suspended = false;
        let mut len = 0;
        for id in core::iter::successors(self.oldest, |id| entries[*id].younger) {
            is_suspended |= self.first_suspended == Some(id);
            assert_eq!(entries[id].older, older);
            assert_eq!(entries[id].is_suspended, is_suspended);
            older = Some(id);
            len += 1;
        }
        assert_eq!(older, self.youngest);
        assert_eq!(is_suspended, self.first_suspended.is_some());
        assert_eq!(len, self.len);
    }
}

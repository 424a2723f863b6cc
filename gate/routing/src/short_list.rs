//! A list with which an ordinary look-up allocates nothing.

use alloc::vec::Vec;
use core::ops::Index;

/// Number of elements that need no allocation.
const INLINE: usize = 6;

#[derive(Default)]
pub(super) struct ShortList<T> {
    len: usize,
    first: [T; INLINE],
    rest: Vec<T>,
}

impl<T> ShortList<T> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn push(&mut self, element: T) {
        match self.first.get_mut(self.len) {
            Some(free) => *free = element,
            None => self.rest.push(element),
        }
        self.len += 1;
    }
}

impl<T> Index<usize> for ShortList<T> {
    type Output = T;

    fn index(&self, at: usize) -> &T {
        debug_assert!(at < self.len);
        self.first
            .get(at)
            .unwrap_or_else(|| &self.rest[at - INLINE])
    }
}

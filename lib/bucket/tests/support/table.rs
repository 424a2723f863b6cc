//! A table of keys in memory.

use std::{cell::UnsafeCell, marker::PhantomData};

use weir_bucket::{KeyLine, KeyTable, Memory, SharedMemory, sweep};

/// A table of keys in memory.
pub struct Table<M = SharedMemory> {
    lines: Vec<UnsafeCell<KeyLine>>,
    memory: PhantomData<M>,
}

impl<M: Memory> Table<M> {
    /// Creates a swept table. The number of lines must be a power of two.
    pub fn new(lines: usize, now: u64) -> Self {
        let table = Self::unswept(lines);
        table.sweep(now);
        table
    }

    /// Creates a table of zeros.
    pub fn unswept(lines: usize) -> Self {
        Self {
            lines: (0..lines).map(|_| UnsafeCell::default()).collect(),
            memory: PhantomData,
        }
    }

    /// Sweeps the whole table, and returns the number of busy slots.
    pub fn sweep(&self, now: u64) -> u32 {
        let lines = self.lines.iter();
        // SAFETY: lines of this table, which are accessed through `M` alone.
        lines
            .map(|line| unsafe { sweep::<M>(line.get(), now) })
            .sum()
    }
}

impl<M: Memory> KeyTable for Table<M> {
    type Memory = M;

    fn line_mask(&self) -> u32 {
        self.lines.len() as u32 - 1
    }

    fn line(&self, number: u32) -> Option<*mut KeyLine> {
        Some(self.lines.get(number as usize)?.get())
    }
}

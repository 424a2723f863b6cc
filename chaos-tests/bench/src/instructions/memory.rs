//! The address space of an interpreted program, which counts the writes to memory that CPUs share.

use anyhow::{Context as _, Result};

const LINE_BYTES: usize = 64;
/// The start of the memory consists of zeros, so that no value has the address 0.
const ZERO_LINES: usize = 4;

/// The use of a cache line by several CPUs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sharing {
    /// It belongs to one CPU.
    None,
    Buckets,
    /// Its first word serves the candidates for known sources, and the others are buckets.
    CandidateFirst,
}

/// Numbers of writes to shared memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Writes {
    pub(super) buckets: u64,
    pub(super) candidates: u64,
    pub(super) samples: u64,
}

/// The address space. Each value begins a cache line.
pub(super) struct Memory {
    bytes: Vec<u8>,
    lines: Vec<Sharing>,
    pub(super) writes: Writes,
}

impl Memory {
    pub(super) fn new() -> Self {
        Self {
            bytes: vec![0; ZERO_LINES * LINE_BYTES],
            lines: vec![Sharing::None; ZERO_LINES],
            writes: Writes::default(),
        }
    }

    /// Adds a value that belongs to one CPU, and returns its address.
    pub(super) fn add(&mut self, value: &[u8]) -> u64 {
        self.add_shared(value, Sharing::None)
    }

    /// Adds a value, and returns its address.
    pub(super) fn add_shared(&mut self, value: &[u8], sharing: Sharing) -> u64 {
        let address = self.lines.len() * LINE_BYTES;
        self.bytes.resize(address, 0);
        self.bytes.extend(value);
        self.lines
            .resize(self.bytes.len().div_ceil(LINE_BYTES), sharing);
        address as u64
    }

    pub(super) fn at(&mut self, address: u64, bytes: usize) -> Result<&mut [u8]> {
        let rest = self.bytes.get_mut(address as usize..);
        rest.and_then(|rest| rest.get_mut(..bytes))
            .context("an access is outside the memory")
    }

    pub(super) fn load(&mut self, address: u64, bytes: usize) -> Result<u64> {
        let mut word = [0; 8];
        word[..bytes].copy_from_slice(self.at(address, bytes)?);
        Ok(u64::from_le_bytes(word))
    }

    pub(super) fn store(&mut self, address: u64, bytes: usize, value: u64) -> Result<()> {
        self.at(address, bytes)?
            .copy_from_slice(&value.to_le_bytes()[..bytes]);
        let address = address as usize;
        match self.lines[address / LINE_BYTES] {
            Sharing::None => {}
            Sharing::CandidateFirst if address.is_multiple_of(LINE_BYTES) => {
                self.writes.candidates += 1;
            }
            Sharing::Buckets | Sharing::CandidateFirst => self.writes.buckets += 1,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_to_shared_values_are_counted() {
        let mut memory = Memory::new();
        let own = memory.add(&[0; 72]);
        let bucket = memory.add_shared(&[0; 128], Sharing::Buckets);
        let known = memory.add_shared(&[0; 64], Sharing::CandidateFirst);
        for address in [own, own + 64, bucket + 64, known, known + 8] {
            memory.store(address, 8, 1).unwrap();
        }
        memory.load(bucket, 8).unwrap();
        assert_eq!((memory.writes.buckets, memory.writes.candidates), (2, 1));
    }
}

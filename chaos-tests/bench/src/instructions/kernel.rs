//! The memory, maps and helper functions of an interpreted program.
//!
//! A value is copied from the real map at its first lookup. Values of CPUs begin as zeros, and the clock is virtual.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result, bail};
use aya::maps::MapInfo;
use weir_abi::maps::{CAST_TO_RECORD, SWITCHES};
use weir_chaos::clock;

use crate::attached::read_value;

/// The sampling interval that a daemon chooses at ten million packets a second. An idle one samples every packet.
const SAMPLING: u32 = 1_024;
/// The maps whose first word is that interval, in this version and in earlier ones.
const SAMPLING_MAPS: [&str; 2] = [SWITCHES, "SAMPLING"];
const TICK: Duration = Duration::from_millis(4);
/// The start of the memory consists of zeros, so that no value has the address 0.
const ZERO_BYTES: usize = 256;

/// The address space of the program.
pub(super) struct Memory(Vec<u8>);

impl Memory {
    /// Adds a value, and returns its address.
    pub(super) fn add(&mut self, value: &[u8]) -> u64 {
        let address = self.0.len().next_multiple_of(64);
        self.0.resize(address, 0);
        self.0.extend(value);
        address as u64
    }

    pub(super) fn at(&mut self, address: u64, bytes: usize) -> Result<&mut [u8]> {
        let rest = self.0.get_mut(address as usize..);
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
        Ok(())
    }
}

/// The part of the kernel that a program sees.
pub(super) struct Kernel {
    pub(super) memory: Memory,
    pub(super) now: Duration,
    maps: Vec<MapInfo>,
    /// Addresses by map and key; 0 for a missing entry.
    values: BTreeMap<(u64, Vec<u8>), u64>,
}

impl Kernel {
    /// Creates a kernel whose program names maps by their position in `maps`.
    pub(super) fn new(maps: Vec<MapInfo>) -> Self {
        Self {
            memory: Memory(vec![0; ZERO_BYTES]),
            now: clock::boot_time(),
            maps,
            values: BTreeMap::new(),
        }
    }

    /// Runs a helper function, by its number in `enum bpf_func_id`.
    pub(super) fn help(&mut self, helper: i32, first: u64, second: u64) -> Result<u64> {
        const MAP_LOOKUP: i32 = 1;
        const MONOTONIC_TIME: i32 = 5;
        const JIFFIES: i32 = 118;
        const BOOT_TIME: i32 = 125;
        const RING_OUTPUT: i32 = 130;
        const FRAME_LENGTH: i32 = 188;
        Ok(match helper {
            MAP_LOOKUP => {
                let bytes = self.map(first)?.key_size() as usize;
                let key = self.memory.at(second, bytes)?.to_vec();
                self.look_up(first, &key)?
            }
            MONOTONIC_TIME | BOOT_TIME => self.now.as_nanos() as u64,
            JIFFIES => (self.now.as_nanos() / TICK.as_nanos()) as u64,
            FRAME_LENGTH => self.memory.load(first + 4, 4)? - self.memory.load(first, 4)?,
            // The event is discarded, and the record of the packet has no flags.
            RING_OUTPUT | CAST_TO_RECORD => 0,
            _ => bail!("the interpreter lacks the helper function {helper}"),
        })
    }

    /// Returns the address of a value; 0 if there is none.
    pub(super) fn look_up(&mut self, number: u64, key: &[u8]) -> Result<u64> {
        let entry = (number, key.to_vec());
        if let Some(address) = self.values.get(&entry) {
            return Ok(*address);
        }
        let map = self.map(number)?;
        let has_sampling = SAMPLING_MAPS.map(str::as_bytes).contains(&map.name());
        let address = read_value(map, key)?.map_or(0, |value| self.memory.add(&value));
        if has_sampling {
            self.memory
                .store(address, size_of::<u32>(), SAMPLING.into())?;
        }
        self.values.insert(entry, address);
        Ok(address)
    }

    fn map(&self, number: u64) -> Result<&MapInfo> {
        self.maps
            .get(number as usize)
            .context("the attached program lacks a map of its object")
    }
}

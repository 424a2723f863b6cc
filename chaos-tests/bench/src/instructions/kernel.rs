//! The maps and helper functions of an interpreted program.
//!
//! A value is copied from the real map at its first lookup. Values of CPUs begin as zeros, and the clock is virtual.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result, bail};
use aya::maps::{MapInfo, MapType};
use weir_abi::maps::{CAST_TO_RECORD, EVENTS, INDEX, KNOWN};
use weir_chaos::clock;

use super::memory::{Memory, Sharing};
use crate::attached::read_value;

/// The sampling interval that a daemon chooses at ten million packets a second. An idle one samples every packet.
const SAMPLING: u32 = 1_024;
/// The maps whose first word is that interval, in this version and in earlier ones.
const SAMPLING_MAPS: [&str; 3] = [INDEX, "SWITCHES", "SAMPLING"];
const TICK: Duration = Duration::from_millis(4);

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
            memory: Memory::new(),
            now: clock::boot_time(),
            maps,
            values: BTreeMap::new(),
        }
    }

    /// Runs a helper function, by its number in `enum bpf_func_id`.
    pub(super) fn help(&mut self, helper: i32, first: u64, second: u64) -> Result<u64> {
        const MAP_LOOKUP: i32 = 1;
        const MONOTONIC_TIME: i32 = 5;
        const UDP_SOCKET: i32 = 85;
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
            // The record is only counted.
            RING_OUTPUT => {
                match self.map(first)?.name() == EVENTS.as_bytes() {
                    true => self.memory.writes.samples += 1,
                    false => self.memory.writes.candidates += 1,
                }
                0
            }
            // The host has no sockets, and the record of the packet has no flags.
            UDP_SOCKET | CAST_TO_RECORD => 0,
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
        let sharing = match map.name() {
            _ if map.map_type()? == MapType::PerCpuArray => Sharing::None,
            name if name == KNOWN.as_bytes() || name == b"REPORT_BUDGET" => Sharing::CandidateFirst,
            _ => Sharing::Buckets,
        };
        let address = read_value(map, key)?.map_or(0, |mut value| {
            if has_sampling {
                value[..size_of::<u32>()].copy_from_slice(&SAMPLING.to_le_bytes());
            }
            self.memory.add_shared(&value, sharing)
        });
        self.values.insert(entry, address);
        Ok(address)
    }

    fn map(&self, number: u64) -> Result<&MapInfo> {
        self.maps
            .get(number as usize)
            .context("the attached program lacks a map of its object")
    }
}

//! The regions file, and the record that the source makes of it.

use alloc::{collections::BTreeMap, string::String, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use super::Places;
use crate::FleetId;

/// The checked content of a regions file. The names differ, one is the source, and the portions add up to 100.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionsFile {
    /// The region that stores documents, API keys and overrides first.
    pub source: String,
    /// The regions, in the order of the file.
    pub regions: Vec<RegionEntry>,
}

/// One `[[region]]` of a regions file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionEntry {
    /// The `fleet` of its node files.
    pub name: String,
    /// Its `portion`.
    pub percent: u32,
    /// The `host:port` of some of its nodes.
    pub nodes: Vec<String>,
}

impl RegionsFile {
    /// Returns the region with this name.
    #[must_use]
    pub fn region(&self, name: &str) -> Option<&RegionEntry> {
        self.regions.iter().find(|region| region.name == name)
    }
}

/// The random numbers that identify a world. They are secret, since they key the hash of worldwide limits.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorldSeed(pub [u64; 2]);

impl fmt::Debug for WorldSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WorldSeed(..)")
    }
}

/// A region in a record.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Region {
    /// The `fleet` of its node files.
    pub name: String,
    /// The `host:port` of some of its nodes.
    pub nodes: Vec<String>,
    /// The fleet that has joined under this name.
    pub fleet: Option<FleetId>,
    /// Its places, which no other region of the record has.
    pub places: Places,
    /// The places that it has had in every record since the first. It may use them as soon as it joins.
    pub founding_places: Places,
}

/// One revision of a world. The source makes it, and all regions store it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorldRecord {
    /// The identity of the world.
    pub seed: WorldSeed,
    /// The number of times that another fleet has become the source.
    pub era: u64,
    /// The number of this record, from 1.
    pub serial: u64,
    /// A random number, which orders the records of two fleets that both act as the source.
    pub nonce: u64,
    /// The name of the source.
    pub source: String,
    /// The regions, in the order of the file.
    pub regions: Vec<Region>,
    /// The fleets that an operator has declared gone for good, oldest first. No region waits for them.
    pub powered_off: Vec<FleetId>,
}

impl WorldRecord {
    /// Returns the position among the records of its world. A region only ever moves to a higher one.
    #[must_use]
    pub const fn position(&self) -> (u64, u64, u64) {
        (self.era, self.serial, self.nonce)
    }

    /// Returns the region with this name.
    #[must_use]
    pub fn region(&self, name: &str) -> Option<&Region> {
        self.regions.iter().find(|region| region.name == name)
    }

    /// Returns the region as which a fleet has joined.
    #[must_use]
    pub fn region_of(&self, fleet: FleetId) -> Option<&Region> {
        self.regions
            .iter()
            .find(|region| region.fleet == Some(fleet))
    }

    /// Returns the fleet of the source.
    #[must_use]
    pub fn source_fleet(&self) -> Option<FleetId> {
        self.region(&self.source)?.fleet
    }

    /// Returns true if a file has the same regions with the same portions.
    #[must_use]
    pub fn has_portions_of(&self, file: &RegionsFile) -> bool {
        let percent = |name| self.region(name).map(|region| region.places.percent());
        self.regions.len() == file.regions.len()
            && file
                .regions
                .iter()
                .all(|entry| percent(&entry.name) == Some(entry.percent))
    }
}

/// A record with the progress of rule 25. Regions pass it on, so each pair needs no link of its own for that.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorldNews {
    /// The record.
    pub record: WorldRecord,
    /// The fleets of earlier records that this one lacks. They too have to confirm it.
    pub former: BTreeMap<FleetId, Region>,
    /// The fleets that use no other places than those of the record. Each has the wall time from which that holds for
    /// new windows of quotas, in milliseconds since 1970.
    pub confirmations: BTreeMap<FleetId, u64>,
}

impl From<WorldRecord> for WorldNews {
    fn from(record: WorldRecord) -> Self {
        Self {
            record,
            former: BTreeMap::new(),
            confirmations: BTreeMap::new(),
        }
    }
}

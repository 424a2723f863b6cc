//! The names, identities and files of simulated regions. A region is given by its index.

use weir_coord_core::regions::records;
use weir_model::{
    FleetId,
    regions::{RegionEntry, RegionsFile, WorldRecord, WorldSeed},
};

/// The names of the regions.
pub const NAMES: [&str; 4] = ["us", "eu", "ap", "sa"];

/// Returns the identity of a region's fleet.
#[must_use]
pub fn fleet_id(region: usize) -> FleetId {
    FleetId(weir_model::NodeId::from_u128(region as u128 + 1).0)
}

/// Returns the regions file with these portions. It leaves out the regions with 0 %.
#[must_use]
pub fn file(source: usize, percents: &[u32]) -> RegionsFile {
    let entries = NAMES
        .iter()
        .zip(percents)
        .map(|(&name, &percent)| RegionEntry {
            name: name.to_owned(),
            percent,
            nodes: Vec::new(),
        });
    RegionsFile {
        source: NAMES[source].to_owned(),
        regions: entries.filter(|entry| entry.percent > 0).collect(),
    }
}

/// Returns the record of a new world that all its regions have joined. The first is the source.
#[must_use]
pub fn founded(percents: &[u32]) -> WorldRecord {
    let first = records::first(&file(0, percents), fleet_id(0), WorldSeed([1, 2]), 0);
    (1..percents.len()).fold(first, |record, region| {
        records::joined(&record, NAMES[region], fleet_id(region), 0)
    })
}

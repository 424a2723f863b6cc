//! The records that a source makes. Each takes a random `nonce`.

use alloc::{string::String, vec::Vec};

use weir_model::{
    FleetId,
    regions::{MAX_FORMER_FLEETS, Places, Region, RegionsFile, WorldRecord, WorldSeed},
};

/// Returns the first record of a world, which only its source has joined.
#[must_use]
pub fn first(file: &RegionsFile, source: FleetId, seed: WorldSeed, nonce: u64) -> WorldRecord {
    let parts = Places::divide(&percents(file));
    let regions = file
        .regions
        .iter()
        .zip(parts)
        .map(|(entry, places)| Region {
            name: entry.name.clone(),
            nodes: entry.nodes.clone(),
            fleet: (entry.name == file.source).then_some(source),
            places,
            founding_places: places,
        });
    WorldRecord {
        seed,
        era: 0,
        serial: 1,
        nonce,
        source: file.source.clone(),
        regions: regions.collect(),
        powered_off: Vec::new(),
    }
}

/// Returns the record for a later file. The fleets of the regions in `powered_off` are gone for good, and another
/// fleet may join under such a name.
#[must_use]
pub fn revised(
    before: &WorldRecord,
    file: &RegionsFile,
    powered_off: &[&Region],
    nonce: u64,
) -> WorldRecord {
    let places = |name: &String| {
        before
            .region(name)
            .map_or(Places::NONE, |region| region.places)
    };
    let mut parts = Vec::from_iter(file.regions.iter().map(|entry| places(&entry.name)));
    Places::redivide(&mut parts, &percents(file));
    let regions = file.regions.iter().zip(parts).map(|(entry, places)| {
        let kept = before
            .region(&entry.name)
            .filter(|region| !powered_off.contains(region));
        Region {
            name: entry.name.clone(),
            nodes: entry.nodes.clone(),
            fleet: kept.and_then(|region| region.fleet),
            places,
            founding_places: kept.map_or(Places::NONE, |region| region.founding_places & places),
        }
    });
    let mut gone = before.powered_off.clone();
    gone.extend(powered_off.iter().filter_map(|region| region.fleet));
    gone.drain(..gone.len().saturating_sub(MAX_FORMER_FLEETS));
    let mut record = WorldRecord {
        seed: before.seed,
        era: before.era,
        serial: before.serial + 1,
        nonce,
        source: file.source.clone(),
        regions: regions.collect(),
        powered_off: gone,
    };
    record.era += u64::from(record.source_fleet() != before.source_fleet());
    record
}

/// Returns the record in which a fleet has joined as a region that had none.
#[must_use]
pub fn joined(before: &WorldRecord, name: &str, fleet: FleetId, nonce: u64) -> WorldRecord {
    let mut record = WorldRecord {
        serial: before.serial + 1,
        nonce,
        ..before.clone()
    };
    record.powered_off.retain(|gone| *gone != fleet);
    if let Some(region) = record.regions.iter_mut().find(|region| region.name == name) {
        region.fleet.get_or_insert(fleet);
    }
    record
}

fn percents(file: &RegionsFile) -> Vec<u32> {
    file.regions.iter().map(|entry| entry.percent).collect()
}

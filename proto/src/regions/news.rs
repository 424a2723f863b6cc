//! Checked conversions of records and their confirmations.

use std::collections::BTreeSet;

use weir_model::{
    FleetId,
    regions::{
        MAX_ADDRESS_BYTES, MAX_FORMER_FLEETS, MAX_NODES, MAX_REGIONS, MIN_REGIONS, Places, Region,
        WorldNews, WorldRecord, WorldSeed, is_region_name,
    },
};

use super::v1;
use crate::error::{WireError, at_most, node_id, required};

/// The highest number of a record or an era. It leaves room to count on.
const MAX_NUMBER: u64 = u64::MAX / 2;

/// Returns the bytes of a fleet's identity.
#[must_use]
pub fn fleet_to_wire(fleet: FleetId) -> Vec<u8> {
    fleet.0.as_bytes().to_vec()
}

/// Parses a fleet's identity.
///
/// # Errors
///
/// If it has the wrong length.
pub fn fleet_from_wire(field: &'static str, bytes: &[u8]) -> Result<FleetId, WireError> {
    node_id(field, bytes).map(|id| FleetId(id.0))
}

/// Returns the bytes of some places.
#[must_use]
pub fn places_to_wire(places: Places) -> Vec<u8> {
    places.bits().to_be_bytes().to_vec()
}

/// Parses some places.
///
/// # Errors
///
/// If they have the wrong length, or one is beyond the last place.
pub fn places_from_wire(field: &'static str, bytes: &[u8]) -> Result<Places, WireError> {
    let bits = bytes.try_into().ok().map(u128::from_be_bytes);
    bits.and_then(Places::from_bits).ok_or(WireError::Invalid {
        field,
        expected: "16 bytes with at most 100 bits",
    })
}

impl From<&WorldNews> for v1::News {
    fn from(news: &WorldNews) -> Self {
        let confirmations = news
            .confirmations
            .iter()
            .map(|(fleet, at_ms)| v1::Confirmation {
                fleet: fleet_to_wire(*fleet),
                at_ms: *at_ms,
            });
        Self {
            record: Some((&news.record).into()),
            former: news.former.values().map(Into::into).collect(),
            confirmations: confirmations.collect(),
        }
    }
}

impl TryFrom<v1::News> for WorldNews {
    type Error = WireError;

    fn try_from(news: v1::News) -> Result<Self, WireError> {
        let record = WorldRecord::try_from(required("news.record", news.record)?)?;
        let former = bounded("news.former", news.former, MAX_FORMER_FLEETS)?.map(|region| {
            let region = Region::try_from(region)?;
            Ok((required("news.former.fleet", region.fleet)?, region))
        });
        let mut checked = Self {
            former: former.collect::<Result<_, WireError>>()?,
            ..record.into()
        };
        // A fleet outside the world confirms too, but no region waits for that.
        for confirmation in bounded(
            "news.confirmations",
            news.confirmations,
            MAX_REGIONS + MAX_FORMER_FLEETS + 1,
        )? {
            let fleet = fleet_from_wire("news.confirmations.fleet", &confirmation.fleet)?;
            if checked.record.region_of(fleet).is_some() || checked.former.contains_key(&fleet) {
                checked.confirmations.insert(fleet, confirmation.at_ms);
            }
        }
        Ok(checked)
    }
}

impl From<&WorldRecord> for v1::Record {
    fn from(record: &WorldRecord) -> Self {
        Self {
            seed: record.seed.0.to_vec(),
            era: record.era,
            serial: record.serial,
            nonce: record.nonce,
            source: record.source.clone(),
            regions: record.regions.iter().map(Into::into).collect(),
            powered_off: record
                .powered_off
                .iter()
                .copied()
                .map(fleet_to_wire)
                .collect(),
        }
    }
}

impl TryFrom<v1::Record> for WorldRecord {
    type Error = WireError;

    fn try_from(record: v1::Record) -> Result<Self, WireError> {
        let regions = bounded("record.regions", record.regions, MAX_REGIONS)?.map(Region::try_from);
        let regions = regions.collect::<Result<Vec<_>, _>>()?;
        let mut names = BTreeSet::new();
        let mut fleets = BTreeSet::new();
        let are_distinct = regions.iter().all(|region| {
            names.insert(&region.name) && region.fleet.is_none_or(|fleet| fleets.insert(fleet))
        });
        check(
            "record.regions",
            "two or more different regions",
            are_distinct && regions.len() >= MIN_REGIONS,
        )?;
        check(
            "record.source",
            "the name of a region",
            names.contains(&record.source),
        )?;
        let free = regions.iter().try_fold(Places::ALL, |free, region| {
            free.includes(region.places).then(|| free - region.places)
        });
        check(
            "record.regions.places",
            "each of the 100 places once",
            free == Some(Places::NONE),
        )?;
        let powered_off = bounded("record.powered_off", record.powered_off, MAX_FORMER_FLEETS)?;
        Ok(Self {
            seed: WorldSeed(required("record.seed", record.seed.try_into().ok())?),
            era: at_most("record.era", record.era, MAX_NUMBER)?,
            serial: at_most("record.serial", record.serial, MAX_NUMBER)?,
            nonce: record.nonce,
            source: record.source,
            regions,
            powered_off: powered_off
                .map(|fleet| fleet_from_wire("record.powered_off", &fleet))
                .collect::<Result<_, _>>()?,
        })
    }
}

impl From<&Region> for v1::Region {
    fn from(region: &Region) -> Self {
        Self {
            name: region.name.clone(),
            nodes: region.nodes.clone(),
            fleet: region.fleet.map(fleet_to_wire).unwrap_or_default(),
            places: places_to_wire(region.places),
            founding_places: places_to_wire(region.founding_places),
        }
    }
}

impl TryFrom<v1::Region> for Region {
    type Error = WireError;

    fn try_from(region: v1::Region) -> Result<Self, WireError> {
        check(
            "region.name",
            "the name of a fleet",
            is_region_name(&region.name),
        )?;
        let nodes = Vec::from_iter(bounded("region.nodes", region.nodes, MAX_NODES)?);
        let is_address = |node: &String| {
            node.len() <= MAX_ADDRESS_BYTES && node.bytes().all(|byte| byte.is_ascii_graphic())
        };
        check("region.nodes", "addresses", nodes.iter().all(is_address))?;
        let places = places_from_wire("region.places", &region.places)?;
        let founding_places = places_from_wire("region.founding_places", &region.founding_places)?;
        check(
            "region.founding_places",
            "some of the region's places",
            places.includes(founding_places),
        )?;
        let fleet =
            (!region.fleet.is_empty()).then(|| fleet_from_wire("region.fleet", &region.fleet));
        Ok(Self {
            name: region.name,
            nodes,
            fleet: fleet.transpose()?,
            places,
            founding_places,
        })
    }
}

pub(super) fn bounded<T>(
    field: &'static str,
    rows: Vec<T>,
    most: usize,
) -> Result<impl Iterator<Item = T>, WireError> {
    match rows.len() {
        found if found > most => Err(WireError::TooMany { field, found, most }),
        _ => Ok(rows.into_iter()),
    }
}

pub(super) fn check(
    field: &'static str,
    expected: &'static str,
    is_valid: bool,
) -> Result<(), WireError> {
    is_valid
        .then_some(())
        .ok_or(WireError::Invalid { field, expected })
}

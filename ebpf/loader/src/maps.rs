//! The maps with their types. They are used through open descriptors, without privileges.

use std::{
    os::fd::AsFd as _,
    path::Path,
    sync::{Arc, Mutex},
};

use aya::maps::{Array, HashMap, Map, MapData, PerCpuArray, RingBuf};
use weir_abi::{
    GroupCounters, HotKey, LimitCounters, LimitSlot, PolicyRecord, Rule, Service, Split, Totals,
    maps,
};

use crate::{
    ban_maps::BanMaps,
    batch::Batch,
    error::{LoadError, file_error, refused},
    index::IndexMap,
    raw::{MappedWords, WordMap},
    sys,
    tries::Tries,
    typed::{Raw, typed},
};

/// All pinned maps.
pub(crate) struct Maps {
    /// Opened read-only: only the kernel's programs change grants and buckets.
    pub(crate) limits: Array<MapData, Raw<LimitSlot>>,
    pub(crate) counts: Batch<LimitCounters>,
    pub(crate) totals: PerCpuArray<MapData, Raw<Totals>>,
    pub(crate) inherited_counters: HashMap<MapData, u32, Raw<LimitCounters>>,
    pub(crate) inherited_totals: Array<MapData, Raw<Totals>>,
    /// Opened read-only.
    pub(crate) key_seed: Array<MapData, u64>,
    /// Number of lines in the key table, which only the kernel's programs read and write.
    pub(crate) key_lines: u32,
    pub(crate) hot: HashMap<MapData, Raw<HotKey>, u64>,
    pub(crate) known: MappedWords,
    pub(crate) candidates: RingBuf<MapData>,
    pub(crate) events: RingBuf<MapData>,
    pub(crate) side: Array<MapData, u64>,
    pub(crate) policies: Array<MapData, Raw<PolicyRecord>>,
    pub(crate) index: IndexMap,
    pub(crate) rules: Array<MapData, Raw<Rule>>,
    pub(crate) services: Array<MapData, Raw<Service>>,
    pub(crate) splits: Array<MapData, Raw<Split>>,
    pub(crate) group_counters: Batch<GroupCounters>,
    pub(crate) units: MappedWords,
    /// Shared with the thread that writes lists.
    pub(crate) prefixes: Arc<Mutex<PrefixMaps>>,
    pub(crate) bans: BanMaps,
}

/// The maps with the addresses of policies.
pub(crate) struct PrefixMaps {
    pub(crate) destinations: Tries<u32>,
    pub(crate) sources: Tries<[u32; 2]>,
    pub(crate) index: IndexMap,
}

impl Maps {
    /// Returns the number of slots for limits. Those for hot keys follow them.
    pub(crate) fn slots(&self) -> u32 {
        self.limits.len() - maps::HOT_SLOTS as u32
    }

    /// Opens a pinned map of hot keys, which has the same form in every layout.
    pub(crate) fn open_hot(path: &Path) -> Result<HashMap<MapData, Raw<HotKey>, u64>, LoadError> {
        typed(maps::HOT, open(path, false)?)
    }

    /// Opens the pinned maps. `path` returns the path of each.
    pub(crate) fn open(path: impl Fn(&str) -> std::path::PathBuf) -> Result<Self, LoadError> {
        let open = |name| open(&path(name), false);
        let mapped = |name| {
            let words = WordMap::open(&path(name)).and_then(|words| words.memory());
            words.map_err(|source| refused(name, source))
        };
        let index = IndexMap::new(mapped(maps::INDEX)?);
        let prefixes = Mutex::new(PrefixMaps {
            destinations: Tries::new([maps::DESTINATIONS4, maps::DESTINATIONS6], open)?,
            sources: Self::open_sources(open)?,
            index: index.clone(),
        });
        Ok(Self {
            limits: typed(maps::LIMITS, self::open(&path(maps::LIMITS), true)?)?,
            counts: Batch::open(&path(maps::COUNTERS), &path(maps::MORE_COUNTERS))?,
            totals: typed(maps::TOTALS, open(maps::TOTALS)?)?,
            inherited_counters: typed(maps::INHERITED_COUNTERS, open(maps::INHERITED_COUNTERS)?)?,
            inherited_totals: typed(maps::INHERITED_TOTALS, open(maps::INHERITED_TOTALS)?)?,
            key_seed: typed(maps::KEY_SEED, self::open(&path(maps::KEY_SEED), true)?)?,
            key_lines: entries(&path(maps::KEYS))?,
            hot: Self::open_hot(&path(maps::HOT))?,
            known: mapped(maps::KNOWN)?,
            candidates: typed(maps::CANDIDATES, open(maps::CANDIDATES)?)?,
            events: typed(maps::EVENTS, open(maps::EVENTS)?)?,
            bans: BanMaps::open(open, mapped(maps::BAN_FILTER)?, &index)?,
            index,
            side: typed(maps::SIDE, open(maps::SIDE)?)?,
            policies: typed(maps::POLICIES, open(maps::POLICIES)?)?,
            rules: typed(maps::RULES, open(maps::RULES)?)?,
            services: typed(maps::SERVICES, open(maps::SERVICES)?)?,
            splits: typed(maps::SPLITS, open(maps::SPLITS)?)?,
            group_counters: Batch::open(
                &path(maps::GROUP_COUNTERS),
                &path(maps::MORE_GROUP_COUNTERS),
            )?,
            units: mapped(maps::UNITS)?,
            prefixes: Arc::new(prefixes),
        })
    }

    /// Opens the tries of source prefixes.
    pub(crate) fn open_sources(
        open: impl FnMut(&'static str) -> Result<Map, LoadError>,
    ) -> Result<Tries<[u32; 2]>, LoadError> {
        Tries::new([maps::SOURCES4, maps::SOURCES6], open)
    }
}

/// Returns the number of entries for which a pinned map has room.
fn entries(path: &Path) -> Result<u32, LoadError> {
    let failed = |source| file_error(path, source);
    let fd = sys::open_pinned_read_only(path).map_err(failed)?;
    let info: sys::MapInfo = sys::info(fd.as_fd()).map_err(failed)?;
    Ok(info.max_entries)
}

/// Opens a pinned map.
pub(crate) fn open(path: &Path, read_only: bool) -> Result<Map, LoadError> {
    let fd = if read_only {
        sys::open_pinned_read_only(path)
    } else {
        sys::open_pinned(path)
    };
    let fd = fd.map_err(|source| file_error(path, source))?;
    MapData::from_fd(fd)
        .and_then(Map::from_map_data)
        .map_err(|source| refused(&path.display().to_string(), source))
}

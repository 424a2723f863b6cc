//! The maps of the allow-list.
//!
//! A packet looks up its port and its source in two maps, which cannot change in one step. So the list of a running
//! program first grows to the [union](Tables::union) of the old and the new one, and then shrinks to either. Each write
//! of the first step only adds packets, and none of the second removes a packet of the final list.

use std::{
    collections::BTreeMap,
    os::fd::{AsFd as _, OwnedFd},
};

use aya::maps::{Array, IterableMap as _, Map, MapData};
use tracing::warn;
use weir_abi::{ManagementSource, maps};
use weir_model::prefix::Prefix;

use crate::{
    error::{DataplaneError, LoadError, refused},
    management::Tables,
    sys,
    tries::Tries,
    typed::typed,
};

/// The maps, each with the name of its pin. Every load of the programs has its own. The daemon keeps descriptors
/// of the [`Sources`] only.
pub(crate) const MAPS: [(&str, &str); 4] = [
    (maps::MANAGEMENT_PORTS, "management-ports"),
    (maps::HIGHEST_MANAGEMENT_PORT, "management-bound"),
    (maps::MANAGEMENT_SOURCES4, "management-sources4"),
    (maps::MANAGEMENT_SOURCES6, "management-sources6"),
];

/// The name of both tries in errors.
const SOURCES: &str = "the allow-list's sources";

/// The open [`MAPS`].
pub(crate) struct ManagementMaps {
    ports: Array<MapData, u32>,
    highest_port: Array<MapData, u32>,
    sources: Sources,
}

/// The two tries of source prefixes.
pub(crate) struct Sources(Tries<ManagementSource>);

impl Sources {
    fn read(&self) -> Result<BTreeMap<Prefix, ManagementSource>, DataplaneError> {
        self.0.entries(0)
    }

    /// Writes all that differs from these sources.
    pub(crate) fn write(
        &mut self,
        new: &BTreeMap<Prefix, ManagementSource>,
    ) -> Result<(), DataplaneError> {
        let before = self.read()?;
        let sources = || differences(&before, new);
        let changed = sources().filter_map(|(prefix, source)| Some((prefix, source?)));
        let removed = sources().filter_map(|(prefix, source)| source.is_none().then_some(prefix));
        // The addresses of a removed prefix fall to a wider one, which must be there already.
        self.0.insert_all(0, changed)?;
        self.0.remove_all(0, removed)
    }
}

impl ManagementMaps {
    pub(crate) fn open([ports, bound, v4, v6]: &[OwnedFd; 4]) -> Result<Self, LoadError> {
        let open = |name, map: &OwnedFd| {
            let map = map.try_clone().map_err(|source| refused(name, source))?;
            MapData::from_fd(map).map_err(|source| refused(name, source))
        };
        let array = |name, map| typed(name, Map::Array(open(name, map)?));
        let trie = |name| {
            let is_v4 = name == maps::MANAGEMENT_SOURCES4;
            open(name, if is_v4 { v4 } else { v6 }).map(Map::LpmTrie)
        };
        Ok(Self {
            ports: array(maps::MANAGEMENT_PORTS, ports)?,
            highest_port: array(maps::HIGHEST_MANAGEMENT_PORT, bound)?,
            sources: Sources(Tries::new(
                [maps::MANAGEMENT_SOURCES4, maps::MANAGEMENT_SOURCES6],
                trie,
            )?),
        })
    }

    pub(crate) fn into_sources(self) -> Sources {
        self.sources
    }

    fn read(&self) -> Result<Tables, LoadError> {
        let mut indexes = vec![0; maps::MANAGEMENT_INDEXES];
        let mut entries = vec![0_u32; maps::MANAGEMENT_INDEXES];
        let ports = self.ports.map().fd().as_fd();
        // SAFETY: aya has checked that keys and values are `u32`, and both buffers have room for the same number.
        let read =
            unsafe { sys::lookup_batch(ports, 0, &mut indexes, entries.as_mut_ptr().cast()) };
        read.map_err(|source| refused(maps::MANAGEMENT_PORTS, source))?;
        let highest_port = self.highest_port.get(&0, 0);
        let sources = self.sources.read();
        Ok(Tables {
            ports: (0..).zip(entries).filter(|(_, bits)| *bits != 0).collect(),
            highest_port: highest_port
                .map_err(|source| refused(maps::HIGHEST_MANAGEMENT_PORT, source))?,
            sources: sources.map_err(|source| refused(SOURCES, source))?,
        })
    }

    /// Writes all that differs from these tables.
    pub(crate) fn write(&mut self, tables: &Tables) -> Result<(), LoadError> {
        let before = self.read()?;
        for (index, bits) in differences(&before.ports, &tables.ports) {
            let written = self.ports.set(index, &bits.unwrap_or(0), 0);
            written.map_err(|source| refused(maps::MANAGEMENT_PORTS, source))?;
        }
        let written = self.highest_port.set(0, &tables.highest_port, 0);
        written.map_err(|source| refused(maps::HIGHEST_MANAGEMENT_PORT, source))?;

        let written = self.sources.write(&tables.sources);
        written.map_err(|source| refused(SOURCES, source))
    }
}

/// Maps that hold both an old and a new list. Dropping this restores the old one.
pub(crate) struct Change {
    maps: ManagementMaps,
    /// `None` once the old list is not to be restored.
    old: Option<Tables>,
    new: Tables,
}

impl Change {
    /// Adds the new list to the one in the maps. Returns `None` if the two are equal.
    pub(crate) fn begin(maps: ManagementMaps, new: Tables) -> Result<Option<Self>, LoadError> {
        let old = maps.read()?;
        if old == new {
            return Ok(None);
        }
        // After a killed start, the old list is a union itself, and this may not fit.
        let both = old.union(&new)?;
        let mut change = Self {
            maps,
            old: Some(old),
            new,
        };
        change.maps.write(&both)?;
        Ok(Some(change))
    }

    /// Removes the old list.
    pub(crate) fn finish(mut self) -> Result<(), LoadError> {
        self.old = None;
        // A packet must not meet the ports of the old list and then the sources of the new one.
        sys::wait_for_packets();
        self.maps.write(&self.new)
    }

    /// Leaves both lists in the maps.
    pub(crate) fn keep_both(mut self) {
        self.old = None;
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.old.as_ref().map(|old| self.maps.write(old)) {
            warn!(%error, "packets of the new `management` still pass, beside those of the old one");
        }
    }
}

/// Returns the keys whose values differ, each with its new value, or with `None` if it is removed.
fn differences<K: Copy + Ord, V: Copy + Eq>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> impl Iterator<Item = (K, Option<V>)> {
    let changed = new
        .iter()
        .filter(|(key, value)| old.get(key) != Some(value));
    let removed = old.keys().filter(|key| !new.contains_key(key));
    let changed = changed.map(|(key, value)| (*key, Some(*value)));
    changed.chain(removed.map(|key| (*key, None)))
}

//! Tries of prefixes, read and written in batches.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    io,
    marker::PhantomData,
    net::IpAddr,
    os::fd::{AsFd as _, OwnedFd},
};

use aya::maps::Map;
use weir_abi::{
    Plain, bytes_of, from_bytes,
    maps::{Key4, Key6, SIDE_BITS},
};
use weir_model::prefix::Prefix;

use crate::{
    error::{DataplaneError, LoadError, refused},
    sys,
};

/// Maximum number of entries in one call, which takes a millisecond or two.
const MAX_BATCH_ENTRIES: usize = 8_192;

/// One trie for each address family.
pub(crate) struct Tries<V> {
    v4: Trie,
    v6: Trie,
    value: PhantomData<V>,
}

/// The trie of one address family.
struct Trie {
    name: &'static str,
    map: OwnedFd,
    key_bytes: usize,
    value_bytes: usize,
}

impl<V: Plain> Tries<V> {
    /// Opens two tries by name.
    pub(crate) fn new(
        [v4, v6]: [&'static str; 2],
        mut open: impl FnMut(&'static str) -> Result<Map, LoadError>,
    ) -> Result<Self, LoadError> {
        let value_bytes = size_of::<V>();
        Ok(Self {
            v4: Trie::new(v4, &open(v4)?, size_of::<Key4>(), value_bytes)?,
            v6: Trie::new(v6, &open(v6)?, size_of::<Key6>(), value_bytes)?,
            value: PhantomData,
        })
    }

    /// Sets the values of prefixes on one side.
    pub(crate) fn insert_all(
        &mut self,
        side: u32,
        entries: impl IntoIterator<Item = (Prefix, V)>,
    ) -> Result<(), DataplaneError> {
        // Keys and values for each address family.
        let mut waiting = [(Vec::new(), Vec::new()), (Vec::new(), Vec::new())];
        for (prefix, value) in entries {
            let is_v6 = prefix.address().is_ipv6();
            let trie = if is_v6 { &self.v6 } else { &self.v4 };
            let (keys, values) = &mut waiting[usize::from(is_v6)];
            push_key(keys, side, prefix);
            values.extend_from_slice(bytes_of(&value));
            if keys.len() >= MAX_BATCH_ENTRIES * trie.key_bytes {
                trie.update(keys, values)?;
                keys.clear();
                values.clear();
            }
        }
        let [v4, v6] = &waiting;
        self.v4.update(&v4.0, &v4.1)?;
        self.v6.update(&v6.0, &v6.1)
    }

    /// Returns the prefixes of one side, with their values.
    pub(crate) fn entries(&self, side: u32) -> Result<BTreeMap<Prefix, V>, DataplaneError> {
        self.read(side).map(BTreeMap::from_iter)
    }

    /// Like [`Self::entries`], as a sorted list.
    fn read(&self, side: u32) -> Result<Vec<(Prefix, V)>, DataplaneError> {
        let mut entries = Vec::new();
        for trie in [&self.v4, &self.v6] {
            let (keys, values) = trie.find(side)?;
            let prefixes = keys.chunks_exact(trie.key_bytes).map(prefix_of);
            let values = values.chunks_exact(trie.value_bytes).map(from_bytes::<V>);
            entries.extend(
                prefixes
                    .zip(values)
                    .filter_map(|(prefix, value)| prefix.zip(value)),
            );
        }
        entries.sort_unstable_by_key(|(prefix, _)| *prefix);
        Ok(entries)
    }

    /// Removes prefixes that one side has.
    pub(crate) fn remove_all(
        &mut self,
        side: u32,
        prefixes: impl IntoIterator<Item = Prefix>,
    ) -> Result<(), DataplaneError> {
        let mut keys = [Vec::new(), Vec::new()];
        for prefix in prefixes {
            let is_v6 = prefix.address().is_ipv6();
            push_key(&mut keys[usize::from(is_v6)], side, prefix);
        }
        self.v4.delete(&keys[0])?;
        self.v6.delete(&keys[1])
    }

    /// Gives an unused side exactly the entries `after`. It has `before`, which is read if it is `None`. Both are sorted.
    pub(crate) fn replace(
        &mut self,
        side: u32,
        before: Option<&[(Prefix, V)]>,
        after: &[(Prefix, V)],
    ) -> Result<(), DataplaneError>
    where
        V: PartialEq,
    {
        let before = match before {
            Some(before) => Cow::Borrowed(before),
            None => Cow::Owned(self.read(side)?),
        };
        // Removals come first, since the trie has room for only two policies.
        let removed = paired(&before, after).filter(|(_, kept)| kept.is_none());
        self.remove_all(side, removed.map(|((prefix, _), _)| prefix))?;
        let changed = paired(after, &before).filter(|((_, value), old)| *old != Some(*value));
        self.insert_all(side, changed.map(|(entry, _)| entry))
    }
}

/// Returns each of the sorted `entries` with the value that its prefix has in the sorted `others`.
fn paired<V: Copy>(
    entries: &[(Prefix, V)],
    others: &[(Prefix, V)],
) -> impl Iterator<Item = ((Prefix, V), Option<V>)> {
    let mut others = others.iter().peekable();
    entries.iter().map(move |entry| {
        while others.next_if(|other| other.0 < entry.0).is_some() {}
        let same = others.next_if(|other| other.0 == entry.0);
        (*entry, same.map(|(_, value)| *value))
    })
}

fn push_key(keys: &mut Vec<u8>, side: u32, prefix: Prefix) {
    let prefix_length = SIDE_BITS + u32::from(prefix.length());
    match prefix.address() {
        IpAddr::V4(address) => keys.extend_from_slice(bytes_of(&Key4 {
            prefix_length,
            side,
            address: address.octets(),
        })),
        IpAddr::V6(address) => keys.extend_from_slice(bytes_of(&Key6 {
            prefix_length,
            side,
            address: address.octets(),
        })),
    }
}

/// Returns the prefix in a key of either address family.
fn prefix_of(key: &[u8]) -> Option<Prefix> {
    let (prefix_length, address) = if key.len() == size_of::<Key4>() {
        from_bytes(key).map(|key: Key4| (key.prefix_length, IpAddr::from(key.address)))?
    } else {
        from_bytes(key).map(|key: Key6| (key.prefix_length, IpAddr::from(key.address)))?
    };
    let length = prefix_length.checked_sub(SIDE_BITS)?;
    Prefix::containing(address, length.try_into().ok()?)
}

impl Trie {
    fn new(
        name: &'static str,
        map: &Map,
        key_bytes: usize,
        value_bytes: usize,
    ) -> Result<Self, LoadError> {
        let Map::LpmTrie(data) = map else {
            return Err(refused(name, io::Error::from(io::ErrorKind::InvalidData)));
        };
        let failed = |source| refused(name, source);
        let map = data.fd().as_fd().try_clone_to_owned().map_err(failed)?;
        let info: sys::MapInfo = sys::info(map.as_fd()).map_err(failed)?;
        if (info.key_size as usize, info.value_size as usize) != (key_bytes, value_bytes) {
            return Err(failed(io::ErrorKind::InvalidData.into()));
        }
        Ok(Self {
            name,
            map,
            key_bytes,
            value_bytes,
        })
    }

    fn failed(&self) -> impl Fn(io::Error) -> DataplaneError {
        let what = self.name;
        move |source| DataplaneError::System { what, source }
    }

    fn update(&self, keys: &[u8], values: &[u8]) -> Result<(), DataplaneError> {
        let count = keys.len() / self.key_bytes;
        // SAFETY: `new` checked the lengths of keys and values, and there are `count` of each.
        let updated = unsafe { sys::update_batch(self.map.as_fd(), keys, values, count) };
        updated.map_err(self.failed())
    }

    fn delete(&self, keys: &[u8]) -> Result<(), DataplaneError> {
        for keys in keys.chunks(MAX_BATCH_ENTRIES * self.key_bytes) {
            let count = keys.len() / self.key_bytes;
            // SAFETY: as in `update`.
            let deleted = unsafe { sys::delete_batch(self.map.as_fd(), keys, count) };
            deleted.map_err(self.failed())?;
        }
        Ok(())
    }

    /// Returns the keys and the values of one side. This takes longer than writing them.
    fn find(&self, side: u32) -> Result<(Vec<u8>, Vec<u8>), DataplaneError> {
        // All keys are read before any is removed, since removal changes their order.
        let (mut own_keys, mut own_values) = (Vec::new(), Vec::new());
        let mut at = vec![0; self.key_bytes];
        let mut is_first = true;
        let mut keys = vec![0; MAX_BATCH_ENTRIES * self.key_bytes];
        let mut values = vec![0; MAX_BATCH_ENTRIES * self.value_bytes];
        loop {
            // SAFETY: as in `update`; the buffers have room for this number of entries.
            let read = unsafe {
                let at = (&mut at[..], is_first);
                sys::read_batch(
                    self.map.as_fd(),
                    at,
                    &mut keys,
                    &mut values,
                    MAX_BATCH_ENTRIES,
                )
            };
            let (count, is_end) = read.map_err(self.failed())?;
            is_first = false;
            let found = keys.chunks_exact(self.key_bytes).take(count);
            for (key, value) in found.zip(values.chunks_exact(self.value_bytes)) {
                if key[size_of::<u32>()..].starts_with(&side.to_ne_bytes()) {
                    own_keys.extend_from_slice(key);
                    own_values.extend_from_slice(value);
                }
            }
            if is_end {
                return Ok((own_keys, own_values));
            }
        }
    }
}

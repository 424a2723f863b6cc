//! Reads many values of an array with one system call.
//!
//! A tick reads the counters of every limit with a lease. With one call for each, these calls are most of a
//! daemon's work on an idle host. `BPF_MAP_LOOKUP_BATCH` supports per-CPU arrays since Linux 5.13, and returns
//! values in the order of their keys (`generic_map_lookup_batch` in `kernel/bpf/syscall.c`).

use std::{
    collections::HashMap,
    io,
    marker::PhantomData,
    ops::RangeInclusive,
    os::fd::{AsFd as _, OwnedFd},
    path::Path,
};

use weir_abi::{CounterKey, Plain, bytes_of, from_bytes};

use crate::{
    error::{LoadError, file_error, refused},
    raw, sys,
};

/// Largest gap between two values, in bytes, that are still read together: a system call costs as much as
/// copying a few thousand bytes.
const MAX_READ_GAP: usize = 4_096;
/// Approximate number of bytes in one call. At least one key is read.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// A per-CPU array of counters, with the hash map for the keys beyond its end.
pub(crate) struct Batch<T> {
    map: OwnedFd,
    entries: u32,
    more: OwnedFd,
    cpus: usize,
    value: PhantomData<T>,
}

impl<T: Plain + Default> Batch<T> {
    /// Opens the array and the hash map that are pinned at these paths.
    pub(crate) fn open(path: &Path, more: &Path) -> Result<Self, LoadError> {
        let map = sys::open_pinned(path).map_err(|source| file_error(path, source))?;
        let info: sys::MapInfo =
            sys::info(map.as_fd()).map_err(|source| file_error(path, source))?;
        let is_such = info.kind == sys::PER_CPU_ARRAY
            && info.key_size as usize == size_of::<u32>()
            && info.value_size as usize == size_of::<T>()
            && size_of::<T>().is_multiple_of(8);
        if !is_such {
            let source = io::Error::from(io::ErrorKind::InvalidData);
            return Err(refused(&path.display().to_string(), source));
        }
        let cpus =
            aya::util::nr_cpus().map_err(|(path, source)| file_error(path.as_ref(), source))?;
        Ok(Self {
            map,
            entries: info.max_entries,
            more: sys::open_pinned(more).map_err(|source| file_error(more, source))?,
            cpus: cpus.get() as usize,
            value: PhantomData,
        })
    }

    /// Reads the values of these keys. Calls `found` for each, in the order of keys, with the key's index in
    /// `keys` and at most one value for each CPU.
    ///
    /// # Errors
    ///
    /// The error of the system call. `found` may have been called for some of the keys.
    pub(crate) fn read(&self, keys: &[u32], mut found: impl FnMut(usize, &[T])) -> io::Result<()> {
        let mut places: Vec<usize> = (0..keys.len()).collect();
        places.sort_unstable_by_key(|place| keys[*place]);
        let beyond = places.split_off(places.partition_point(|place| keys[*place] < self.entries));
        let bytes = self.cpus * size_of::<T>();
        let step = 1 + MAX_READ_GAP / bytes;
        let is_near = |one: &usize, next: &usize| (keys[*next] - keys[*one]) as usize <= step;
        let mut values = Vec::new();
        for near in places.chunk_by(is_near) {
            for part in near.chunks((MAX_BATCH_BYTES / bytes / step).max(1)) {
                let (first, last) = (keys[part[0]], keys[part[part.len() - 1]]);
                self.read_range(first..=last, &mut values)?;
                for place in part {
                    let from = (keys[*place] - first) as usize * self.cpus;
                    found(*place, &values[from..from + self.cpus]);
                }
            }
        }
        if !beyond.is_empty() {
            let mut more: HashMap<u32, Vec<T>> = HashMap::new();
            for (key, value) in raw::counters_of_cpus(self.more.as_fd())? {
                more.entry(key.index)
                    .or_default()
                    .extend(from_bytes::<T>(&value));
            }
            for place in beyond {
                found(place, more.get(&keys[place]).map_or(&[], Vec::as_slice));
            }
        }
        Ok(())
    }

    /// Clears the counters of keys that no packet uses.
    pub(crate) fn reset(&self, keys: &[u32]) -> io::Result<()> {
        let (mut beyond, within): (Vec<u32>, Vec<u32>) =
            keys.iter().partition(|key| **key >= self.entries);
        let zeros = vec![0; self.cpus * size_of::<T>() / size_of::<u64>()];
        for key in within {
            // SAFETY: `open` checked the sizes of keys and values, and there is one value for each CPU.
            unsafe { sys::update(self.map.as_fd(), key, &zeros)? };
        }
        if beyond.is_empty() {
            return Ok(());
        }
        beyond.sort_unstable();
        let entries = raw::counters_of_cpus(self.more.as_fd())?;
        let keys = entries
            .iter()
            .map(|(key, _)| key)
            .filter(|key| beyond.binary_search(&key.index).is_ok());
        let keys = Vec::from_iter(keys.flat_map(bytes_of).copied());
        // SAFETY: these are whole keys of the map.
        unsafe {
            sys::delete_batch(
                self.more.as_fd(),
                &keys,
                keys.len() / size_of::<CounterKey>(),
            )
        }
    }

    fn read_range(&self, keys: RangeInclusive<u32>, values: &mut Vec<T>) -> io::Result<()> {
        let (first, count) = (*keys.start(), keys.count());
        values.clear();
        values.resize(count * self.cpus, T::default());
        let mut read = vec![0; count];
        // SAFETY: `open` checked the sizes of keys and values. The buffer has room for one value per key and
        // CPU, and any bytes are a valid value.
        unsafe {
            sys::lookup_batch(
                self.map.as_fd(),
                first,
                &mut read,
                values.as_mut_ptr().cast(),
            )?
        };
        Ok(())
    }
}

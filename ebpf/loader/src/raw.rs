//! Access to maps of words, independent of their layout.

use std::{
    io,
    os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd},
    path::Path,
    ptr::NonNull,
    sync::atomic::AtomicU64,
};

use weir_abi::{CounterKey, from_bytes};

use crate::sys;

const WORD: usize = size_of::<u64>();

/// A pinned map with integer keys, whose values are words.
#[derive(Debug)]
pub(crate) struct WordMap {
    fd: OwnedFd,
    info: sys::MapInfo,
    /// Number of values for each key.
    copies: usize,
}

impl WordMap {
    /// Opens a map.
    ///
    /// # Errors
    ///
    /// The error of the system call; [`io::ErrorKind::InvalidData`] if it is not a map of words.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let fd = sys::open_pinned(path)?;
        let info: sys::MapInfo = sys::info(fd.as_fd())?;
        let of_words = info.value_size > 0 && (info.value_size as usize).is_multiple_of(WORD);
        if info.key_size as usize != size_of::<u32>() || !of_words {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let copies = if info.kind == sys::PER_CPU_ARRAY {
            aya::util::nr_cpus().map_err(|(_, source)| source)?.get() as usize
        } else {
            1
        };
        Ok(Self { fd, info, copies })
    }

    /// Returns the kernel's id of the map, which is the same for all its pins.
    pub(crate) const fn id(&self) -> u32 {
        self.info.id
    }

    /// Returns the number of entries for which the map has room.
    pub(crate) const fn entries(&self) -> u32 {
        self.info.max_entries
    }

    /// Returns the number of words in a value.
    pub(crate) const fn words(&self) -> usize {
        self.info.value_size as usize / WORD
    }

    /// Returns the value of a key; `None` if the key does not exist. Per-CPU values are added word by word.
    pub(crate) fn sum(&self, key: u32) -> io::Result<Option<Vec<u64>>> {
        let words = self.words();
        let mut values = vec![0; words * self.copies];
        // SAFETY: `open` checked that keys are integers, and the buffer has room for all values.
        match unsafe { sys::lookup(self.fd.as_fd(), key, &mut values) } {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        }
        let mut sum = vec![0; words];
        for value in values.chunks_exact(words) {
            add(&mut sum, value);
        }
        Ok(Some(sum))
    }

    /// Sets the value of a key. Missing words in `value` are set to zero.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::InvalidInput`] for a per-CPU map.
    pub(crate) fn set(&self, key: u32, value: &[u64]) -> io::Result<()> {
        if self.copies != 1 {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let mut fitted = value.to_vec();
        fitted.resize(self.words(), 0);
        // SAFETY: `open` checked that keys are integers, and the value has the map's size.
        unsafe { sys::update(self.fd.as_fd(), key, &fitted) }
    }

    /// Maps the map's memory, which the kernel's programs continue to use.
    ///
    /// # Errors
    ///
    /// If the map was not created for that.
    pub(crate) fn memory(&self) -> io::Result<MappedWords> {
        let words = self.entries() as usize * self.words();
        // SAFETY: this is a new mapping, at an address that the kernel chooses.
        let address = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                words * WORD,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_SHARED | libc::MAP_POPULATE,
                self.fd.as_raw_fd(),
                0,
            )
        };
        if address == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let address = NonNull::new(address.cast()).ok_or(io::ErrorKind::InvalidData)?;
        Ok(MappedWords { address, words })
    }
}

/// Returns all entries of a hash map of counters, whose values may have any size.
pub(crate) fn counters_of_cpus(map: BorrowedFd<'_>) -> io::Result<Vec<(CounterKey, Vec<u8>)>> {
    const ENTRIES_PER_CALL: usize = 256;
    const KEY_BYTES: usize = size_of::<CounterKey>();
    let info: sys::MapInfo = sys::info(map)?;
    if info.key_size as usize != KEY_BYTES || info.kind != sys::HASH {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let value_bytes = info.value_size as usize;
    let mut keys = vec![0; ENTRIES_PER_CALL * KEY_BYTES];
    let mut values = vec![0; ENTRIES_PER_CALL * value_bytes];
    let mut entries = Vec::new();
    let mut at = [0; KEY_BYTES];
    let mut is_first = true;
    loop {
        // SAFETY: the buffers have room for this number of entries of the map's sizes.
        let (count, is_end) = unsafe {
            sys::read_batch(
                map,
                (&mut at, is_first),
                &mut keys,
                &mut values,
                ENTRIES_PER_CALL,
            )?
        };
        is_first = false;
        let pairs = keys
            .chunks(KEY_BYTES)
            .zip(values.chunks(value_bytes))
            .take(count);
        entries.extend(pairs.filter_map(|(key, value)| Some((from_bytes(key)?, value.to_vec()))));
        if is_end {
            return Ok(entries);
        }
    }
}

/// Adds two values word by word. The result has the length of the longer one.
pub(crate) fn add(sum: &mut Vec<u64>, value: &[u64]) {
    sum.resize(sum.len().max(value.len()), 0);
    for (sum, word) in sum.iter_mut().zip(value) {
        *sum = sum.wrapping_add(*word);
    }
}

/// The memory of a map.
pub(crate) struct MappedWords {
    address: NonNull<AtomicU64>,
    words: usize,
}

// SAFETY: the mapping belongs to the process, and contains only atomics.
unsafe impl Send for MappedWords {}
// SAFETY: as above.
unsafe impl Sync for MappedWords {}

impl std::ops::Deref for MappedWords {
    type Target = [AtomicU64];

    fn deref(&self) -> &[AtomicU64] {
        // SAFETY: the mapping exists as long as `self`, begins at a page, and is shared with the kernel, which
        // atomics allow.
        unsafe { std::slice::from_raw_parts(self.address.as_ptr(), self.words) }
    }
}

impl Drop for MappedWords {
    fn drop(&mut self) {
        // SAFETY: `self` owns this mapping.
        unsafe { libc::munmap(self.address.as_ptr().cast(), self.words * WORD) };
    }
}

#[cfg(test)]
mod tests {
    use super::add;

    #[test]
    fn sums_have_the_length_of_the_longer_value() {
        let mut sum = vec![1, 2];
        add(&mut sum, &[10, 20, 30]);
        add(&mut sum, &[u64::MAX]);
        assert_eq!(sum, [10, 22, 30]);
    }
}

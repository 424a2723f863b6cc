//! The array of the XDP programs that come after Weir.

use std::{
    fs,
    os::fd::{AsFd as _, AsRawFd as _, OwnedFd},
};

use aya::maps::MapType;
use tracing::warn;
use weir_abi::maps::MAX_CHAIN_LENGTH;

use crate::{
    error::LoadError,
    options::Chain,
    sys::{self, Instruction},
};

/// Number of entries of an array that Weir creates.
const NEW_LENGTH: u32 = 8;

impl Chain {
    /// Creates the array if it is missing, and checks that Weir can use it. Returns the number of its entries.
    pub(crate) fn prepare(&self) -> Result<u32, LoadError> {
        let array = match self.path.try_exists() {
            Ok(false) => self.create()?,
            _ => self.open()?,
        };
        let info: sys::MapInfo = sys::info(array.as_fd()).map_err(|error| self.unusable(error))?;
        if !takes_program(&array, self.has_frags) {
            let wanted = !self.has_frags;
            return Err(self.unusable(match takes_program(&array, wanted) {
                true => format!(
                    "it is for programs {} support for fragments (xdp.frags), and the kernel chains only programs that \
                     agree about that; set `chain_frags = {wanted}`, or use a new array",
                    if wanted { "with" } else { "without" }
                ),
                false => "it is for programs of another type than XDP".to_owned(),
            }));
        }
        if info.max_entries as usize > MAX_CHAIN_LENGTH {
            warn!(
                "packets reach only the first {MAX_CHAIN_LENGTH} of the {} entries of {}",
                info.max_entries,
                self.path.display()
            );
        }
        Ok(info.max_entries)
    }

    /// Returns an error if the path is known to be unusable. It changes nothing, and sees nothing without privileges.
    pub(crate) fn check(&self) -> Result<(), LoadError> {
        match sys::open_pinned(&self.path) {
            Ok(_) => self.open().map(drop),
            Err(_) => Ok(()),
        }
    }

    fn create(&self) -> Result<OwnedFd, LoadError> {
        let created = sys::create_program_array(NEW_LENGTH).and_then(|array| {
            if let Some(directory) = self
                .path
                .parent()
                .filter(|directory| crate::pins::is_below_bpffs(directory))
            {
                fs::create_dir_all(directory)?;
            }
            sys::pin(array.as_fd(), &self.path).map(|()| array)
        });
        created.map_err(|error| {
            self.unusable(format!(
                "it cannot be pinned ({error}); choose a path in a BPF file system, without dots"
            ))
        })
    }

    /// Opens the pin if it is an array of programs.
    fn open(&self) -> Result<OwnedFd, LoadError> {
        let pinned = sys::open_pinned(&self.path);
        let pinned = pinned
            .map_err(|error| self.unusable(format!("it is no pinned BPF object ({error})")))?;
        // The kernel describes programs and links through the same call as maps, so only the descriptor tells.
        let object = fs::read_link(format!("/proc/thread-self/fd/{}", pinned.as_raw_fd()))
            .unwrap_or_default();
        let found = match object.to_string_lossy().strip_prefix("anon_inode:") {
            Some("bpf-prog") => "a program".to_owned(),
            Some("bpf_link") => "a link".to_owned(),
            _ => {
                let info: sys::MapInfo =
                    sys::info(pinned.as_fd()).map_err(|error| self.unusable(error))?;
                if info.kind == sys::PROGRAM_ARRAY {
                    return Ok(pinned);
                }
                let kind =
                    aya::maps::MapInfo::from_pin(&self.path).and_then(|info| info.map_type());
                format!(
                    "a map of the kind {}",
                    kind.map_or_else(|_| info.kind.to_string(), kind_name)
                )
            }
        };
        Err(self.unusable(format!(
            "it is {found}, expected a prog_array; choose another path"
        )))
    }

    fn unusable(&self, reason: impl ToString) -> LoadError {
        LoadError::UnusableChain {
            path: self.path.clone(),
            reason: reason.to_string(),
        }
    }
}

/// Returns a kind in the manner of `bpftool`, such as `lru_hash`.
fn kind_name(kind: MapType) -> String {
    let mut name = String::new();
    for letter in format!("{kind:?}").replace("PerCpu", "Percpu").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

/// Returns true if an XDP program may use the array. The first one that does decides that for the array's life.
fn takes_program(array: &OwnedFd, has_frags: bool) -> bool {
    const LOAD_MAP: u8 = 0x18;
    let first_half = Instruction {
        code: LOAD_MAP,
        registers: 0x12,
        offset: 0,
        constant: array.as_raw_fd(),
    };
    let second_half = Instruction {
        code: 0,
        registers: 0,
        offset: 0,
        constant: 0,
    };
    sys::accepts_xdp(&[first_half, second_half], has_frags)
}

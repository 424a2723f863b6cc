//! The loaded programs. Those of an earlier daemon are reused if this daemon would load exactly the same.
//!
//! The verifier needs about a second of CPU time for the programs. Without reuse, a restarted daemon would wait
//! that long while its leases expire.
//!
//! A symbolic link beside the pinned programs describes their source and their ids, since bpffs has no regular
//! files. It is only valid while the ids match the pinned programs, so it becomes invalid if a version that
//! does not know the link pins other ones. The programs' maps must still be the pinned ones too, because a
//! daemon would otherwise write to maps that the programs do not read.

use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::fs::symlink,
    },
    path::PathBuf,
};

use weir_abi::maps;

use crate::{
    error::{LoadError, file_error},
    options::{Clock, LoadOptions},
    pins::PinDirectory,
    sys,
};

/// The programs, through open descriptors.
pub(crate) struct Programs {
    pub(crate) decide: OwnedFd,
    pub(crate) install: OwnedFd,
    pub(crate) sweep: OwnedFd,
}

/// The name of the symbolic link.
const LOADED: &str = "loaded";

impl Programs {
    /// Pins the programs and their description, for the next start of this version, and for other versions, which
    /// need the programs to take over, or to go back.
    pub(crate) fn pin(&self, pins: &PinDirectory, options: &LoadOptions) -> Result<(), LoadError> {
        for (name, program) in [
            (maps::XDP_PROGRAM, &self.decide),
            (maps::INSTALL_PROGRAM, &self.install),
            (maps::SWEEP_PROGRAM, &self.sweep),
        ] {
            let (path, new) = (pins.pin(name), pins.pin(&format!("{name}-new")));
            // Remains of a run that was killed at this point.
            let _ = fs::remove_file(&new);
            let pinned = sys::pin(program.as_fd(), &new).and_then(|()| fs::rename(&new, &path));
            pinned.map_err(|source| file_error(&path, source))?;
        }
        let path = pins.pin(LOADED);
        let written = self.description(pins, options).and_then(|text| {
            let new = pins.pin(&format!("{LOADED}-new"));
            let _ = fs::remove_file(&new);
            symlink(text, &new).and_then(|()| fs::rename(&new, &path))
        });
        written.map_err(|source| file_error(&path, source))
    }

    /// Returns the pinned programs if their description matches the present options.
    pub(crate) fn pinned(pins: &PinDirectory, options: &LoadOptions) -> Option<Self> {
        // The clock for tests is a map that is not pinned.
        if options.clock != Clock::Boot {
            return None;
        }
        let written = fs::read_link(pins.pin(LOADED)).ok()?;
        let open = |name| sys::open_pinned(&pins.pin(name)).ok();
        let programs = Self {
            decide: open(maps::XDP_PROGRAM)?,
            install: open(maps::INSTALL_PROGRAM)?,
            sweep: open(maps::SWEEP_PROGRAM)?,
        };
        let expected = programs.description(pins, options).ok()?;
        (written == expected).then_some(programs)
    }

    /// Describes the source, the ids and the maps of the programs.
    fn description(&self, pins: &PinDirectory, options: &LoadOptions) -> io::Result<PathBuf> {
        let LoadOptions {
            management,
            clock,
            sizes,
            // These options do not change the programs.
            interfaces: _,
            group: _,
            bpffs: _,
            mode: _,
            policy: _,
            membership_end: _,
        } = options;
        // This hash only tells versions apart; nobody but root can write here.
        let mut hasher = DefaultHasher::new();
        weir_object::OBJECT.hash(&mut hasher);
        format!("{management:?} {clock:?} {sizes:?}").hash(&mut hasher);
        let mut used = Vec::new();
        for program in [&self.decide, &self.install, &self.sweep] {
            used.push(sys::maps_of(program.as_fd())?);
        }
        for name in maps::PINNED {
            let pinned = sys::open_pinned_read_only(&pins.pin(name))?;
            let id = sys::info::<sys::MapInfo>(pinned.as_fd())?.id;
            for by_program in &used {
                (name, by_program.contains(&id)).hash(&mut hasher);
            }
        }
        let made_from = hasher.finish();
        let id = |program| sys::info::<sys::ProgramInfo>(program).map(|info| info.id);
        let decide = id(self.decide.as_fd())?;
        let install = id(self.install.as_fd())?;
        let sweep = id(self.sweep.as_fd())?;
        Ok(format!("{made_from:016x}-{decide}-{install}-{sweep}").into())
    }
}

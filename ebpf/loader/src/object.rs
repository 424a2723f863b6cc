//! The embedded object in the kernel: its maps and programs.

use std::{
    fs, io,
    os::fd::{AsFd as _, BorrowedFd, OwnedFd},
    path::Path,
};

use aya::{
    Ebpf, EbpfLoader,
    maps::{Array, Map, MapData},
    programs::{Program, ProgramError},
};
use weir_abi::{SweepRequest, bytes_of, maps};

use crate::{
    attachment::Place,
    calls::linked_object,
    error::{LoadError, file_error, refused},
    kernel_types::PacketRecord,
    management_maps::{self, Change, ManagementMaps, Sources},
    memory,
    options::{Chain, Clock, LoadOptions, Sizes},
    pins::PinDirectory,
    programs::{INTERFACE_MAPS, Programs, ephemeral_ports},
    shape::shape,
    sys,
    typed::typed,
    undo::Undo,
};

/// The loaded programs, and those that can still be loaded with the same maps.
pub(crate) struct Object {
    programs: Programs,
    /// Their [`management_maps::MAPS`].
    allow_list: [OwnedFd; 4],
    /// Their [`INTERFACE_MAPS`].
    interfaces: [OwnedFd; 2],
    /// `None` for the programs of an earlier daemon.
    unloaded: Option<Unloaded>,
    test_clock: Option<Array<MapData, u64>>,
}

/// The rest of the object.
struct Unloaded {
    object: Ebpf,
    /// The program for XDP.
    xdp: &'static str,
}

impl Object {
    /// Loads the object, with the maps that are pinned in this directory. Missing ones are created and pinned.
    pub(crate) fn load(
        pins: &PinDirectory,
        options: &LoadOptions,
        undo: &mut Undo,
    ) -> Result<Self, LoadError> {
        let mut object = load_object(PacketRecord::of_this_kernel(), pins, options, undo)?;
        let programs = Programs {
            install: load_program(&mut object, maps::INSTALL_PROGRAM)?,
            sweep: load_program(&mut object, maps::SWEEP_PROGRAM)?,
            attachable: Default::default(),
        };
        let allow_list = own_maps(management_maps::MAPS, |name, _| descriptor(&object, name))?;
        let interfaces = own_maps(INTERFACE_MAPS, |name, _| descriptor(&object, name))?;
        ManagementMaps::open(&allow_list)?.write(&options.allow_list().compile()?)?;
        let test_clock = match options.clock {
            Clock::Boot => None,
            Clock::Test => Some(open_array(&object, maps::TEST_CLOCK)?),
        };
        let xdp = match &options.chain {
            None => maps::XDP_PROGRAM,
            Some(chain) if chain.has_frags => maps::CHAIN_FRAGS_PROGRAM,
            Some(_) => maps::CHAIN_PROGRAM,
        };
        Ok(Self {
            programs,
            allow_list,
            interfaces,
            unloaded: Some(Unloaded { object, xdp }),
            test_clock,
        })
    }

    /// Returns the program for a place, which the kernel verifies at the first call.
    ///
    /// # Errors
    ///
    /// [`LoadError::NotLoaded`] if the earlier daemon did not need it. All programs must come from one load, since they
    /// share maps that are not pinned.
    pub(crate) fn program(&mut self, place: Place) -> Result<BorrowedFd<'_>, LoadError> {
        let program = &mut self.programs.attachable[place as usize];
        if let (None, Some(unloaded)) = (&program, &mut self.unloaded) {
            let name = if place == Place::Xdp {
                unloaded.xdp
            } else {
                place.program()
            };
            *program = Some(load_program(&mut unloaded.object, name)?);
        }
        self.programs.at(place).ok_or(LoadError::NotLoaded)
    }

    /// Returns the programs that an earlier daemon loaded, if this one would load the same.
    pub(crate) fn pinned(pins: &PinDirectory, options: &LoadOptions) -> Option<Self> {
        let programs = Programs::pinned(pins, options)?;
        let open = |name: &str, pin: &str| {
            sys::open_pinned(&pins.pin(pin)).map_err(|source| refused(name, source))
        };
        let fits = |name: &str| check_shape(name, options.sizes, &pins.pin(name)).is_ok();
        maps::PINNED.iter().all(|name| fits(name)).then_some(Self {
            programs,
            allow_list: own_maps(management_maps::MAPS, open).ok()?,
            interfaces: own_maps(INTERFACE_MAPS, open).ok()?,
            unloaded: None,
            test_clock: None,
        })
    }

    /// Begins to give the programs the allow-list of the options. Returns `None` if they have it.
    pub(crate) fn change_allow_list(
        &self,
        options: &LoadOptions,
    ) -> Result<Option<Change>, LoadError> {
        let new = options.allow_list().compile()?;
        Change::begin(ManagementMaps::open(&self.allow_list)?, new)
    }

    /// Opens the sources of the programs' allow-list.
    pub(crate) fn allowed_sources(&self) -> Result<Sources, LoadError> {
        Ok(ManagementMaps::open(&self.allow_list)?.into_sources())
    }

    /// Opens one of the [`INTERFACE_MAPS`].
    pub(crate) fn interface_map(&self, name: &str) -> Result<MapData, LoadError> {
        let mut all = INTERFACE_MAPS.iter().zip(&self.interfaces);
        let (_, map) = all
            .find(|((one, _), _)| *one == name)
            .ok_or_else(|| absent(name))?;
        let map = map.try_clone().map_err(|source| refused(name, source))?;
        MapData::from_fd(map).map_err(|source| refused(name, source))
    }

    /// Pins the programs with their own maps, for the next start.
    pub(crate) fn pin(&self, pins: &PinDirectory, options: &LoadOptions) -> Result<(), LoadError> {
        let allow_list = management_maps::MAPS.iter().zip(&self.allow_list);
        for ((_, name), map) in allow_list.chain(INTERFACE_MAPS.iter().zip(&self.interfaces)) {
            pins.replace_pin(name, map.as_fd())?;
        }
        self.programs.pin(pins, options)
    }

    pub(crate) const fn programs(&self) -> &Programs {
        &self.programs
    }

    /// Returns the map of the clock for tests.
    pub(crate) const fn take_test_clock(&mut self) -> Option<Array<MapData, u64>> {
        self.test_clock.take()
    }

    /// Initialises a new key table, which has no seed yet: draws a seed, and marks every slot as expired for
    /// the present clock.
    pub(crate) fn sweep_new_table(
        &self,
        pins: &PinDirectory,
        sizes: Sizes,
    ) -> Result<(), LoadError> {
        let name = maps::KEY_SEED;
        let path = pins.pin(name);
        let open = || sys::open_pinned(&path).map_err(|source| file_error(&path, source));
        let map = MapData::from_fd(open()?).map_err(|source| refused(name, source))?;
        let mut seed: Array<MapData, u64> = typed(name, Map::Array(map))?;
        if seed.get(&0, 0).map_err(|source| refused(name, source))? != 0 {
            return Ok(());
        }
        self.sweep_table(sizes)?;
        let drawn = sys::random().map_err(|source| refused(name, source))?;
        // The seed is written last, because it marks the table as initialised.
        seed.set(0, &(drawn | 1), 0)
            .map_err(|source| refused(name, source))?;
        sys::freeze(open()?.as_fd()).map_err(|source| refused(name, source))
    }

    /// Frees all expired slots of the key table.
    pub(crate) fn sweep_table(&self, sizes: Sizes) -> Result<(), LoadError> {
        sweep_all(self.programs.sweep.as_fd(), sizes).map_err(|source| refused(maps::KEYS, source))
    }
}

fn load_object(
    record: Option<PacketRecord>,
    pins: &PinDirectory,
    options: &LoadOptions,
    undo: &mut Undo,
) -> Result<Ebpf, LoadError> {
    let switch = u32::from(options.clock == Clock::Test);
    let key_line_mask = options.sizes.key_lines() - 1;
    let known_line_mask = options.sizes.known_lines - 1;
    let mut loader = EbpfLoader::new();
    loader.override_global(maps::TEST_CLOCK_SWITCH, &switch, true);
    loader.override_global(maps::KEY_LINE_MASK, &key_line_mask, true);
    loader.override_global(maps::KNOWN_LINE_MASK, &known_line_mask, true);
    let flags_offset = record.map_or(0, |record| record.flags);
    loader.override_global(maps::PACKET_FLAGS_OFFSET, &flags_offset, true);
    let ports = ephemeral_ports();
    loader.override_global(maps::EPHEMERAL_PORTS, &ports, true);
    let chain_entries = options.chain.as_ref().map_or(Ok(0), Chain::prepare)?;
    let chain_length = chain_entries.min(maps::MAX_CHAIN_LENGTH as u32);
    loader.override_global(maps::CHAIN_LENGTH, &chain_length, true);
    if let Some(chain) = &options.chain {
        loader.map_pin_path(maps::CHAIN, &chain.path);
        loader.map_max_entries(maps::CHAIN, chain_entries);
    }
    for name in [
        maps::LIMITS,
        maps::COUNTERS,
        maps::MORE_COUNTERS,
        maps::GROUP_COUNTERS,
        maps::MORE_GROUP_COUNTERS,
        maps::INHERITED_COUNTERS,
        maps::RULES,
        maps::KEYS,
        maps::KNOWN,
    ] {
        // aya refuses a pinned map with another number of entries, and the CPUs may have changed since its creation.
        let path = pins.pin(name);
        let entries = match path.exists() {
            true => pinned_info(&path)?.max_entries,
            false => memory::entries(name, options.sizes, options.cpus),
        };
        loader.map_max_entries(name, entries);
    }
    for name in maps::PINNED {
        let path = pins.pin(name);
        if !path.exists() {
            let path = path.clone();
            undo.push(move || drop(fs::remove_file(path)));
        }
        loader.map_pin_path(name, path);
    }
    check_shapes(pins, options.sizes)?;
    loader
        .load(&linked_object(record))
        .map_err(|source| refused("the maps", source))
}

fn pinned_info(path: &Path) -> Result<sys::MapInfo, LoadError> {
    let info = sys::open_pinned(path).and_then(|pinned| sys::info(pinned.as_fd()));
    info.map_err(|source| file_error(path, source))
}

/// Checks that the pinned maps have the shapes that this version's object creates.
pub(crate) fn check_shapes(pins: &PinDirectory, sizes: Sizes) -> Result<(), LoadError> {
    let paths = maps::PINNED.map(|name| (name, pins.pin(name)));
    let mut pinned = paths.iter().filter(|(_, path)| path.exists());
    pinned.try_for_each(|(name, path)| check_shape(name, sizes, path))
}

pub(crate) fn check_shape(name: &str, sizes: Sizes, path: &Path) -> Result<(), LoadError> {
    let found = pinned_info(path)?;
    let (key, value, entries) = shape(name, sizes);
    // The programs work with any part of the counters in their arrays.
    let has_entries = found.max_entries == entries || memory::DEPEND_ON_CPUS.contains(&name);
    if (found.key_size, found.value_size) == (key, value) && has_entries {
        return Ok(());
    }
    Err(LoadError::OtherLayout {
        path: path.to_owned(),
        found: format!(
            "{} entries of {} + {} bytes",
            found.max_entries, found.key_size, found.value_size
        ),
        expected: format!("{entries} entries of {key} + {value} bytes"),
    })
}

fn sweep_all(program: BorrowedFd<'_>, sizes: Sizes) -> io::Result<()> {
    let most = SweepRequest::MAX_LINES;
    for first_line in (0..sizes.key_lines()).step_by(most as usize) {
        let request = SweepRequest::new(first_line, most);
        sys::test_run(program, &mut bytes_of(&request).to_vec())?;
    }
    Ok(())
}

/// Opens maps by their names and the names of their pins.
fn own_maps<const N: usize>(
    names: [(&str, &str); N],
    open: impl Fn(&str, &str) -> Result<OwnedFd, LoadError>,
) -> Result<[OwnedFd; N], LoadError> {
    let opened: Result<Vec<_>, _> = names.iter().map(|(name, pin)| open(name, pin)).collect();
    Ok(opened?.try_into().expect("one map for each name"))
}

/// Opens a map of the object again. The object must keep its own descriptor, since the programs that are not loaded yet
/// contain that number.
fn descriptor(object: &Ebpf, name: &str) -> Result<OwnedFd, LoadError> {
    let Some(Map::Array(data) | Map::LpmTrie(data) | Map::HashMap(data)) = object.map(name) else {
        return Err(absent(name));
    };
    let fd = data.fd().as_fd().try_clone_to_owned();
    fd.map_err(|source| refused(name, source))
}

fn open_array<V: aya::Pod>(object: &Ebpf, name: &str) -> Result<Array<MapData, V>, LoadError> {
    let data = MapData::from_fd(descriptor(object, name)?);
    typed(
        name,
        Map::Array(data.map_err(|source| refused(name, source))?),
    )
}

fn load_program(object: &mut Ebpf, name: &str) -> Result<OwnedFd, LoadError> {
    let program = object.program_mut(name).ok_or_else(|| absent(name))?;
    load_with_retries(program).map_err(|source| refused(name, source))?;
    let fd = program.fd().map_err(|source| refused(name, source))?;
    fd.as_fd()
        .try_clone_to_owned()
        .map_err(|source| refused(name, source))
}

/// Maximum number of attempts to load a program. The verifier returns `EAGAIN` if a signal is pending for the
/// thread (`bpf_check`, `signal_pending`); libbpf makes as many attempts.
const LOAD_ATTEMPTS: usize = 5;

fn load_with_retries(program: &mut Program) -> Result<(), ProgramError> {
    let mut load = || match program {
        Program::Xdp(program) => program.load(),
        Program::SchedClassifier(program) => program.load(),
        _ => Err(ProgramError::UnexpectedProgramType),
    };
    for _ in 1..LOAD_ATTEMPTS {
        match load() {
            Err(ProgramError::LoadError { io_error, .. })
                if io_error.kind() == io::ErrorKind::WouldBlock => {}
            result => return result,
        }
    }
    load()
}

/// Returns the error for an embedded object without an expected part, which is a defect.
fn absent(name: &str) -> LoadError {
    refused(name, io::Error::from(io::ErrorKind::NotFound))
}

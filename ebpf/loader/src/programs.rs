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
    os::fd::{AsFd as _, BorrowedFd, OwnedFd},
};

use weir_abi::maps;

use crate::{
    attachment::Place,
    error::{LoadError, file_error},
    management_maps,
    options::{Clock, LoadOptions},
    pins::PinDirectory,
    sys,
};

/// The programs, through open descriptors.
pub(crate) struct Programs {
    pub(crate) install: OwnedFd,
    pub(crate) sweep: OwnedFd,
    /// By [`Place`]. Each is loaded only if an interface needs it.
    pub(crate) attachable: [Option<OwnedFd>; Place::ALL.len()],
}

/// The maps about interfaces, each with the name of its pin. Like those of the allow-list, every load has its own.
pub(crate) const INTERFACE_MAPS: [(&str, &str); 2] = [
    (maps::UNSEEN_INTERFACES, "interfaces-unseen"),
    (maps::IPSEC_INTERFACES, "interfaces-ipsec"),
];

/// The name of the symbolic link.
const LOADED: &str = "loaded";

impl Programs {
    /// Returns the program for a place, if it is loaded.
    pub(crate) fn at(&self, place: Place) -> Option<BorrowedFd<'_>> {
        self.attachable[place as usize].as_ref().map(OwnedFd::as_fd)
    }

    /// Returns new descriptors of the same programs.
    pub(crate) fn duplicate(&self) -> io::Result<Self> {
        let [xdp, tc, egress] = Place::ALL.map(|place| {
            self.at(place)
                .map(|one| one.try_clone_to_owned())
                .transpose()
        });
        Ok(Self {
            install: self.install.try_clone()?,
            sweep: self.sweep.try_clone()?,
            attachable: [xdp?, tc?, egress?],
        })
    }

    /// Returns all programs by the names of their pins.
    fn all(&self) -> impl Iterator<Item = (&'static str, Option<BorrowedFd<'_>>)> {
        let requests = [
            (maps::INSTALL_PROGRAM, &self.install),
            (maps::SWEEP_PROGRAM, &self.sweep),
        ];
        let requests = requests.map(|(name, program)| (name, Some(program.as_fd())));
        Place::ALL
            .map(|place| (place.program(), self.at(place)))
            .into_iter()
            .chain(requests)
    }

    /// Pins the programs and their description, for the next start of this version, and for other versions, which
    /// need the programs to take over, or to go back.
    pub(crate) fn pin(&self, pins: &PinDirectory, options: &LoadOptions) -> Result<(), LoadError> {
        for (name, program) in self.all() {
            match program {
                Some(program) => pins.replace_pin(name, program)?,
                None => drop(fs::remove_file(pins.pin(name))),
            }
        }
        let text = self.description(pins, options);
        pins.write_note(
            LOADED,
            &text.map_err(|source| file_error(&pins.pin(LOADED), source))?,
        )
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
            install: open(maps::INSTALL_PROGRAM)?,
            sweep: open(maps::SWEEP_PROGRAM)?,
            attachable: Place::ALL.map(|place| open(place.program())),
        };
        let expected = programs.description(pins, options).ok()?;
        (written.as_os_str() == expected.as_str()).then_some(programs)
    }

    /// Describes the source, the ids and the maps of the programs.
    fn description(&self, pins: &PinDirectory, options: &LoadOptions) -> io::Result<String> {
        let LoadOptions {
            clock,
            sizes,
            chain,
            // These options do not change the programs.
            management: _,
            peers: _,
            interfaces: _,
            group: _,
            owner: _,
            bpffs: _,
            mode: _,
            inside: _,
            may_use_tcx: _,
            cpus: _,
            policy: _,
            membership_end: _,
        } = options;
        // This hash only tells versions apart; nobody but root can write here.
        let mut hasher = DefaultHasher::new();
        weir_object::OBJECT.hash(&mut hasher);
        format!("{clock:?} {sizes:?} {chain:?} {:?}", ephemeral_ports()).hash(&mut hasher);
        let mut used = Vec::new();
        let mut ids = String::new();
        for program in self.all().filter_map(|(_, program)| program) {
            used.push(sys::maps_of(program)?);
            ids += &format!("-{}", sys::info::<sys::ProgramInfo>(program)?.id);
        }
        let names = maps::PINNED
            .into_iter()
            .chain(management_maps::MAPS.map(|(_, pin)| pin))
            .chain(INTERFACE_MAPS.map(|(_, pin)| pin));
        let paths = Vec::from_iter(names.map(|name| pins.pin(name)));
        for path in paths.iter().chain(chain.as_ref().map(|chain| &chain.path)) {
            let id = sys::info::<sys::MapInfo>(sys::open_pinned_read_only(path)?.as_fd())?.id;
            for by_program in &used {
                by_program.contains(&id).hash(&mut hasher);
            }
        }
        Ok(format!("{:016x}{ids}", hasher.finish()))
    }
}

/// Returns the first and the last port that the kernel gives to sockets without one, for IPv4 and IPv6 alike.
pub(crate) fn ephemeral_ports() -> [u32; 2] {
    const DEFAULT: [u32; 2] = [32_768, 60_999];
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let ports = Vec::from_iter(
        range
            .split_whitespace()
            .filter_map(|port| port.parse().ok()),
    );
    ports.try_into().unwrap_or(DEFAULT)
}

//! The interfaces after a start, and their changes since then. Nothing here needs privileges.

use std::collections::BTreeSet;

use tracing::{debug, error, warn};
use weir_abi::maps;

use super::{
    Targets,
    marks::{self, Marks},
    neighbours::Earlier,
    plan::{MISSING, NO_DEFAULT_ROUTE, open_members},
    sightings::Sightings,
    targets::receives_from_outside,
    topology::Topology,
    watch::Watch,
};
use crate::{
    error::LoadError,
    netlink::{self, DefaultRoutes, Link, LinkChanges},
    options::{Hook, LoadOptions},
    pins::PinDirectory,
};

/// The effect of a missing program for leaving packets.
pub(super) const WITHOUT_RECORDS: &str =
    "replies to bound sockets and to `inside` count as other packets";

/// An interface as the start has left it.
#[derive(Debug)]
pub(crate) struct Interface {
    pub(super) name: String,
    pub(super) index: Option<u32>,
    pub(super) protection: Protection,
    /// The program for leaving packets.
    pub(super) egress: Option<Watch>,
    pub(super) notes: Vec<String>,
}

/// The place at which the packets of an interface are limited.
#[derive(Debug)]
pub(super) enum Protection {
    None,
    /// The daemon does not hold this link, so that removing its pin detaches it.
    Xdp {
        hook: Hook,
        program_id: u32,
    },
    Tc {
        watch: Watch,
        earlier: Earlier,
    },
    /// The hook of the interface with this index.
    Through(u32),
}

impl Protection {
    pub(super) const fn own_hook(&self) -> Option<Hook> {
        match self {
            Self::Xdp { hook, .. } => Some(*hook),
            Self::Tc { .. } => Some(Hook::Tc),
            Self::None | Self::Through(_) => None,
        }
    }
}

/// The present state of an interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceState {
    /// Its name in the node file, or the one that it had with its default route. It may have been renamed since.
    pub name: String,
    /// The protection that it has, or the reason why it has none.
    pub condition: Condition,
    /// The hook that it has, had, or was to get first.
    pub hook: Hook,
    /// The details for operators. They are empty for plain native XDP.
    pub reason: String,
}

/// The protection of an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Its packets pass the limits.
    Protected,
    /// It does not exist.
    Missing,
    /// It has refused the program, and another start would find the same.
    Refused,
    /// No start has tried it yet: it has appeared, got a default route, or left the interface that covered it.
    New,
    /// Its program was removed.
    Detached,
}

/// The interfaces that Weir is to protect.
pub struct Coverage {
    interfaces: Vec<Interface>,
    /// The hook that a start tries first.
    preferred: Hook,
    topology: Topology,
    changes: LinkChanges,
    /// True while `topology` may be outdated.
    is_stale: bool,
    routes: Option<DefaultRoutes>,
    inside: Vec<String>,
    inside_marks: Marks,
    sightings: Sightings,
    /// True after an error that was logged, until the next success.
    has_failed: bool,
}

impl std::fmt::Debug for Coverage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(&self.interfaces).finish()
    }
}

impl Coverage {
    /// Creates the coverage, and tells the programs about the interfaces.
    pub(crate) fn new(
        options: &LoadOptions,
        targets: Targets,
        interfaces: Vec<Interface>,
        sightings: Sightings,
        pins: &PinDirectory,
    ) -> Result<Self, LoadError> {
        let is_generic = |one: &&Interface| one.protection.own_hook() == Some(Hook::Generic);
        let generic = interfaces
            .iter()
            .filter(is_generic)
            .filter_map(|one| targets.topology.link(one.index?));
        let mut merging = BTreeSet::new();
        for link in generic.filter(|link| marks::merges(link)) {
            warn!(
                "{} receives merged packets, which generic mode counts as if each had 1,500 bytes; smaller ones exceed \
                 the limits, so use the mode `auto` or `tc`",
                link.name
            );
            merging.insert(link.index);
        }
        let marked = Marks::open(pins, maps::MERGING)?.set(&merging);
        marked.map_err(|source| crate::error::refused(maps::MERGING, source))?;
        let mut coverage = Self {
            interfaces,
            preferred: options.required_hook().unwrap_or(Hook::Native),
            topology: targets.topology,
            changes: targets.changes,
            is_stale: true,
            routes: targets.routes,
            inside: options.inside.clone(),
            inside_marks: Marks::open(pins, maps::INSIDE)?,
            sightings,
            has_failed: false,
        };
        coverage.follow_changes();
        coverage.check_traffic();
        Ok(coverage)
    }

    /// Returns true if the interfaces are those of default routes.
    #[must_use]
    pub const fn follows_routes(&self) -> bool {
        self.routes.is_some()
    }

    /// Reads the changes of interfaces and routes, and marks new interfaces of `inside`. Without changes it takes one or
    /// two system calls.
    pub fn follow_changes(&mut self) {
        let followed = self.read_changes();
        if let (Err(error), false) = (&followed, self.has_failed) {
            error!(%error, "cannot follow the changes of interfaces; will retry");
        }
        self.has_failed = followed.is_err();
    }

    fn read_changes(&mut self) -> Result<(), Box<dyn std::error::Error>> {
        // Routes come first, so that the interface of each is known.
        self.routes.as_mut().map_or(Ok(()), DefaultRoutes::update)?;
        self.is_stale |= self.changes.take();
        if self.is_stale {
            self.topology = Topology(netlink::links()?);
            self.is_stale = false;
            let protected = Vec::from_iter(
                self.interfaces
                    .iter()
                    .filter_map(|one| self.topology.link(one.index?)),
            );
            let inside = marks::inside(&self.inside, &self.topology, &protected);
            self.inside_marks.set(&inside)?;
        }
        Ok(())
    }

    /// Checks that the packets of each interface reach the program. Call it about once a second.
    pub fn check_traffic(&mut self) {
        let hooked = hooked(&self.interfaces, &self.topology);
        if let Err(error) = self.sightings.check(&self.topology, &hooked) {
            // The interface has just gone, or the process has no descriptor. The next check has all the evidence.
            debug!(%error, "cannot compare the counters of the interfaces");
        }
    }

    /// Asks the kernel for the programs, and returns the state of each interface.
    #[must_use]
    pub fn states(&self) -> Vec<InterfaceState> {
        let mut states = Vec::from_iter(
            self.interfaces
                .iter()
                .map(|interface| self.state(interface)),
        );
        let is_known = |link: &&Link| {
            self.interfaces
                .iter()
                .any(|one| one.index == Some(link.index) || one.name == link.name)
        };
        let routed = self.routes.iter().flat_map(DefaultRoutes::interfaces);
        let routed = routed.filter_map(|index| self.topology.link(*index));
        let new = routed.filter(|link| receives_from_outside(link) && !is_known(link));
        states.extend(new.map(|link| InterfaceState {
            name: link.name.clone(),
            condition: Condition::New,
            hook: self.preferred,
            reason: "it has got a default route, and the next start attaches to it".to_owned(),
        }));
        states
    }

    /// Returns the ways in which packets reach the host without limits or pass them twice, beside interfaces without a hook.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let hooks = hooked(&self.interfaces, &self.topology);
        let hooked = Vec::from_iter(hooks.iter().map(|(link, _)| *link));
        let mut problems = open_members(&self.topology, &hooked);
        problems.extend(self.sightings.problems(&self.topology, &hooks));
        for (position, one) in hooked.iter().enumerate() {
            let later = hooked[position + 1..].iter();
            problems.extend(later.filter(|other| self.topology.overlap(one, other)).map(|other| {
                format!(
                    "some packets pass both {} and {}, and are charged twice; name only one of them",
                    one.name, other.name
                )
            }));
        }
        problems.extend(
            (self.follows_routes() && self.interfaces.is_empty())
                .then(|| NO_DEFAULT_ROUTE.to_owned()),
        );
        problems
    }

    fn state(&self, interface: &Interface) -> InterfaceState {
        let condition = self.condition(interface);
        let mut notes = interface.notes.clone();
        if let Protection::Tc { watch, earlier } = &interface.protection {
            notes.extend(earlier.notes(watch));
        }
        let link = interface.index.and_then(|index| self.topology.link(index));
        if let Some(link) =
            link.filter(|link| link.name != interface.name && !self.follows_routes())
        {
            notes.push(format!(
                "it was renamed to {}, so correct its name before the next boot",
                link.name
            ));
        }
        if let Some(Ok(false)) = interface.egress.as_ref().map(Watch::lasts) {
            notes.push(format!("{WITHOUT_RECORDS} until the next start, since the program on the way out was removed"));
        }
        InterfaceState {
            name: interface.name.clone(),
            condition,
            hook: self.hook(interface),
            reason: match condition {
                Condition::Protected | Condition::Refused => notes.join("; "),
                Condition::Missing => MISSING.to_owned(),
                Condition::New => {
                    "it is new or has changed, and the next start attaches to it".to_owned()
                }
                Condition::Detached => {
                    "its program was removed, and the next start attaches it again".to_owned()
                }
            },
        }
    }

    fn with_index(&self, index: u32) -> Option<&Interface> {
        self.interfaces.iter().find(|one| one.index == Some(index))
    }

    fn hook(&self, interface: &Interface) -> Hook {
        match interface.protection {
            Protection::None => self.preferred,
            Protection::Xdp { hook, .. } => hook,
            Protection::Tc { .. } => Hook::Tc,
            Protection::Through(index) => self
                .with_index(index)
                .map_or(self.preferred, |other| self.hook(other)),
        }
    }

    fn condition(&self, interface: &Interface) -> Condition {
        let Some(link) = interface.index.and_then(|index| self.topology.link(index)) else {
            return self
                .topology
                .named(&interface.name)
                .map_or(Condition::Missing, |_| Condition::New);
        };
        let lasts = match &interface.protection {
            Protection::None => return Condition::Refused,
            Protection::Through(index) => {
                let is_covered = self
                    .topology
                    .link(*index)
                    .is_some_and(|other| self.topology.covers(other, link));
                return self
                    .with_index(*index)
                    .filter(|_| is_covered)
                    .map_or(Condition::New, |other| self.condition(other));
            }
            Protection::Xdp { program_id, .. } => {
                let programs = netlink::attached(link.index);
                programs.map(|all| all.iter().any(|one| one.program_id == *program_id))
            }
            Protection::Tc { watch, .. } => watch.lasts(),
        };
        match lasts {
            Ok(true) => Condition::Protected,
            // The interface may have gone since the last notification.
            _ if super::name_or_index(link.index).is_none() => Condition::Missing,
            Ok(false) => Condition::Detached,
            Err(error) => {
                warn!(%error, interface = interface.name, "cannot read which program is attached to this interface");
                Condition::Protected
            }
        }
    }
}

/// Returns the interfaces that exist and have a hook of their own.
fn hooked<'t>(interfaces: &[Interface], topology: &'t Topology) -> Vec<(&'t Link, Hook)> {
    let with_hook =
        |one: &Interface| Some((topology.link(one.index?)?, one.protection.own_hook()?));
    interfaces.iter().filter_map(with_hook).collect()
}

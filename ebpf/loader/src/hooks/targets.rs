//! The interfaces that a start is to protect.

use tracing::warn;

use super::topology::Topology;
use crate::{
    attachment::{Attachment, Place},
    error::{LoadError, refused},
    netlink::{self, DefaultRoutes, Link, LinkChanges},
    options::{Interfaces, LoadOptions},
    pins,
};

/// One of these interfaces.
#[derive(Clone, Debug)]
pub(super) struct Target {
    /// Its name in the node file, or the one that it had with its default route.
    pub(super) name: String,
    /// `None` if there is no such interface.
    pub(super) link: Option<Link>,
}

/// The interfaces to protect, among all interfaces of the host.
#[derive(Debug)]
pub(crate) struct Targets {
    pub(super) all: Vec<Target>,
    pub(super) topology: Topology,
    /// It was opened before the interfaces were read, so no change is missed.
    pub(super) changes: LinkChanges,
    /// `None` for named interfaces.
    pub(super) routes: Option<DefaultRoutes>,
}

impl Targets {
    /// Finds the interfaces. It changes nothing, and needs no privileges.
    pub(crate) fn find(options: &LoadOptions) -> Result<Self, LoadError> {
        let unreadable = |source| refused("the list of interfaces", source);
        let changes = LinkChanges::subscribe().map_err(unreadable)?;
        let routes = (options.interfaces == Interfaces::DefaultRoute).then(DefaultRoutes::read);
        let routes = routes
            .transpose()
            .map_err(|source| refused("the list of routes", source))?;
        let topology = Topology(netlink::links().map_err(unreadable)?);
        let pinned = pins::attachments_of(&options.bpffs, &options.group);
        let all = match (&options.interfaces, &routes) {
            (Interfaces::Named(names), _) => named(names, &topology, &pinned),
            (_, routes) => routed(routes.as_ref(), &topology, &pinned),
        };
        Ok(Self {
            all,
            topology,
            changes,
            routes,
        })
    }

    /// Returns an error if interfaces are named, and none of them exists.
    pub(crate) fn require_one(&self) -> Result<(), LoadError> {
        match self.all.first() {
            Some(first) if self.routes.is_none() && self.present().next().is_none() => {
                Err(LoadError::NoInterface {
                    name: first.name.clone(),
                    present: self
                        .topology
                        .0
                        .iter()
                        .map(|link| link.name.clone())
                        .collect(),
                })
            }
            _ => Ok(()),
        }
    }

    /// Returns the names of all of them.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|target| target.name.as_str())
    }

    /// Returns those that exist.
    pub(crate) fn present(&self) -> impl Iterator<Item = (&str, &Link)> {
        let all = self.all.iter();
        all.filter_map(|target| Some((target.name.as_str(), target.link.as_ref()?)))
    }

    /// Returns those that exist, each after those that receive all its packets. Otherwise those with a hook come first,
    /// so that they keep it if a new one overlaps.
    pub(super) fn in_order(&self, has_hook: impl Fn(&Link) -> bool) -> Vec<(&str, &Link)> {
        let covering = |link| {
            self.present()
                .filter(|(_, other)| self.topology.covers(other, link))
                .count()
        };
        let mut present = Vec::from_iter(self.present());
        present.sort_by_cached_key(|(_, link)| (covering(link), !has_hook(link)));
        present
    }

    /// Returns an error if two named interfaces would each see some, but not all packets of the other. If one has a hook
    /// already, the start goes on, and refuses only the other: a port that joins a bridge must not end the daemon.
    pub(crate) fn refuse_overlap(&self, has_hook: impl Fn(&Link) -> bool) -> Result<(), LoadError> {
        let is_covered = |link| {
            self.present()
                .any(|(_, other)| self.topology.covers(other, link))
        };
        let hooked = Vec::from_iter(
            self.present()
                .filter(|(_, link)| self.routes.is_none() && !is_covered(link)),
        );
        for (position, (one_name, one)) in hooked.iter().enumerate() {
            for (other_name, other) in &hooked[position + 1..] {
                if self.topology.overlap(one, other) && !has_hook(one) && !has_hook(other) {
                    return Err(LoadError::Overlap {
                        one: (*one_name).to_owned(),
                        other: (*other_name).to_owned(),
                    });
                }
            }
        }
        Ok(())
    }
}

/// Returns true if a default route through this interface makes it a target. Such routes through the loopback or a
/// VRF only lead to other routes.
pub(super) fn receives_from_outside(link: &Link) -> bool {
    link.device_type != libc::ARPHRD_LOOPBACK && link.kind != "vrf"
}

/// An interface that was renamed while it had the program is found by its pin.
fn named(names: &[String], topology: &Topology, pinned: &[Attachment]) -> Vec<Target> {
    let renamed = |name: &str| {
        let mut own = pinned
            .iter()
            .filter(|one| pins::interface_of_pin(one.path()) == name);
        let link = own.find_map(|one| topology.link(one.interface))?;
        let present = &link.name;
        (!names.contains(present)).then(|| {
            warn!(
                "interface {name} was renamed to {present}: correct `interfaces` in the node file"
            );
            link
        })
    };
    let target = |name: &String| Target {
        name: name.clone(),
        link: topology.named(name).or_else(|| renamed(name)).cloned(),
    };
    names.iter().map(target).collect()
}

/// An interface that has a pin stays a target, so that a flapping route never resets a card. But a card that has become
/// one of several ports of a routed bridge leaves its packets to that bridge.
fn routed(
    routes: Option<&DefaultRoutes>,
    topology: &Topology,
    pinned: &[Attachment],
) -> Vec<Target> {
    let indexes = routes.into_iter().flat_map(DefaultRoutes::interfaces);
    let links = indexes.filter_map(|index| topology.link(*index));
    let links = Vec::from_iter(links.filter(|link| receives_from_outside(link)));
    let mut names = Vec::from_iter(links.iter().map(|link| link.name.clone()));
    let gives_way = |link: &Link| {
        let is_wider = |routed: &&Link| {
            topology.is_below(link, routed)
                && !topology.covers(link, routed)
                && !topology.covers(routed, link)
        };
        links.iter().any(is_wider)
    };
    let limiters = pinned.iter().filter(|one| one.place != Place::Egress);
    names.extend(
        limiters.filter_map(|one| match topology.link(one.interface) {
            Some(link) => (!gives_way(link)).then(|| link.name.clone()),
            None => Some(pins::interface_of_pin(one.path())),
        }),
    );
    names.sort_unstable();
    names.dedup();
    let target = |name: String| Target {
        link: topology.named(&name).cloned(),
        name,
    };
    names.into_iter().map(target).collect()
}

/// Returns the name of an interface, or its index if the name cannot be read; `None` only if the kernel says that there is
/// no such device. A process without descriptors cannot ask.
pub(crate) fn name_or_index(index: u32) -> Option<String> {
    let mut name = [0_u8; libc::IF_NAMESIZE];
    // SAFETY: the buffer has the size that the call requires.
    let found = unsafe { libc::if_indextoname(index, name.as_mut_ptr().cast()) };
    if found.is_null() {
        // The C library may translate the kernel's `ENODEV`.
        let error = std::io::Error::last_os_error().raw_os_error();
        return (!matches!(error, Some(libc::ENODEV | libc::ENXIO)))
            .then(|| format!("interface {index}"));
    }
    let name = name.split(|byte| *byte == 0).next().unwrap_or_default();
    Some(String::from_utf8_lossy(name).into_owned())
}

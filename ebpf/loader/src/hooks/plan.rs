//! The hook that each interface is expected to get, and the checks that need no program.

use std::{fs, io};

use super::{
    Targets, drivers, groups,
    hooked::Hooked,
    neighbours::{Neighbour, behind_xdp},
    topology::Topology,
};
use crate::{
    attachment::{Attachment, Place},
    error::{LoadError, Names},
    netlink::{self, Link},
    options::{Chain, Hook, LoadOptions},
    pins,
};

pub(super) const MISSING: &str = "there is no such interface; it gets its limits when it appears";
pub(super) const NO_DEFAULT_ROUTE: &str = "no interface has a default route, so no limits apply; the first one that gets such a route gets them";

/// The expected result of a start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The interfaces to protect.
    pub interfaces: Vec<PlannedInterface>,
    /// The ways in which packets would reach the host without limits, beside interfaces without a hook.
    pub problems: Vec<String>,
}

/// An interface in a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedInterface {
    /// Its name.
    pub name: String,
    /// The hook that its packets would pass; `None` if it would have no limits.
    pub hook: Option<Hook>,
    /// The reason for that hook, and what native XDP would need. It is empty for plain native XDP.
    pub reason: String,
}

/// Returns the hooks that [`load`](crate::load) would choose. It attaches nothing, and needs no privileges.
///
/// # Errors
///
/// If the interfaces cannot be read, if two of them overlap, or if the path of the chain holds something else.
pub fn plan(options: &LoadOptions) -> Result<Plan, LoadError> {
    options.chain.iter().try_for_each(Chain::check)?;
    let targets = Targets::find(options)?;
    let group = groups::present_name(options, &targets);
    let survey = Survey::new(options, &targets.topology, &group);
    targets.refuse_overlap(|link| survey.own_hook(link).is_some())?;
    let mut hooked = Hooked::among(&targets.topology);
    let mut interfaces = Vec::from_iter(targets.names().map(|name| PlannedInterface {
        name: name.to_owned(),
        hook: None,
        reason: MISSING.to_owned(),
    }));
    for (name, link) in targets.in_order(|link| survey.own_hook(link).is_some()) {
        let (hook, reason) = match hooked.covering(link) {
            Some(other) => (Some(other.hook), other.note()),
            None => match survey
                .refuse_overlap(name, link, &hooked)
                .and_then(|()| survey.expect(link))
            {
                Ok((hook, notes)) => {
                    hooked.add(name, link, hook);
                    (Some(hook), notes.join("; "))
                }
                Err(refusal) => (None, refusal.to_string()),
            },
        };
        if let Some(planned) = interfaces.iter_mut().find(|one| one.name == name) {
            planned.hook = hook;
            planned.reason = reason;
        }
    }
    let mut problems = open_members(&targets.topology, &hooked.links());
    problems.extend(
        (targets.routes.is_some() && interfaces.is_empty()).then(|| NO_DEFAULT_ROUTE.to_owned()),
    );
    Ok(Plan {
        interfaces,
        problems,
    })
}

/// Describes each bond of which only some members have a hook.
pub(super) fn open_members(topology: &Topology, hooked: &[&Link]) -> Vec<String> {
    let has_hook = |link: &Link| {
        hooked
            .iter()
            .any(|one| one.index == link.index || topology.covers(one, link))
    };
    let mut problems = Vec::from_iter(hooked.iter().filter_map(|link| {
        let bond = topology.aggregate_of(link).filter(|bond| !has_hook(bond))?;
        let mut open = topology.directly_below(bond);
        open.retain(|member| !has_hook(member));
        // A synthetic card has a path of its own beside that of its virtual function.
        open.extend(bond.kind.is_empty().then_some(bond));
        let open = Names(open.iter().map(|member| member.name.clone()).collect());
        let bond = &bond.name;
        (!open.0.is_empty())
            .then(|| format!("packets that reach {bond} through {open} have no limits; name {bond} instead of its members"))
    }));
    problems.sort_unstable();
    problems.dedup();
    problems
}

/// The facts that decide about the hook of an interface, apart from its driver's response.
pub(super) struct Survey<'a> {
    options: &'a LoadOptions,
    topology: &'a Topology,
    /// The interfaces that have a limiter of this group, with its hook.
    own: Vec<(u32, Hook)>,
    /// The interfaces that have a limiter of another group, with that group.
    foreign: Vec<(u32, String)>,
    /// False without the privileges to read the pins.
    knows_pins: bool,
}

impl<'a> Survey<'a> {
    pub(super) fn new(options: &'a LoadOptions, topology: &'a Topology, group: &str) -> Self {
        let limiters = |group: &str| {
            let mut found = pins::attachments_of(&options.bpffs, group);
            // A start that was killed while it changed the hook may have left both.
            found.sort_by_key(|one| one.place != Place::Xdp);
            Vec::from_iter(
                found
                    .iter()
                    .filter_map(|one: &Attachment| Some((one.interface, one.hook()?))),
            )
        };
        let others = pins::groups(&options.bpffs).unwrap_or_default().into_iter();
        let others = others.filter(|other| *other != pins::pin_name(group));
        let foreign = others.flat_map(|other| {
            limiters(&other)
                .into_iter()
                .map(move |(index, ..)| (index, other.clone()))
        });
        let pins = fs::read_dir(pins::root(&options.bpffs));
        Self {
            options,
            topology,
            own: limiters(group),
            foreign: foreign.collect(),
            knows_pins: !pins.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied),
        }
    }

    /// Returns the hook that an earlier start has given to an interface.
    pub(super) fn own_hook(&self, link: &Link) -> Option<Hook> {
        let own = self.own.iter().find(|(index, ..)| *index == link.index);
        own.map(|(_, hook)| *hook)
    }

    /// Returns the hook that `auto` gives to an interface which has one: the same, unless its driver may skip the program.
    pub(super) fn lasting_hook(&self, link: &Link, had: Hook) -> Hook {
        match had == Hook::Native && drivers::skips_program(link, self.topology).is_some() {
            true => Hook::Tc,
            false => had,
        }
    }

    /// Returns the XDP program of somebody else on an interface.
    pub(super) fn neighbour(&self, link: &Link) -> Option<Neighbour> {
        if matches!(self.own_hook(link), Some(Hook::Native | Hook::Generic)) {
            return None;
        }
        // This start may have replaced or removed a program since it has read the interfaces.
        let programs = netlink::attached(link.index).unwrap_or_else(|_| link.programs.clone());
        let other = programs.first()?;
        Some(Neighbour::of(other.program_id))
    }

    /// Returns an error if no driver could give this hook to the interface.
    pub(super) fn check(&self, link: &Link, hook: Hook) -> Result<(), LoadError> {
        let interface = link.name.clone();
        let overlaps = |index: &u32| {
            self.topology
                .link(*index)
                .is_some_and(|other| self.topology.overlap(link, other))
        };
        if let Some((_, group)) = self
            .foreign
            .iter()
            .find(|(index, _)| *index == link.index || overlaps(index))
        {
            let group = group.clone();
            return Err(LoadError::OtherGroup { interface, group });
        }
        if let Some(neighbour) = self.neighbour(link) {
            let is_weir = neighbour
                .name
                .as_ref()
                .is_some_and(|name| name.starts_with("weir_"));
            if is_weir && self.knows_pins {
                return Err(LoadError::HiddenPins {
                    interface,
                    id: neighbour.id,
                });
            }
            if hook != Hook::Tc && self.knows_pins {
                let program = neighbour.to_string();
                return Err(LoadError::OtherProgram { interface, program });
            }
        }
        let kind = link.kind.clone();
        if hook != Hook::Tc && !link.is_ethernet() {
            return Err(LoadError::NoEthernetHeader { interface, kind });
        }
        if hook == Hook::Native
            && let Some(obstacles) = drivers::skips_program(link, self.topology)
        {
            return Err(LoadError::NativeUnsupported {
                interface,
                obstacles,
            });
        }
        // An earlier version has attached to such interfaces, and a host without a daemon would be worse.
        let is_new = self.own_hook(link) != Some(Hook::Generic);
        if hook == Hook::Generic && is_new && !self.topology.directly_below(link).is_empty() {
            return Err(LoadError::MergedBelow { interface, kind });
        }
        Ok(())
    }

    /// Returns an error if an interface without a hook shares packets with one of those that have got one.
    pub(super) fn refuse_overlap(
        &self,
        name: &str,
        link: &Link,
        hooked: &Hooked<'_>,
    ) -> Result<(), LoadError> {
        match self.own_hook(link) {
            Some(_) => Ok(()),
            None => hooked.refuse_overlap(name, link),
        }
    }

    /// Returns what keeps an interface from native XDP.
    pub(super) fn obstacles(&self, link: &Link) -> Vec<String> {
        let has_frags = self
            .options
            .chain
            .as_ref()
            .is_none_or(|chain| chain.has_frags);
        let mut found = drivers::obstacles(link, self.topology, has_frags);
        let bonded = self.topology.bonded_with(link);
        let taken = bonded
            .iter()
            .filter(|other| self.neighbour(other).is_some());
        found.extend(taken.map(|other| format!("{} has an XDP program", other.name)));
        found
    }

    /// Returns the notes about a hook that follow from the interface itself.
    pub(super) fn notes(&self, link: &Link, hook: Hook) -> Vec<String> {
        let mut notes = Vec::new();
        if link.kind == "bridge" {
            notes.push("on a bridge the limits apply only to packets for this host".to_owned());
        }
        if hook == Hook::Generic {
            notes.push("generic mode can only estimate how many packets were merged; `auto` and `tc` count them".to_owned());
        }
        if hook == Hook::Tc {
            notes.extend(drivers::silent_merging(link));
        }
        if hook == Hook::Tc && self.neighbour(link).is_none() {
            let obstacles = self.obstacles(link);
            notes.push(match (obstacles.is_empty(), self.options.required_hook()) {
                (false, _) => format!("native XDP is not possible: {}", obstacles.join("; ")),
                (true, Some(_)) => "native XDP may work too".to_owned(),
                (true, None) => {
                    "`auto` keeps the hook of an earlier start; the mode `native` changes it"
                        .to_owned()
                }
            });
        }
        notes
    }

    /// Returns the expected hook of an interface, with notes.
    fn expect(&self, link: &Link) -> Result<(Hook, Vec<String>), LoadError> {
        let neighbour = self.neighbour(link);
        let own = self.own_hook(link);
        let obstacles = self.obstacles(link);
        // Without the pins, the program of a running daemon cannot be told from another one.
        let unknown = link.programs.first().filter(|_| !self.knows_pins);
        let had = own.or(unknown.and_then(|one| one.hook));
        let lasting = had.map(|had| self.lasting_hook(link, had));
        let hook = self.options.required_hook().or(lasting);
        let hook = hook.unwrap_or(if neighbour.is_none() && obstacles.is_empty() {
            Hook::Native
        } else {
            Hook::Tc
        });
        self.check(link, hook)?;
        if hook == Hook::Native && own != Some(hook) && !obstacles.is_empty() {
            return Err(LoadError::NativeUnsupported {
                interface: link.name.clone(),
                obstacles: obstacles.join("; "),
            });
        }
        let mut notes = self.notes(link, hook);
        notes.extend(neighbour.map(|neighbour| match unknown {
            Some(_) => format!("this assumes that the XDP program {neighbour} is Weir's own, which only root can check"),
            None => behind_xdp(&neighbour),
        }));
        if !self.knows_pins
            && unknown.is_none()
            && hook == Hook::Native
            && self.options.required_hook().is_none()
        {
            notes.push(
                "it keeps the tc hook if it has that already, which only root can check".to_owned(),
            );
        }
        Ok((hook, notes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hooks::topology::tests::host;

    #[test]
    fn half_a_bond_is_a_problem() {
        let host = host();
        let open = |names: &[&str]| {
            open_members(
                &host,
                &Vec::from_iter(names.iter().filter_map(|name| host.named(name))),
            )
        };
        assert_eq!(
            open(&["eth0"]),
            [
                "packets that reach bond0 through eth1 have no limits; name bond0 instead of its members"
            ]
        );
        for whole in [&["eth0", "eth1"][..], &["bond0"], &["bond0.7"], &["eth2"]] {
            assert_eq!(open(whole), [""; 0], "{whole:?}");
        }
    }
}

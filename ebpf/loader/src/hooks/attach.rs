//! Gives each interface its hook, or replaces the programs that an earlier daemon attached.
//!
//! A new hook always comes before the removal of the old one, so limits apply at every moment. An interface that
//! refuses changes nothing on the others, and keeps the hook that it has.

use std::{fs, io, thread, time::Duration};

use tracing::warn;

use super::{
    Targets,
    coverage::{Interface, Protection, WITHOUT_RECORDS},
    drivers,
    hooked::Hooked,
    neighbours::Earlier,
    plan::{MISSING, Survey},
    watch::Watch,
};
use crate::{
    attachment::{Attachment, Place},
    error::{LoadError, file_error},
    netlink::{self, Link, filters},
    object::Object,
    options::{Hook, LoadOptions},
    pins::{self, PinDirectory},
    sys,
};

/// Time in which a packet gets from an earlier hook to a later one, through the queues of GRO and RPS. Meanwhile both
/// hooks charge it.
const TIME_BETWEEN_HOOKS: Duration = Duration::from_millis(20);

/// One attempt to attach to all interfaces. It can be repeated.
pub(crate) struct Attacher<'a> {
    options: &'a LoadOptions,
    targets: &'a Targets,
    pins: &'a PinDirectory,
    object: &'a mut Object,
    survey: Survey<'a>,
}

impl<'a> Attacher<'a> {
    pub(crate) fn new(
        options: &'a LoadOptions,
        targets: &'a Targets,
        pins: &'a PinDirectory,
        object: &'a mut Object,
    ) -> Self {
        let survey = Survey::new(options, &targets.topology, &options.group);
        Self {
            options,
            targets,
            pins,
            object,
            survey,
        }
    }

    /// Attaches the programs, and detaches them from all other interfaces.
    ///
    /// # Errors
    ///
    /// The first refusal if no interface has limits, in which case nothing has changed; or an error that concerns all.
    pub(crate) fn attach(mut self) -> Result<Vec<Interface>, LoadError> {
        let targets = self.targets;
        let mut interfaces = Vec::from_iter(targets.all.iter().map(|target| Interface {
            name: target.name.clone(),
            index: target.link.as_ref().map(|link| link.index),
            protection: Protection::None,
            egress: None,
            notes: vec![MISSING.to_owned()],
        }));
        let mut hooked = Hooked::among(&targets.topology);
        let mut first_refusal = None;
        let in_order = targets.in_order(|link| self.survey.own_hook(link).is_some());
        self.make_room_in_bonds(&in_order)?;
        for (name, link) in in_order {
            let mut notes = Vec::new();
            let protection = match hooked.covering(link) {
                Some(other) => {
                    notes.push(other.note());
                    Ok(Protection::Through(other.link.index))
                }
                None => self.protect(name, link, &hooked, &mut notes),
            };
            let protection = match protection {
                Ok(protection) => protection,
                Err(error) if error.concerns_one_interface() => {
                    notes = vec![error.to_string()];
                    first_refusal.get_or_insert(error);
                    Protection::None
                }
                Err(error) => return Err(error),
            };
            let mut egress = None;
            if let Some(hook) = protection.own_hook() {
                hooked.add(name, link, hook);
                egress = self.record_connections(name, link, &mut notes)?;
            }
            if let Some(interface) = interfaces.iter_mut().find(|one| one.name == name) {
                interface.protection = protection;
                interface.egress = egress;
                interface.notes = notes;
            }
        }
        if let (true, Some(refusal)) = (hooked.links().is_empty(), first_refusal) {
            return Err(refusal);
        }
        self.detach_from_others(&interfaces)?;
        Ok(interfaces)
    }

    /// Removes Weir's XDP programs from the members of a bond that is to get one, or from the bond of such members. The
    /// tc hook stands in for them.
    fn make_room_in_bonds(&mut self, targets: &[(&str, &Link)]) -> Result<(), LoadError> {
        let topology = &self.targets.topology;
        let mut in_the_way = Vec::new();
        for (name, link) in targets {
            let mut bonded = topology.bonded_with(link);
            bonded.retain(|other| {
                matches!(
                    self.survey.own_hook(other),
                    Some(Hook::Native | Hook::Generic)
                )
            });
            if bonded.is_empty()
                || targets
                    .iter()
                    .any(|(_, other)| topology.covers(other, link))
            {
                continue;
            }
            match self.ensure(Place::Tc, name, link, Hook::Tc) {
                // The attempt for this interface reports it.
                Err(error) if error.concerns_one_interface() => return Ok(()),
                other => drop(other?),
            }
            in_the_way.extend(bonded.iter().map(|other| other.index));
        }
        self.detach(|one| one.place == Place::Xdp && in_the_way.contains(&one.interface))
    }

    /// Attaches the program for leaving packets. An interface that refuses it keeps its limits.
    fn record_connections(
        &mut self,
        name: &str,
        link: &Link,
        notes: &mut Vec<String>,
    ) -> Result<Option<Watch>, LoadError> {
        match self.ensure(Place::Egress, name, link, Hook::Tc) {
            Err(error) if error.concerns_one_interface() => {
                notes.push(format!("{WITHOUT_RECORDS}, since {error}"));
                Ok(None)
            }
            attached => Watch::of(&attached?).map(Some),
        }
    }

    /// Gives an interface a hook of its own. `hooked` has the interfaces that have got one so far.
    fn protect(
        &mut self,
        name: &str,
        link: &Link,
        hooked: &Hooked<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Protection, LoadError> {
        let had = self.survey.own_hook(link);
        self.survey.refuse_overlap(name, link, hooked)?;
        let lasting = had.map(|had| self.survey.lasting_hook(link, had));
        let result = match self.options.required_hook().or(lasting) {
            Some(hook) => self.move_to(name, link, had, hook),
            None => self.choose(name, link, notes),
        };
        // An interface that refuses `native` must not stay at a hook that may never run. Only XDP can begin a chain.
        let result = match result {
            Err(refusal @ LoadError::NativeUnsupported { .. })
                if lasting != had && self.options.chain.is_none() =>
            {
                warn!("{refusal}; the limits move to the tc hook");
                notes.push(refusal.to_string());
                self.move_to(name, link, had, Hook::Tc)
            }
            other => other,
        };
        let attachment = match result {
            Ok(attachment) => attachment,
            Err(error) if error.concerns_one_interface() => {
                let Some(mut kept) =
                    self.pinned(Place::Xdp, name, link)?
                        .or(self.pinned(Place::Tc, name, link)?)
                else {
                    return Err(error);
                };
                // If this fails too, the former program goes on with the same maps.
                let _ = kept.replace(self.object.program(kept.place)?);
                warn!("{error}; the limits stay at the hook that it has");
                notes.push(error.to_string());
                kept
            }
            Err(error) => return Err(error),
        };
        let hook = attachment
            .hook()
            .ok_or_else(|| refusal(link, io::ErrorKind::NotFound.into()))?;
        if notes.is_empty() {
            notes.extend(self.survey.notes(link, hook));
        }
        Ok(match hook {
            Hook::Tc => Protection::Tc {
                earlier: Earlier::find(&attachment),
                watch: Watch::of(&attachment)?,
            },
            hook => Protection::Xdp {
                hook,
                program_id: attachment.program_id,
            },
        })
    }

    /// Attaches at native XDP if that works, and otherwise at tc.
    fn choose(
        &mut self,
        name: &str,
        link: &Link,
        notes: &mut Vec<String>,
    ) -> Result<Attachment, LoadError> {
        // These kinds never have native XDP, so the XDP program need not be loaded for them.
        let is_stacked = matches!(
            link.kind.as_str(),
            "bridge" | "vlan" | "macvlan" | "ipvlan" | "team"
        );
        if !is_stacked && self.survey.check(link, Hook::Native).is_ok() {
            match self.move_to(name, link, None, Hook::Native) {
                Err(LoadError::NativeRefused { advice, .. }) => {
                    notes.push(format!("native XDP is not possible: {advice}"))
                }
                other => return other,
            }
        }
        self.move_to(name, link, None, Hook::Tc)
    }

    /// Attaches at a hook, and then removes the one that the interface had.
    fn move_to(
        &mut self,
        name: &str,
        link: &Link,
        had: Option<Hook>,
        hook: Hook,
    ) -> Result<Attachment, LoadError> {
        self.survey.check(link, hook)?;
        let place = Place::of(hook);
        self.object.program(place)?;
        if let Some(had) = had.filter(|had| *had != hook && *had != Hook::Tc) {
            refuse_if_stuck(link, had)?;
            // An interface cannot have both kinds of XDP, so tc stands in between them.
            self.ensure(Place::Tc, name, link, Hook::Tc)?;
            self.remove(Place::Xdp, name, link)?;
        }
        let attachment = self.ensure(place, name, link, hook)?;
        if place == Place::Xdp && self.pinned(Place::Tc, name, link)?.is_some() {
            thread::sleep(TIME_BETWEEN_HOOKS);
            self.remove(Place::Tc, name, link)?;
        }
        Ok(attachment)
    }

    /// Puts the present program at a place: into the pinned attachment, or into a new one.
    fn ensure(
        &mut self,
        place: Place,
        name: &str,
        link: &Link,
        hook: Hook,
    ) -> Result<Attachment, LoadError> {
        let pinned = self.pinned(place, name, link)?;
        let sibling = self.pinned(
            if place == Place::Tc {
                Place::Egress
            } else {
                Place::Tc
            },
            name,
            link,
        )?;
        let path = self.pins.attachment(place, name);
        let program = self.object.program(place)?;
        let attached = match (pinned, place) {
            (Some(mut attachment), _) => attachment.replace(program).map(|()| attachment),
            (None, Place::Xdp) => Attachment::create_xdp(&path, link.index, program, hook),
            (None, _)
                if self.options.may_use_tcx
                    && sys::tcx_programs(link.index, place.at_tc().1).is_ok() =>
            {
                Attachment::create_tcx(&path, link.index, program, place)
            }
            (None, _) => {
                Attachment::create_filter(&path, link.index, program, place, sibling.as_ref())
            }
        };
        let attachment = attached.map_err(|source| self.refusal_at(place, hook, link, source))?;
        self.remove_orphans(&attachment, name, link)?;
        Ok(attachment)
    }

    fn refusal_at(&self, place: Place, hook: Hook, link: &Link, source: io::Error) -> LoadError {
        let interface = link.name.clone();
        match (place, hook) {
            (Place::Xdp, Hook::Native) => {
                let obstacles = self.survey.obstacles(link);
                let causes = if obstacles.is_empty() {
                    drivers::guesses(link, &source)
                } else {
                    obstacles
                };
                LoadError::NativeRefused {
                    interface,
                    source,
                    advice: causes.join("; "),
                }
            }
            // The kernel does not find the kind of the qdisc or of the filter.
            (Place::Tc | Place::Egress, _) if source.kind() == io::ErrorKind::NotFound => {
                LoadError::NoTc { interface }
            }
            _ => refusal(link, source),
        }
    }

    /// Removes the filters that Weir has left beside this attachment when it lost its pins. Unlike a link, a filter
    /// outlives its BPF file system, and would go on with the old maps.
    fn remove_orphans(&self, own: &Attachment, name: &str, link: &Link) -> Result<(), LoadError> {
        let place = match own.place {
            Place::Xdp => Place::Tc,
            place => place,
        };
        let recorded = self
            .pinned(place, name, link)?
            .and_then(|one| one.position());
        // A kernel without tc has no filters.
        let mut orphans = filters::list(link.index, place.at_tc().0).unwrap_or_default();
        orphans.retain(|one| one.name == place.program() && Some(one.position) != recorded);
        for orphan in orphans {
            warn!(
                "removing the tc filter {} of an earlier start, whose pins are gone",
                orphan.name
            );
            filters::remove(orphan.position).map_err(|source| refusal(link, source))?;
        }
        Ok(())
    }

    /// Returns the attachment of an earlier start, and removes the pin of one that is gone.
    fn pinned(
        &self,
        place: Place,
        name: &str,
        link: &Link,
    ) -> Result<Option<Attachment>, LoadError> {
        let path = self.pins.attachment(place, name);
        if fs::symlink_metadata(&path).is_err() {
            return Ok(None);
        }
        let failed = |source| file_error(&path, source);
        let attachment = Attachment::open(&path).map_err(failed)?;
        if attachment.interface == link.index {
            return Ok(Some(attachment));
        }
        attachment.remove().map_err(failed).map(|()| None)
    }

    fn remove(&self, place: Place, name: &str, link: &Link) -> Result<(), LoadError> {
        let removed = self
            .pinned(place, name, link)?
            .map_or(Ok(()), Attachment::remove);
        removed.map_err(|source| refusal(link, source))
    }

    /// Removes the programs from the interfaces that are no targets any more, or that another one covers. A missing
    /// interface keeps its pins.
    fn detach_from_others(&self, interfaces: &[Interface]) -> Result<(), LoadError> {
        let is_kept = |attachment: &Attachment| {
            let name = pins::pin_name(&pins::interface_of_pin(attachment.path()));
            let mut own = interfaces
                .iter()
                .filter(|one| !matches!(one.protection, Protection::Through(_)));
            own.any(|one| pins::pin_name(&one.name) == name)
        };
        self.detach(|attachment| !is_kept(attachment))
    }

    /// Removes attachments whose packets have got another hook, or need none.
    fn detach(&self, is_needless: impl Fn(&Attachment) -> bool) -> Result<(), LoadError> {
        let mut others = self.pins.open_attachments()?;
        others.retain(is_needless);
        if !others.is_empty() {
            thread::sleep(TIME_BETWEEN_HOOKS);
        }
        for attachment in others {
            let path = attachment.path().to_owned();
            match check_removable(&attachment) {
                Err(error) => warn!("{error}"),
                Ok(()) => attachment
                    .remove()
                    .map_err(|source| file_error(&path, source))?,
            }
        }
        Ok(())
    }
}

/// Returns an error if the driver would keep the program of an attachment after its removal.
pub(crate) fn check_removable(attachment: &Attachment) -> Result<(), LoadError> {
    let links = netlink::links().unwrap_or_default();
    match (
        attachment.hook(),
        links.iter().find(|link| link.index == attachment.interface),
    ) {
        (Some(hook), Some(link)) => refuse_if_stuck(link, hook),
        _ => Ok(()),
    }
}

fn refuse_if_stuck(link: &Link, hook: Hook) -> Result<(), LoadError> {
    match drivers::mtu_that_keeps_program(link).filter(|_| hook == Hook::Native) {
        Some(most) => Err(LoadError::CannotDetach {
            interface: link.name.clone(),
            mtu: link.mtu,
            most,
        }),
        None => Ok(()),
    }
}

fn refusal(link: &Link, source: io::Error) -> LoadError {
    LoadError::AttachRefused {
        interface: link.name.clone(),
        source,
    }
}

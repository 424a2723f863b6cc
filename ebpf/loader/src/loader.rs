//! The privileged part: loads the programs and attaches them.
//!
//! The pinned state of an earlier daemon is reused: the maps with every bucket and grant, and the attachments, whose
//! program is replaced atomically if it has changed. At every moment, packets are checked by the old program or
//! by the new one. Each set of programs has its own maps for the allow-list.

use std::{collections::BTreeSet, os::fd::AsFd as _, path::Path, time::Instant};

use tracing::warn;
use weir_abi::maps;

use crate::{
    attachment::{Attachment, Place},
    dataplane::Dataplane,
    error::{LoadError, file_error, refused},
    handover::{self, Predecessor},
    hooks::{self, Attacher, Coverage, Interface, Sightings, Targets, groups},
    management_maps::Change,
    maps::Maps,
    memory,
    object::{self, Object},
    options::{Hook, LoadOptions},
    pins::{self, PinDirectory, PinGroup},
    preflight::preflight,
    raw::WordMap,
    sys,
    undo::Undo,
};

/// Loads the programs, or reuses the pinned ones, and attaches them. Maps of another layout are replaced while
/// packets arrive, and everything that was spent and counted is kept. An interface that refuses is left without
/// limits, as [`Dataplane::take_coverage`] shows, unless all refuse.
///
/// # Errors
///
/// [`LoadError`]. The limits that were in force stay so, except after [`LoadError::HalfTakenOver`], which describes the
/// state.
pub fn load(options: &LoadOptions) -> Result<Dataplane, LoadError> {
    preflight()?;
    let targets = Targets::find(options)?;
    targets.require_one()?;
    let former = groups::former_name(options, &targets);
    let pinned = pins::attachments_of(&options.bpffs, former.as_ref().unwrap_or(&options.group));
    targets.refuse_overlap(|link| pinned.iter().any(|one| one.interface == link.index))?;
    // An open link would stay attached after the removal of its pin.
    drop(pinned);
    let mut undo = Undo::default();
    let group = PinGroup::lock(&options.bpffs, &options.group, former, &mut undo)?;
    handover::resume(&group)?;
    let options = &with_pinned_sizes(options, &group)?;
    let own = group.current_layout(options.sizes);
    let loading = Loading {
        options,
        targets: &targets,
        own: &own,
        undo,
        allow_list: None,
    };
    let damage = object::check_shapes(&own, options.sizes).err();
    let (mut dataplane, interfaces, sightings) = if let Some(damage) = damage {
        loading.renew(&group, damage)?
    } else if own.exists() {
        loading.adopt()?
    } else if let Some(old) = group.layouts()?.pop() {
        loading.take_over(&group, Predecessor::open(old)?)?
    } else {
        loading.begin(&group)?
    };
    if let Some(owner) = &options.owner {
        own.set_owner(owner)?;
    }
    dataplane.coverage = Some(Coverage::new(
        options, targets, interfaces, sightings, &own,
    )?);
    dataplane.lock = Some(group);
    Ok(dataplane)
}

/// The result of [`preload`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preload {
    /// The programs are loaded and pinned now.
    Done,
    /// They were so already.
    Needless,
    /// The maps are missing, or of another layout.
    Impossible,
}

/// Has the kernel verify the programs that the next [`load`] will attach, while another daemon still runs with the
/// pinned maps. Nothing changes for packets or for that daemon.
///
/// # Errors
///
/// [`LoadError`]. The next load then verifies the programs itself.
pub fn preload(options: &LoadOptions) -> Result<Preload, LoadError> {
    preflight()?;
    let group = groups::present_group(options)?;
    let Some((layout, sizes)) = pins::settled_layout(&options.bpffs, &group) else {
        return Ok(Preload::Impossible);
    };
    let options = &LoadOptions {
        sizes,
        ..options.clone()
    };
    let is_whole = maps::PINNED.iter().all(|name| layout.pin(name).exists());
    if !is_whole || object::check_shapes(&layout, sizes).is_err() {
        return Ok(Preload::Impossible);
    }
    if Object::pinned(&layout, options).is_some() {
        return Ok(Preload::Needless);
    }
    let mut undo = Undo::default();
    let mut object = Object::load(&layout, options, &mut undo)?;
    for attachment in layout.open_attachments()? {
        object.program(attachment.place)?;
    }
    object.pin(&layout, options)?;
    undo.keep();
    Ok(Preload::Done)
}

/// Returns the options with the pinned sizes if other sizes were requested, but the kernel's policy was not saved,
/// which they would need. A wrong size is better than no start.
fn with_pinned_sizes(options: &LoadOptions, group: &PinGroup) -> Result<LoadOptions, LoadError> {
    let mut fitted = options.clone();
    if options.policy.is_none()
        && !group.current_layout(options.sizes).exists()
        && let Some(layout) = group.layouts()?.pop()
        && has_policy(&layout) != Some(false)
        && let Some(pinned) = layout.sizes()
    {
        warn!(?pinned, asked = ?options.sizes, "sizes stay as they are: there is no saved policy");
        fitted.sizes = pinned;
    }
    Ok(fitted)
}

/// Returns true if a policy was ever activated in a layout; `None` if that cannot be read.
fn has_policy(layout: &PinDirectory) -> Option<bool> {
    let side = WordMap::open(&layout.pin(maps::SIDE)).and_then(|side| side.sum(0));
    Some(side.ok()??.iter().any(|word| *word != 0))
}

/// A run of [`load`].
struct Loading<'a> {
    options: &'a LoadOptions,
    targets: &'a Targets,
    own: &'a PinDirectory,
    undo: Undo,
    /// The change of the allow-list of reused programs, which may be the running ones.
    allow_list: Option<Change>,
}

/// A data plane, and its interfaces.
type Loaded = (Dataplane, Vec<Interface>, Sightings);

impl Loading<'_> {
    /// Loads a data plane where none is pinned.
    fn begin(mut self, group: &PinGroup) -> Result<Loaded, LoadError> {
        let next = group.next();
        let mut object = self.prepare(&next, &[])?;
        next.rename(self.own)?;
        let own = self.own.clone();
        self.undo.push(move || drop(remove(&own)));
        let dataplane = self.dataplane(self.own, &mut object)?;
        self.attach(dataplane, object)
    }

    /// Reuses a pinned data plane of this layout.
    fn adopt(mut self) -> Result<Loaded, LoadError> {
        let mut reused = Object::pinned(self.own, self.options);
        match reused
            .as_ref()
            .map(|object| object.change_allow_list(self.options))
        {
            Some(Ok(change)) => self.allow_list = change,
            Some(Err(error)) => {
                warn!(%error, "the loaded programs cannot take `management`: loading new ones");
                reused = None;
            }
            None => {}
        }
        let mut object = match reused {
            Some(object) => object,
            None => Object::load(self.own, self.options, &mut self.undo)?,
        };
        object.sweep_new_table(self.own, self.options.sizes)?;
        let dataplane = self.dataplane(self.own, &mut object)?;
        self.attach(dataplane, object)
    }

    /// Replaces damaged maps. The links stay, because many network cards interrupt the link when an XDP program
    /// is attached or detached.
    fn renew(mut self, group: &PinGroup, damage: LoadError) -> Result<Loaded, LoadError> {
        let LoadError::OtherLayout { path, .. } = &damage else {
            return Err(damage);
        };
        if has_policy(self.own) == Some(true) && self.options.policy.is_none() {
            return Err(damage);
        }
        warn!(
            map = %path.display(),
            "no version of Weir creates such a map: creating new maps, which loses the state of all buckets"
        );
        let next = group.next();
        let mut object = self.prepare(&next, &[])?;
        let mut dataplane = self.dataplane(&next, &mut object)?;
        if let Some((policy, version)) = &self.options.policy {
            let activated = dataplane.activate(policy, *version);
            activated.map_err(|source| LoadError::PolicyRefused {
                path: self.own.path().to_owned(),
                source,
            })?;
        }
        next.share_attachments(self.own)?;
        next.exchange(self.own)?;
        let loaded = self.attach(dataplane, object)?;
        next.remove_all()?;
        Ok(loaded)
    }

    /// Replaces a data plane of another layout.
    fn take_over(mut self, group: &PinGroup, old: Predecessor) -> Result<Loaded, LoadError> {
        let policy = match &self.options.policy {
            None if old.has_policy() => {
                return Err(LoadError::UnknownPolicy {
                    path: old.path().to_owned(),
                });
            }
            policy => policy.as_ref().filter(|_| old.has_policy()),
        };
        let next = group.next();
        next.make(&mut self.undo)?;
        let is_table_shared = old.share_keys(&next, self.options.sizes.key_slots)?;
        old.share_entries(&next, self.options.sizes)?;
        let mut object = self.prepare(&next, old.places())?;
        if !is_table_shared {
            object.sweep_table(self.options.sizes)?;
        }
        let mut dataplane = self.dataplane(&next, &mut object)?;
        if let Some((policy, version)) = policy {
            let held = dataplane.activate_with_closed_buckets(policy, *version, is_table_shared);
            let hot = old.hot_keys()?;
            let held = held.and_then(|()| dataplane.add_closed_hot_keys(&hot));
            held.map_err(|source| LoadError::PolicyRefused {
                path: old.path().to_owned(),
                source,
            })?;
        }
        let handover = old.commit(group, self.own.clone())?;
        let back = handover.clone();
        self.undo.push(move || back.revert());
        let plan = handover.plan()?;
        let begin = Instant::now();
        handover.move_links()?;
        std::mem::take(&mut self.undo).keep();
        handover.finish(&plan, begin)?;
        dataplane
            .reload()
            .map_err(|source| refused("the pinned state", source))?;
        // Limits admit nothing during the handover, so it must not wait for a driver or for the verifier.
        self.attach(dataplane, object)
    }

    /// Creates all maps of a layout in a temporary directory, with the programs for requests and for these places.
    fn prepare(&mut self, next: &PinDirectory, places: &[Place]) -> Result<Object, LoadError> {
        memory::check(self.options.sizes, self.options.cpus)?;
        next.make(&mut self.undo)?;
        let all = next.clone();
        self.undo.push(move || drop(all.remove_all()));
        let mut object = Object::load(next, self.options, &mut self.undo)?;
        object.sweep_new_table(next, self.options.sizes)?;
        // A handover moves the links before the programs are attached anew.
        hooks::mark_ipsec(&object, self.targets)?;
        for place in places {
            object.program(*place)?;
        }
        object.pin(next, self.options)?;
        Ok(object)
    }

    fn dataplane(&self, pins: &PinDirectory, object: &mut Object) -> Result<Dataplane, LoadError> {
        let maps = Maps::open(|name| pins.pin(name))?;
        let programs = object
            .programs()
            .duplicate()
            .map_err(|source| refused("the programs", source))?;
        Dataplane::adopt(
            maps,
            programs,
            object.allowed_sources()?,
            object.take_test_clock(),
            self.options,
        )
        .map_err(|source| refused("the pinned state", source))
    }

    /// Attaches the programs, and keeps all changes from then on.
    fn attach(mut self, mut dataplane: Dataplane, mut object: Object) -> Result<Loaded, LoadError> {
        self.own.follow_names(
            self.targets
                .present()
                .map(|(name, link)| (name, link.index)),
        )?;
        let attached = match self.attach_with(&mut object) {
            Err(LoadError::NotLoaded) => {
                object = Object::load(self.own, self.options, &mut self.undo)?;
                self.attach_with(&mut object)
            }
            attached => attached,
        };
        // Unless every interface has refused, the programs may run where only the new list lets the operator in.
        if attached
            .as_ref()
            .is_err_and(|error| !error.concerns_one_interface())
            && let Some(change) = self.allow_list.take()
        {
            change.keep_both();
        }
        let interfaces = attached?;
        self.undo.keep();
        self.allow_list.map_or(Ok(()), Change::finish)?;
        // Previously pinned programs can stay until here: they use the same maps.
        object.pin(self.own, self.options)?;
        dataplane.allowed_sources = object.allowed_sources()?;
        dataplane.programs = object
            .programs()
            .duplicate()
            .map_err(|source| refused("the programs", source))?;
        Ok((dataplane, interfaces, Sightings::open(&object)?))
    }

    fn attach_with(&self, object: &mut Object) -> Result<Vec<Interface>, LoadError> {
        hooks::mark_ipsec(object, self.targets)?;
        // Tests and benchmarks run frames through a program that is not attached.
        if self.options.interfaces.is_empty() {
            object.program(Place::of(
                self.options.required_hook().unwrap_or(Hook::Native),
            ))?;
        }
        Attacher::new(self.options, self.targets, self.own, object).attach()
    }
}

/// Detaches the programs of a layout, and removes its directory.
fn remove(layout: &PinDirectory) -> Result<(), LoadError> {
    if layout.exists() {
        for attachment in layout.open_attachments()? {
            let path = attachment.path().to_owned();
            attachment
                .remove()
                .map_err(|source| file_error(&path, source))?;
        }
    }
    layout.remove_all()
}

/// Detaches the programs from all interfaces of a group, and deletes its limits, buckets and grants. Returns
/// the names of the interfaces.
///
/// # Errors
///
/// [`LoadError::AlreadyRunning`] while a daemon uses the group, and [`LoadError::CannotDetach`]. Nothing has changed
/// then.
pub fn detach(bpffs: &Path, group: &str) -> Result<Vec<String>, LoadError> {
    let Some(locked) = PinGroup::lock_existing(bpffs, group)? else {
        return Ok(Vec::new());
    };
    let mut limiters = pins::attachments_of(bpffs, group);
    limiters.retain(|one| one.place != Place::Egress);
    limiters.iter().try_for_each(hooks::check_removable)?;
    let name = |one: &Attachment| hooks::name_or_index(one.interface);
    let interfaces = Vec::from_iter(limiters.iter().filter_map(name).collect::<BTreeSet<_>>());
    for directory in locked.directories()? {
        if has_chain(&directory) {
            warn!(
                "the programs in the array of `chain` no longer receive packets; attach them by themselves"
            );
        }
        remove(&directory)?;
    }
    locked.remove()?;
    Ok(interfaces)
}

/// Returns true if the XDP program of a layout hands packets on to other programs.
fn has_chain(layout: &PinDirectory) -> bool {
    let program = sys::open_pinned(&layout.pin(maps::XDP_PROGRAM));
    let info = program.and_then(|program| sys::info::<sys::ProgramInfo>(program.as_fd()));
    info.is_ok_and(|info| info.name().starts_with(maps::CHAIN_PROGRAM))
}

/// Like [`detach`], for every group in a bpffs.
///
/// # Errors
///
/// Those of [`detach`].
pub fn detach_all(bpffs: &Path) -> Result<Vec<String>, LoadError> {
    let mut interfaces = Vec::new();
    for group in pins::groups(bpffs)? {
        interfaces.extend(detach(bpffs, &group)?);
    }
    Ok(interfaces)
}

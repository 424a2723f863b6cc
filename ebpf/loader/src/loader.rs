//! The privileged part: loads the programs and attaches them.
//!
//! The pinned state of an earlier daemon is reused: the maps with every bucket and grant, and the links, whose
//! program is replaced atomically if it has changed. At every moment, packets are checked by the old program or
//! by the new one. Each program has its own maps for the allow-list, which are frozen.

use std::{fs, os::fd::AsFd as _, path::Path, time::Instant};

use tracing::{debug, error, warn};
use weir_abi::maps;

use crate::{
    attach::attach,
    dataplane::Dataplane,
    error::{LoadError, refused},
    handover::{self, Predecessor},
    interfaces::Interface,
    maps::Maps,
    memory, netlink,
    object::{self, Object},
    options::LoadOptions,
    pins::{self, PinDirectory, PinGroup, interface_of},
    preflight::preflight,
    raw::WordMap,
    sys,
    undo::Undo,
};

/// Loads the programs, or reuses the pinned ones, and attaches them. Maps of another layout are replaced while
/// packets arrive, and everything that was spent and counted is kept.
///
/// # Errors
///
/// [`LoadError`]. All changes are undone then, except after [`LoadError::HalfTakenOver`], which describes the
/// state.
pub fn load(options: &LoadOptions) -> Result<Dataplane, LoadError> {
    preflight()?;
    let interfaces = resolve_interfaces(options)?;
    let mut undo = Undo::default();
    let former = former_group(options);
    let group = PinGroup::lock(&options.bpffs, &options.group, former, &mut undo)?;
    handover::resume(&group)?;
    let options = &with_pinned_sizes(options, &group)?;
    let own = group.current_layout(options.sizes);
    let loading = Loading {
        options,
        interfaces,
        own: &own,
        undo,
    };
    let damage = object::check_shapes(&own, options.sizes).err();
    let mut dataplane = if let Some(damage) = damage {
        loading.renew(&group, damage)?
    } else if own.exists() {
        loading.adopt()?
    } else if let Some(old) = group.layouts()?.pop() {
        loading.take_over(&group, Predecessor::open(old)?)?
    } else {
        loading.begin(&group)?
    };
    own.keep_links_of(&options.interfaces)?;
    dataplane.lock = Some(group);
    Ok(dataplane)
}

/// Returns the options with the pinned sizes if other sizes were requested, but there is no saved policy,
/// which they would need. A wrong size is better than no start.
fn with_pinned_sizes(options: &LoadOptions, group: &PinGroup) -> Result<LoadOptions, LoadError> {
    let mut fitted = options.clone();
    if options.policy.is_none()
        && !group.current_layout(options.sizes).exists()
        && let Some(pinned) = group.layouts()?.pop().and_then(|layout| layout.sizes())
    {
        warn!(?pinned, asked = ?options.sizes, "sizes stay as they are: there is no saved policy");
        fitted.sizes = pinned;
    }
    Ok(fitted)
}

/// A run of [`load`].
struct Loading<'a> {
    options: &'a LoadOptions,
    /// The names in the node file, with the kernel's indexes; `None` for missing interfaces.
    interfaces: Vec<(String, Option<u32>)>,
    own: &'a PinDirectory,
    undo: Undo,
}

impl Loading<'_> {
    /// Loads a data plane where none is pinned.
    fn begin(mut self, group: &PinGroup) -> Result<Dataplane, LoadError> {
        let next = group.next();
        let object = self.prepare(&next)?;
        next.rename(self.own)?;
        let own = self.own.clone();
        self.undo.push(move || drop(own.remove_all()));
        let mut dataplane = self.dataplane(self.own, object)?;
        self.attach(&mut dataplane)?;
        self.undo.keep();
        Ok(dataplane)
    }

    /// Reuses a pinned data plane of this layout.
    fn adopt(mut self) -> Result<Dataplane, LoadError> {
        let found = Object::pinned(self.own, self.options);
        let is_new = found.is_none();
        let object = match found {
            Some(object) => object,
            None => Object::load(self.own, self.options, &mut self.undo)?,
        };
        object.sweep_new_table(self.own, self.options.sizes)?;
        let mut dataplane = self.dataplane(self.own, object)?;
        self.attach(&mut dataplane)?;
        if is_new {
            // Previously pinned programs can stay until here: they use the same maps.
            dataplane.programs.pin(self.own, self.options)?;
        }
        self.undo.keep();
        Ok(dataplane)
    }

    /// Replaces damaged maps. The links stay, because many network cards interrupt the link when an XDP program
    /// is attached or detached.
    fn renew(mut self, group: &PinGroup, damage: LoadError) -> Result<Dataplane, LoadError> {
        let side = WordMap::open(&self.own.pin(maps::SIDE)).and_then(|side| side.sum(0));
        let is_used = |words: Vec<u64>| words.iter().any(|word| *word != 0);
        let has_policy = side.is_ok_and(|side| side.is_some_and(is_used));
        let LoadError::OtherLayout { path, .. } = &damage else {
            return Err(damage);
        };
        if has_policy && self.options.policy.is_none() {
            return Err(damage);
        }
        warn!(
            map = %path.display(),
            "no version of Weir creates such a map: creating new maps, which loses the state of all buckets"
        );
        let next = group.next();
        let object = self.prepare(&next)?;
        let mut dataplane = self.dataplane(&next, object)?;
        if let Some((policy, version)) = &self.options.policy {
            let activated = dataplane.activate(policy, *version);
            activated.map_err(|source| LoadError::PolicyRefused {
                path: self.own.path().to_owned(),
                source,
            })?;
        }
        next.share_links(self.own)?;
        next.exchange(self.own)?;
        self.attach(&mut dataplane)?;
        self.undo.keep();
        next.remove_all()?;
        Ok(dataplane)
    }

    /// Replaces a data plane of another layout.
    fn take_over(mut self, group: &PinGroup, old: Predecessor) -> Result<Dataplane, LoadError> {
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
        old.share_bans(&next, self.options.sizes)?;
        let object = self.prepare(&next)?;
        if !is_table_shared {
            object.sweep_table(self.options.sizes)?;
        }
        let mut dataplane = self.dataplane(&next, object)?;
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
        self.attach(&mut dataplane)?;
        self.undo.keep();
        handover.finish(&plan, begin)?;
        dataplane
            .reload()
            .map_err(|source| refused("the pinned state", source))?;
        Ok(dataplane)
    }

    /// Creates all maps and programs of a layout in a temporary directory.
    fn prepare(&mut self, next: &PinDirectory) -> Result<Object, LoadError> {
        memory::check(self.options.sizes)?;
        next.make(&mut self.undo)?;
        let all = next.clone();
        self.undo.push(move || drop(all.remove_all()));
        let object = Object::load(next, self.options, &mut self.undo)?;
        object.sweep_new_table(next, self.options.sizes)?;
        object.programs().pin(next, self.options)?;
        Ok(object)
    }

    fn dataplane(&self, pins: &PinDirectory, object: Object) -> Result<Dataplane, LoadError> {
        let maps = Maps::open(|name| pins.pin(name))?;
        let (programs, test_clock) = object.into_parts();
        Dataplane::adopt(maps, programs, test_clock, self.options.membership_end)
            .map_err(|source| refused("the pinned state", source))
    }

    fn attach(&mut self, dataplane: &mut Dataplane) -> Result<(), LoadError> {
        let present = self.interfaces.iter();
        let present = present.filter_map(|(name, index)| Some((name.as_str(), (*index)?)));
        self.own.follow_names(&present.collect::<Vec<_>>())?;
        let links = netlink::links().map_err(|source| refused("the list of interfaces", source))?;
        let is_enforcing = self.own.has_live_link()?;
        for (name, index) in &self.interfaces {
            let mode = self.options.mode;
            let mut interface = Interface {
                name: name.clone(),
                index: *index,
                program: None,
                mode,
            };
            let link = links.iter().find(|link| Some(link.index) == *index);
            if let Some(link) = link {
                // A link without an interface: the interface was removed and created again.
                let is_back = interface_of(&self.own.link(name)) == Some(0);
                let decide = dataplane.programs.decide.as_fd();
                match attach(self.own, name, (link, &links), decide, mode, &mut self.undo) {
                    Ok(program) => interface.program = Some(program),
                    Err(error) if is_enforcing && is_back => {
                        error!("{error}; continuing with the other interfaces");
                    }
                    Err(error) => return Err(error),
                }
            } else {
                error!(
                    interface = name,
                    "interface does not exist; no limits apply there until it appears"
                );
            }
            dataplane.interfaces.push(interface);
        }
        Ok(())
    }
}

/// Detaches the programs from all interfaces of a group, and deletes its limits, buckets and grants. Returns
/// the names of the interfaces.
///
/// # Errors
///
/// [`LoadError::AlreadyRunning`] while a daemon uses the group.
pub fn detach(bpffs: &Path, group: &str) -> Result<Vec<String>, LoadError> {
    let Some(group) = PinGroup::lock_existing(bpffs, group)? else {
        return Ok(Vec::new());
    };
    let mut interfaces = Vec::new();
    let directories = group.directories()?;
    for directory in &directories {
        for path in directory.links()? {
            let Ok(link) = sys::open_pinned(&path) else {
                continue;
            };
            if let Ok(info) = sys::info::<sys::LinkInfo>(link.as_fd())
                && let Some(name) = interface_name(info.interface)
            {
                interfaces.push(name);
            }
            if let Err(error) = sys::link_detach(link.as_fd()) {
                debug!(%error, path = %path.display(), "could not detach the link; it ends when its pin is removed");
            }
        }
    }
    for directory in &directories {
        directory.remove_all()?;
    }
    group.remove()?;
    Ok(interfaces)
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

/// Returns the present name of the pins for these interfaces: the group's name, or the one from before an
/// interface was renamed.
#[must_use]
pub fn present_group(bpffs: &Path, interfaces: &[String]) -> String {
    let group = LoadOptions::group_of(interfaces);
    let indexes: Vec<u32> = interfaces
        .iter()
        .filter_map(|name| interface_index(name))
        .collect();
    pins::former_group(bpffs, &group, &indexes).unwrap_or(group)
}

/// Returns the former name of the group if it has changed.
fn former_group(options: &LoadOptions) -> Option<String> {
    let is_named_after_interfaces = options.group == LoadOptions::group_of(&options.interfaces);
    let present = present_group(&options.bpffs, &options.interfaces);
    (is_named_after_interfaces && present != options.group).then_some(present)
}

/// Returns the interfaces with the kernel's indexes. An interface that was renamed while it had the program is
/// found by its link.
fn resolve_interfaces(options: &LoadOptions) -> Result<Vec<(String, Option<u32>)>, LoadError> {
    let names = &options.interfaces;
    let mut indexes: Vec<Option<u32>> = names.iter().map(|name| interface_index(name)).collect();
    for (place, name) in names.iter().enumerate() {
        if indexes[place].is_none()
            && let Some(index) = pins::renamed(&options.bpffs, &options.group, name)
            && !indexes.contains(&Some(index))
        {
            let present = interface_name(index).unwrap_or_default();
            warn!(
                "interface {name} was renamed to {present}: correct `interfaces` in the node file"
            );
            indexes[place] = Some(index);
        }
    }
    match names.first() {
        Some(name) if indexes.iter().all(Option::is_none) => Err(LoadError::NoInterface {
            name: name.clone(),
            present: present_interfaces(),
        }),
        _ => Ok(names.iter().cloned().zip(indexes).collect()),
    }
}

/// Returns the index of an interface; `None` if it does not exist.
fn interface_index(name: &str) -> Option<u32> {
    let name = std::ffi::CString::new(name).ok()?;
    // SAFETY: the name ends with a zero byte.
    let index = unsafe { libc::if_nametoindex(name.as_ptr()) };
    (index != 0).then_some(index)
}

fn present_interfaces() -> Vec<String> {
    // `/proc/net/dev` shows the network namespace of the process, unlike a mounted sysfs.
    let table = fs::read_to_string("/proc/thread-self/net/dev").unwrap_or_default();
    let names = table.lines().filter_map(|line| line.split_once(':'));
    names.map(|(name, _)| name.trim().to_owned()).collect()
}

/// Returns the name of an interface; `None` if it is gone.
fn interface_name(index: u32) -> Option<String> {
    let mut name = [0_u8; libc::IF_NAMESIZE];
    // SAFETY: the buffer has the size that the call requires.
    let found = unsafe { libc::if_indextoname(index, name.as_mut_ptr().cast()) };
    if found.is_null() {
        return None;
    }
    let name = std::ffi::CStr::from_bytes_until_nul(&name).ok()?;
    Some(name.to_string_lossy().into_owned())
}

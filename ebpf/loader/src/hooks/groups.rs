//! The search for a daemon's pins after its interfaces have changed.
//!
//! A group is named after its interfaces, and several daemons may share a BPF file system. A start takes over the group
//! of an earlier one with other interfaces, so that buckets and grants go on, and no interface keeps a program for ever.

use std::path::Path;

use super::{Targets, name_or_index};
use crate::{
    attachment::Attachment,
    error::LoadError,
    options::{Interfaces, LoadOptions},
    pins::{self, PinGroup},
};

/// Returns the present name of the pins for these options: that of their group, or a former one.
///
/// # Errors
///
/// If the interfaces cannot be read.
pub fn present_group(options: &LoadOptions) -> Result<String, LoadError> {
    Ok(present_name(options, &Targets::find(options)?))
}

/// Returns the group that this daemon has used in this network namespace.
#[must_use]
pub fn group_of_owner(bpffs: &Path, owner: &str) -> Option<String> {
    let is_own = |group: &String| {
        pins::owner_of(bpffs, group).as_deref() == Some(owner) && live(bpffs, group).is_some()
    };
    pins::groups(bpffs).ok()?.into_iter().find(is_own)
}

/// Returns the interfaces that have limits in a group with this prefix whose process is gone.
#[must_use]
pub fn abandoned_interfaces(bpffs: &Path, prefix: &str) -> Vec<String> {
    let mut groups = pins::groups(bpffs).unwrap_or_default();
    groups
        .retain(|group| group.starts_with(prefix) && PinGroup::lock_existing(bpffs, group).is_ok());
    let attachments = groups
        .iter()
        .flat_map(|group| pins::attachments_of(bpffs, group));
    let limiters = attachments.filter(|one| one.hook().is_some());
    limiters
        .filter_map(|one| name_or_index(one.interface))
        .collect()
}

pub(crate) fn present_name(options: &LoadOptions, targets: &Targets) -> String {
    former_name(options, targets).unwrap_or_else(|| options.group.clone())
}

/// Returns the name that the group has had; `None` if it exists under its present name, or not at all.
pub(crate) fn former_name(options: &LoadOptions, targets: &Targets) -> Option<String> {
    let bpffs = &options.bpffs;
    // The groups of `weir run` have a prefix, which keeps them apart from those of daemons.
    let prefix = options.group.strip_suffix(&options.interfaces.group())?;
    if pins::path(bpffs, &options.group).exists() {
        return None;
    }
    let is_target = |one: &Attachment| {
        targets
            .present()
            .any(|(_, link)| link.index == one.interface)
    };
    let is_former = |group: &String| {
        let (Some(names), Some(live)) = (group.strip_prefix(prefix), live(bpffs, group)) else {
            return false;
        };
        let is_named = |one: &Attachment| {
            let name = pins::pin_name(&pins::interface_of_pin(one.path()));
            names == Interfaces::DEFAULT_ROUTE || names.split('+').any(|one| one == name)
        };
        // The other interfaces of another daemon's group must keep their limits.
        let is_free = live.iter().all(is_target) || pins::owner_of(bpffs, group).is_none();
        live.iter().any(is_target) && live.iter().all(is_named) && is_free
    };
    let own = options
        .owner
        .as_ref()
        .and_then(|owner| group_of_owner(bpffs, owner));
    own.or_else(|| pins::groups(bpffs).ok()?.into_iter().find(is_former))
}

/// Returns the attachments of a group whose interfaces exist; `None` if they are in another network namespace.
fn live(bpffs: &Path, group: &str) -> Option<Vec<Attachment>> {
    let mut attachments = pins::attachments_of(bpffs, group);
    attachments.retain(|one| one.interface != 0);
    attachments
        .iter()
        .all(Attachment::is_here)
        .then_some(attachments)
}

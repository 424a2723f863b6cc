//! The owner and the mode of a file that a gate must read, and other users of its host must not.

use std::{
    fs::{File, Metadata, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
};

use nix::unistd::{Group, Uid, User};

/// The group of the package's gate.
pub(crate) const GATE_GROUP: &str = "weir-gate";

const OWNER: u32 = 0o600;
const GROUP: u32 = 0o060;
const GROUP_READS: u32 = 0o040;
const OTHERS_READ: u32 = 0o004;

/// Gives a new file the owner of `model`, and closes it to all but one group. Returns true if `model` has readers
/// beside its owner, and the file has none.
pub(crate) fn restrict(file: &File, model: &Metadata) -> io::Result<bool> {
    // Only root may give a file away, or choose a group of which it is no member.
    let _ = fchown(file, Some(model.uid()), None);
    let group = group_for(model).filter(|&(id, _)| fchown(file, None, Some(id)).is_ok());
    let rights = group.map_or(0, |(_, rights)| rights);
    file.set_permissions(Permissions::from_mode(model.mode() & OWNER | rights))?;
    Ok(rights == 0 && model.mode() & (GROUP_READS | OTHERS_READ) != 0)
}

/// Returns the group that gets access, with its bits of the mode. That of `model` stays if an operator has chosen it.
fn group_for(model: &Metadata) -> Option<(u32, u32)> {
    let owner = User::from_uid(Uid::from_raw(model.uid())).ok().flatten();
    let is_default = model.gid() == 0 || owner.is_some_and(|user| user.gid.as_raw() == model.gid());
    if model.mode() & OTHERS_READ == 0 || !is_default {
        return Some((model.gid(), model.mode() & GROUP));
    }
    let gate = Group::from_name(GATE_GROUP).ok()??;
    Some((gate.gid.as_raw(), GROUP_READS))
}

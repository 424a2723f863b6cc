//! The user that runs the daemon after start-up.

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, chown, lchown},
    path::{Path, PathBuf},
};

use nix::unistd::{Gid, Uid, getegid, geteuid, setegid, seteuid, setgroups, setresgid, setresuid};
use tracing::{debug, info, warn};

use super::{account::Account, capabilities, error::PrivilegeError, proof};

/// Write permission for group and others (inode(7)).
const OTHERS_WRITE: u32 = 0o022;

/// The user that runs the daemon after start-up.
#[derive(Clone, Debug)]
pub struct Unprivileged {
    /// `None` if the process keeps its present user.
    account: Option<Account>,
}

impl Unprivileged {
    /// Chooses the user in the node file, if there is one; otherwise `weir`, or uid 65534 if that does not
    /// exist. Without a user in the node file, a process keeps its present user if that is not root, or if it
    /// cannot be changed.
    ///
    /// # Errors
    ///
    /// [`PrivilegeError::CannotBecome`].
    pub fn choose(named: Option<&Account>) -> Result<Self, PrivilegeError> {
        let uid = geteuid().as_raw();
        let account = match named {
            Some(account) => account.clone(),
            // The process that started this one has already chosen a user.
            None if uid != 0 => return Ok(Self { account: None }),
            None => Account::default_account(),
        };
        if account.uid == uid {
            return Ok(Self { account: None });
        }
        if capabilities::can_change_user() {
            return Ok(Self {
                account: Some(account),
            });
        }
        if named.is_some() {
            let user = account.name;
            return Err(PrivilegeError::CannotBecome { user, uid });
        }
        warn!(
            user = account.name,
            "cannot become an unprivileged user without CAP_SETUID and CAP_SETGID: running as root, \
             without any capability"
        );
        Ok(Self { account: None })
    }

    /// Returns the user's id.
    #[must_use]
    pub fn uid(&self) -> u32 {
        self.account
            .as_ref()
            .map_or_else(|| geteuid().as_raw(), |account| account.uid)
    }

    /// Creates a directory that only the user can read, or gives the existing one, with its files, to the user.
    ///
    /// Only a directory that belongs to this process is given away. If it already belongs to the user, another
    /// process of that user could have added a link to a foreign file.
    ///
    /// # Errors
    ///
    /// [`PrivilegeError::Directory`].
    pub fn prepare_directory(&self, path: &Path, mode: u32) -> Result<(), PrivilegeError> {
        let handed = make(path, mode).and_then(|()| match &self.account {
            Some(account) => hand_over(path, account),
            None => Ok(()),
        });
        handed.map_err(|source| PrivilegeError::Directory {
            path: path.to_owned(),
            user: self.name(),
            source,
        })
    }

    /// Runs `act` as the user: new files belong to the user, and only the user's files are accessible. Files
    /// that the user can write are only accessed this way.
    ///
    /// # Errors
    ///
    /// [`PrivilegeError::Refused`] if the process cannot become the user temporarily.
    pub fn run_as_user<T>(&self, act: impl FnOnce() -> T) -> Result<T, PrivilegeError> {
        let group = match &self.account {
            Some(account) => account.group(),
            None => getegid(),
        };
        self.run_as_user_in_group(group, act)
    }

    /// As [`Self::run_as_user`], but new files belong to the group.
    ///
    /// # Errors
    ///
    /// Those of [`Self::run_as_user`].
    pub fn run_as_user_in_group<T>(
        &self,
        group: Gid,
        act: impl FnOnce() -> T,
    ) -> Result<T, PrivilegeError> {
        let user = self.account.as_ref().map(Account::user);
        let _guise = TemporaryIdentity::assume(user, group)?;
        Ok(act())
    }

    /// Drops all privileges permanently, and verifies that. Call it before there is a second thread.
    ///
    /// # Errors
    ///
    /// All except [`PrivilegeError::CannotBecome`]. The process must end then.
    pub fn drop_privileges(&self) -> Result<(), PrivilegeError> {
        let is_bounding_set_empty = self.drop_capabilities()?;
        let refusal = proof::verify_load_is_refused()?;
        info!(
            user = self.name(),
            uid = self.uid(),
            gid = getegid().as_raw(),
            is_bounding_set_empty,
            "privileges dropped"
        );
        debug!(%refusal, "no capability is left, so the kernel refuses further programs");
        Ok(())
    }

    /// As [`Self::drop_privileges`], without any call of `bpf`. Returns true if the bounding set is empty too.
    ///
    /// # Errors
    ///
    /// Those of [`Self::drop_privileges`].
    pub fn drop_capabilities(&self) -> Result<bool, PrivilegeError> {
        capabilities::check_single_thread()?;
        capabilities::clear_bounding()?;
        if capabilities::can_change_groups() {
            setgroups(&[]).map_err(refused("leaving the supplementary groups"))?;
        }
        if let Some(account) = &self.account {
            let (user, group) = (account.user(), account.group());
            setresgid(group, group, group).map_err(refused("changing the group"))?;
            setresuid(user, user, user).map_err(refused("changing the user"))?;
        }
        capabilities::clear_other_sets()?;
        capabilities::verify()
    }

    /// Returns the name of the user.
    #[must_use]
    pub fn name(&self) -> String {
        match &self.account {
            Some(account) => account.name.clone(),
            None => geteuid().to_string(),
        }
    }
}

fn refused(step: &'static str) -> impl FnOnce(nix::Error) -> PrivilegeError {
    move |errno| PrivilegeError::Refused {
        step,
        source: errno.into(),
    }
}

fn make(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(above) = path.parent() {
        fs::create_dir_all(above)?;
    }
    fs::DirBuilder::new().mode(mode).create(path)
}

fn hand_over(path: &Path, account: &Account) -> io::Result<()> {
    let found = fs::metadata(path)?;
    let is_ours = found.uid() == geteuid().as_raw();
    if !is_ours || !capabilities::can_change_owner() {
        return Ok(());
    }
    let files = own_files(path, &found)?;
    let (user, group) = (Some(account.uid), Some(account.gid));
    for file in files {
        lchown(file, user, group)?;
    }
    // The directory comes last: until then, no other user can add files to it.
    chown(path, user, group)
}

/// Returns the files of a directory that contains nothing else, so that a shared directory such as `/var/lib`
/// is not given away by mistake.
fn own_files(path: &Path, directory: &fs::Metadata) -> io::Result<Vec<PathBuf>> {
    if directory.mode() & OTHERS_WRITE != 0 {
        let message =
            "it belongs to root, but others can write to it; change its owner to the user";
        return Err(io::Error::other(message));
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        let found = fs::symlink_metadata(&path)?;
        let kind = found.file_type();
        if !(kind.is_file() || kind.is_socket()) || found.nlink() > 1 {
            return Err(io::Error::other(format!(
                "it belongs to root, and contains files of others, such as {}; use another directory",
                path.display()
            )));
        }
        files.push(path);
    }
    Ok(files)
}

/// Runs `act` with another effective group, to which new files belong.
///
/// # Errors
///
/// [`PrivilegeError::Refused`] if the process cannot change its group.
pub fn run_in_group<T>(group: Gid, act: impl FnOnce() -> T) -> Result<T, PrivilegeError> {
    let _guise = TemporaryIdentity::assume(None, group)?;
    Ok(act())
}

/// A temporary effective identity, which is reverted when this is dropped.
struct TemporaryIdentity {
    user: Uid,
    group: Gid,
}

impl TemporaryIdentity {
    fn assume(user: Option<Uid>, group: Gid) -> Result<Self, PrivilegeError> {
        let own = Self {
            user: geteuid(),
            group: getegid(),
        };
        // The group comes first, while the process may still change it. `own` is used to revert the change.
        if group != own.group {
            setegid(group).map_err(refused("acting as another group"))?;
        }
        if let Some(user) = user {
            seteuid(user).map_err(refused("acting as another user"))?;
        }
        Ok(own)
    }
}

impl Drop for TemporaryIdentity {
    fn drop(&mut self) {
        let restored = seteuid(self.user).and_then(|()| setegid(self.group));
        restored.expect("the real user and group may always become effective again");
    }
}

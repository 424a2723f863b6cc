//! The pinned state: the BPF file system, the locked directory of a group of interfaces, and its
//! subdirectories, one for each layout of maps.
//!
//! There is only one layout at a time, except during a handover (see `handover`).

use std::{
    ffi::CString,
    fs::{self, File, TryLockError},
    io,
    os::{
        fd::{AsFd as _, BorrowedFd},
        unix::{
            ffi::OsStrExt as _,
            fs::{DirBuilderExt as _, MetadataExt as _, symlink},
        },
    },
    path::{Path, PathBuf},
};

use weir_abi::LAYOUT_VERSION;

use crate::{
    attachment::{Attachment, Place},
    error::{LoadError, file_error},
    options::Sizes,
    sys,
    undo::Undo,
};

/// `BPF_FS_MAGIC` of linux/magic.h.
const BPF_FS_MAGIC: libc::__fsword_t = 0xcafe_4a11;

/// Prefix of the directories of layouts.
const LAYOUT_PREFIX: &str = "v";
/// Directory in which a layout is prepared. It is ignored until it gets its final name.
const NEXT: &str = "next";
/// Directory of a layout that is being removed.
const FORMER: &str = "former";
/// Symbolic link to the former layout, in a layout that is still taking over from it.
const PREDECESSOR: &str = "predecessor";
/// Symbolic link with the name of the daemon that uses a layout.
const OWNER: &str = "owner";

/// The directory of a group of interfaces. It is locked until this is dropped.
#[derive(Debug)]
pub(crate) struct PinGroup {
    path: PathBuf,
    lock: File,
}

impl PinGroup {
    /// Mounts bpffs and creates the directory if necessary, and locks it. `former` is the name that the
    /// directory may still have.
    pub(crate) fn lock(
        bpffs: &Path,
        group: &str,
        former: Option<String>,
        undo: &mut Undo,
    ) -> Result<Self, LoadError> {
        mount(bpffs, undo)?;
        let path = path(bpffs, group);
        if let Some(former) = former {
            let former = self::path(bpffs, &former);
            let lock = lock(&former)?;
            fs::rename(&former, &path).map_err(|source| file_error(&former, source))?;
            let renamed = path.clone();
            undo.push(move || drop(fs::rename(renamed, former)));
            return Ok(Self { path, lock });
        }
        for directory in [&root(bpffs), &path] {
            make(directory, undo)?;
        }
        let lock = lock(&path)?;
        Ok(Self { path, lock })
    }

    /// Locks the directory of a group; `None` if there is none.
    pub(crate) fn lock_existing(bpffs: &Path, group: &str) -> Result<Option<Self>, LoadError> {
        let path = path(bpffs, group);
        if !path.is_dir() {
            return Ok(None);
        }
        let lock = lock(&path)?;
        Ok(Some(Self { path, lock }))
    }

    /// Returns the directory of this version's layout.
    pub(crate) fn current_layout(&self, sizes: Sizes) -> PinDirectory {
        let Sizes {
            limit_slots,
            key_slots,
            known_lines,
        } = sizes;
        self.layout(&format!(
            "{LAYOUT_PREFIX}{LAYOUT_VERSION}-{limit_slots}-{key_slots}-{known_lines}"
        ))
    }

    /// Returns the directory in which a layout is prepared.
    pub(crate) fn next(&self) -> PinDirectory {
        self.layout(NEXT)
    }

    /// Returns the directory of a layout that is being removed.
    pub(crate) fn former(&self) -> PinDirectory {
        self.layout(FORMER)
    }

    pub(crate) fn layout(&self, name: &str) -> PinDirectory {
        PinDirectory {
            path: self.path.join(name),
        }
    }

    /// Returns the existing layouts, without those that are being prepared or removed.
    pub(crate) fn layouts(&self) -> Result<Vec<PinDirectory>, LoadError> {
        let is_layout = |path: &Path| name(path).starts_with(LAYOUT_PREFIX) && path.is_dir();
        let mut found = entries(&self.path)?;
        found.retain(|path| is_layout(path));
        found.sort_unstable();
        Ok(found
            .into_iter()
            .map(|path| PinDirectory { path })
            .collect())
    }

    /// Returns all directories of the group.
    pub(crate) fn directories(&self) -> Result<Vec<PinDirectory>, LoadError> {
        let found = entries(&self.path)?;
        Ok(found
            .into_iter()
            .map(|path| PinDirectory { path })
            .collect())
    }

    /// Removes the directory, which must be empty, and its parent if that is empty then.
    pub(crate) fn remove(self) -> Result<(), LoadError> {
        fs::remove_dir(&self.path).map_err(|source| file_error(&self.path, source))?;
        if let Some(weir) = self.path.parent() {
            // This fails if there is another group.
            let _ = fs::remove_dir(weir);
        }
        Ok(())
    }
}

impl Drop for PinGroup {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that was forked and has not called `exec` yet still
        // has the descriptor, and with it the lock.
        let _ = self.lock.unlock();
    }
}

/// The directory of a layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PinDirectory {
    path: PathBuf,
}

impl PinDirectory {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the name of the layout.
    pub(crate) fn name(&self) -> String {
        name(&self.path)
    }

    /// Returns the sizes of a layout of this version; `None` for other versions.
    pub(crate) fn sizes(&self) -> Option<Sizes> {
        let name = self.name();
        let mut words = name.strip_prefix(LAYOUT_PREFIX)?.split('-');
        let version = words.next()?.parse().ok();
        let mut size = || words.next()?.parse().ok();
        let sizes = Sizes {
            limit_slots: size()?,
            key_slots: size()?,
            known_lines: size()?,
        };
        (version == Some(LAYOUT_VERSION)).then_some(sizes)
    }

    pub(crate) fn exists(&self) -> bool {
        self.path.is_dir()
    }

    /// Creates the directory.
    pub(crate) fn make(&self, undo: &mut Undo) -> Result<(), LoadError> {
        make(&self.path, undo)
    }

    /// Returns the path of a map or program.
    pub(crate) fn pin(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Returns the path of the attachment at a place of an interface.
    pub(crate) fn attachment(&self, place: Place, interface: &str) -> PathBuf {
        self.path
            .join(format!("{}{}", place.prefix(), pin_name(interface)))
    }

    /// Opens all attachments that are pinned here.
    pub(crate) fn open_attachments(&self) -> Result<Vec<Attachment>, LoadError> {
        let mut paths = entries(&self.path)?;
        paths.retain(|path| Place::of_pin(path).is_some());
        // Limiters come before the programs on the way out.
        paths.sort_unstable_by_key(|path| {
            (
                Place::of_pin(path).map(|(place, _)| place as u8),
                path.clone(),
            )
        });
        let open =
            |path: &PathBuf| Attachment::open(path).map_err(|source| file_error(path, source));
        paths.iter().map(open).collect()
    }

    /// Renames the pins of attachments whose interfaces were renamed.
    pub(crate) fn follow_names<'n>(
        &self,
        interfaces: impl Iterator<Item = (&'n str, u32)>,
    ) -> Result<(), LoadError> {
        let rename = |from: &Path, to: &Path| {
            fs::rename(from, to).map_err(|source| file_error(from, source))
        };
        for (name, index) in interfaces {
            for found in self
                .open_attachments()?
                .iter()
                .filter(|one| one.interface == index)
            {
                let path = self.attachment(found.place, name);
                if found.path() == path {
                    continue;
                }
                if let Ok(other) = Attachment::open(&path) {
                    // This name belongs to another interface, whose pin is renamed later, or to none. No interface
                    // has a name that begins with a dot.
                    rename(
                        &path,
                        &self.attachment(found.place, &format!(".{}", other.interface)),
                    )?;
                }
                rename(found.path(), &path)?;
            }
        }
        Ok(())
    }

    /// Pins the attachments of another layout in this one too.
    pub(crate) fn share_attachments(&self, other: &Self) -> Result<(), LoadError> {
        for attachment in other.open_attachments()? {
            let path = attachment.path();
            let new = self.path.join(name(path));
            let pinned = match fs::read_link(path) {
                Ok(record) => symlink(record, &new),
                Err(_) => sys::open_pinned(path).and_then(|link| sys::pin(link.as_fd(), &new)),
            };
            pinned.map_err(|source| file_error(&new, source))?;
        }
        Ok(())
    }

    /// Pins a map or a program, and replaces an earlier pin of that name atomically.
    pub(crate) fn replace_pin(&self, name: &str, object: BorrowedFd<'_>) -> Result<(), LoadError> {
        let (path, new) = (self.pin(name), self.pin(&format!("{name}-new")));
        // Remains of a run that was killed at this point.
        let _ = fs::remove_file(&new);
        let pinned = sys::pin(object, &new).and_then(|()| fs::rename(&new, &path));
        pinned.map_err(|source| file_error(&path, source))
    }

    /// Writes a text as the target of a symbolic link, since bpffs has no regular files.
    pub(crate) fn write_note(&self, name: &str, text: &str) -> Result<(), LoadError> {
        let (path, new) = (self.pin(name), self.pin(&format!("{name}-new")));
        // Remains of a run that was killed at this point.
        let _ = fs::remove_file(&new);
        let written = symlink(text, &new).and_then(|()| fs::rename(&new, &path));
        written.map_err(|source| file_error(&path, source))
    }

    /// Records the daemon that uses this layout.
    pub(crate) fn set_owner(&self, owner: &str) -> Result<(), LoadError> {
        self.write_note(OWNER, owner)
    }

    /// Swaps the names of two layouts atomically.
    pub(crate) fn exchange(&self, other: &Self) -> Result<(), LoadError> {
        let exchanged = c_path(&self.path).and_then(|from| {
            let to = c_path(&other.path)?;
            // SAFETY: both names end with a zero byte.
            let result = unsafe {
                libc::syscall(
                    libc::SYS_renameat2,
                    libc::AT_FDCWD,
                    from.as_ptr(),
                    libc::AT_FDCWD,
                    to.as_ptr(),
                    libc::RENAME_EXCHANGE,
                )
            };
            match result {
                0 => Ok(()),
                _ => Err(io::Error::last_os_error()),
            }
        });
        exchanged.map_err(|source| file_error(&self.path, source))
    }

    /// Renames the layout atomically.
    pub(crate) fn rename(&self, to: &Self) -> Result<(), LoadError> {
        fs::rename(&self.path, &to.path).map_err(|source| file_error(&self.path, source))
    }

    /// Records the layout from which this one takes over.
    pub(crate) fn set_predecessor(&self, other: &Self) -> Result<(), LoadError> {
        let path = self.path.join(PREDECESSOR);
        symlink(other.name(), &path).map_err(|source| file_error(&path, source))
    }

    /// Returns the name of the layout from which this one is still taking over.
    pub(crate) fn predecessor(&self) -> Option<String> {
        let target = fs::read_link(self.path.join(PREDECESSOR)).ok()?;
        Some(name(&target))
    }

    /// Records that the handover is complete.
    pub(crate) fn forget_predecessor(&self) -> Result<(), LoadError> {
        let path = self.path.join(PREDECESSOR);
        fs::remove_file(&path).map_err(|source| file_error(&path, source))
    }

    /// Removes the directory, if it exists, with everything that is pinned here. Links come first: without
    /// pins, a program would otherwise continue to run. A filter of `clsact` stays.
    pub(crate) fn remove_all(&self) -> Result<(), LoadError> {
        if !self.exists() {
            return Ok(());
        }
        let mut found = entries(&self.path)?;
        found.sort_by_key(|path| Place::of_pin(path).is_none());
        for path in found {
            fs::remove_file(&path).map_err(|source| file_error(&path, source))?;
        }
        fs::remove_dir(&self.path).map_err(|source| file_error(&self.path, source))
    }
}

/// Returns the only layout of a group without its lock, if it is of this version and not taking over from another.
pub(crate) fn settled_layout(bpffs: &Path, group: &str) -> Option<(PinDirectory, Sizes)> {
    let [path] = <[PathBuf; 1]>::try_from(entries(&path(bpffs, group)).ok()?).ok()?;
    let layout = PinDirectory { path };
    let sizes = layout.sizes().filter(|_| layout.predecessor().is_none())?;
    Some((layout, sizes))
}

/// Returns the attachments of a group that can be read, in any of its layouts.
pub(crate) fn attachments_of(bpffs: &Path, group: &str) -> Vec<Attachment> {
    let layouts = entries(&path(bpffs, group)).unwrap_or_default();
    let pins = layouts
        .iter()
        .flat_map(|layout| entries(layout).unwrap_or_default());
    pins.filter_map(|pin| Attachment::open(&pin).ok()).collect()
}

/// Returns the daemon that has used a group; `None` for `weir run`, and for versions that do not record it.
pub(crate) fn owner_of(bpffs: &Path, group: &str) -> Option<String> {
    let layouts = entries(&path(bpffs, group)).ok()?;
    let owner = layouts
        .iter()
        .find_map(|layout| fs::read_link(layout.join(OWNER)).ok())?;
    Some(owner.to_string_lossy().into_owned())
}

/// Returns the name that the interface of an attachment had when its pin was made.
pub(crate) fn interface_of_pin(path: &Path) -> String {
    Place::of_pin(path)
        .map(|(_, name)| name.replace('~', "."))
        .unwrap_or_default()
}

/// Returns the names of all groups.
pub(crate) fn groups(bpffs: &Path) -> Result<Vec<String>, LoadError> {
    let directory = root(bpffs);
    if matches!(directory.try_exists(), Ok(false)) {
        return Ok(Vec::new());
    }
    Ok(entries(&directory)?
        .iter()
        .map(|group| name(group))
        .collect())
}

fn name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn entries(path: &Path) -> Result<Vec<PathBuf>, LoadError> {
    let entries = fs::read_dir(path).and_then(|entries| {
        entries
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<io::Result<Vec<_>>>()
    });
    entries.map_err(|source| file_error(path, source))
}

/// Returns the directory of all groups.
pub(crate) fn root(bpffs: &Path) -> PathBuf {
    bpffs.join("weir")
}

/// Returns the directory of a group.
pub(crate) fn path(bpffs: &Path, group: &str) -> PathBuf {
    root(bpffs).join(pin_name(group))
}

/// bpffs does not allow dots in names, but names of VLAN interfaces have them. A tilde is very unusual in an
/// interface's name; if it occurs, two interfaces share a pin's name.
pub(crate) fn pin_name(interface: &str) -> String {
    interface.replace('.', "~")
}

fn make(directory: &Path, undo: &mut Undo) -> Result<(), LoadError> {
    // The pins, and the lock, are only accessible to root.
    match fs::DirBuilder::new().mode(0o700).create(directory) {
        Ok(()) => {
            let directory = directory.to_owned();
            undo.push(move || drop(fs::remove_dir(directory)));
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(source) => Err(file_error(directory, source)),
    }
}

fn mount(bpffs: &Path, undo: &mut Undo) -> Result<(), LoadError> {
    if is_bpffs(bpffs) {
        return Ok(());
    }
    let refused = |source| LoadError::BpfFileSystem {
        path: bpffs.to_owned(),
        source,
    };
    fs::create_dir_all(bpffs).map_err(refused)?;
    let target = c_path(bpffs).map_err(refused)?;
    // SAFETY: all strings end with a zero byte.
    let result = unsafe {
        libc::mount(
            c"bpf".as_ptr(),
            target.as_ptr(),
            c"bpf".as_ptr(),
            libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC,
            c"mode=0700".as_ptr().cast(),
        )
    };
    if result != 0 {
        return Err(refused(io::Error::last_os_error()));
    }
    undo.push(move || {
        // SAFETY: the path ends with a zero byte.
        let _ = unsafe { libc::umount2(target.as_ptr(), libc::MNT_DETACH) };
    });
    Ok(())
}

/// Returns true if a directory, which may not exist yet, is in a BPF file system.
pub(crate) fn is_below_bpffs(directory: &Path) -> bool {
    directory
        .ancestors()
        .find(|path| path.exists())
        .is_some_and(is_bpffs)
}

fn is_bpffs(path: &Path) -> bool {
    let Ok(path) = c_path(path) else {
        return false;
    };
    // SAFETY: all zeros are a valid `statfs`.
    let mut found: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: the path ends with a zero byte, and the call fills the structure.
    let result = unsafe { libc::statfs(path.as_ptr(), &raw mut found) };
    result == 0 && found.f_type == BPF_FS_MAGIC
}

fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(path.as_os_str().as_bytes()).map_err(|_| io::ErrorKind::InvalidInput.into())
}

fn lock(path: &Path) -> Result<File, LoadError> {
    let directory = File::open(path).map_err(|source| file_error(path, source))?;
    match directory.try_lock() {
        Ok(()) => Ok(directory),
        Err(TryLockError::WouldBlock) => Err(LoadError::AlreadyRunning {
            path: path.to_owned(),
            holder: holder(&directory),
        }),
        Err(TryLockError::Error(source)) => Err(file_error(path, source)),
    }
}

/// Returns the process that holds the lock, from `/proc/locks`, whose lines are like `1: FLOCK ADVISORY WRITE
/// 71 00:1d:3 0 EOF`.
fn holder(directory: &File) -> Option<String> {
    let inode = directory.metadata().ok()?.ino().to_string();
    let device = directory.metadata().ok()?.dev();
    let (major, minor) = (libc::major(device), libc::minor(device));
    let file = format!("{major:02x}:{minor:02x}:{inode}");
    let locks = fs::read_to_string("/proc/locks").ok()?;
    let process = locks.lines().find_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        (words.get(1) == Some(&"FLOCK") && words.get(5) == Some(&file.as_str()))
            .then(|| words[4].to_owned())
    })?;
    let command = fs::read_to_string(format!("/proc/{process}/comm")).unwrap_or_default();
    Some(format!("process {process} {}", command.trim()))
}

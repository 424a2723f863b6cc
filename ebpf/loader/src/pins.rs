//! The pinned state: the BPF file system, the locked directory of a group of interfaces, and its
//! subdirectories, one for each layout of maps.
//!
//! There is only one layout at a time, except during a handover (see `handover`).

use std::{
    ffi::CString,
    fs::{self, File, TryLockError},
    io,
    os::fd::AsFd as _,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{DirBuilderExt as _, MetadataExt as _, symlink},
    },
    path::{Path, PathBuf},
};

use weir_abi::LAYOUT_VERSION;

use crate::{
    error::{LoadError, file_error},
    netlink,
    options::Sizes,
    sys,
    undo::Undo,
};

/// `BPF_FS_MAGIC` of linux/magic.h.
const BPF_FS_MAGIC: libc::__fsword_t = 0xcafe_4a11;

const LINK_PREFIX: &str = "link-";
/// Prefix of the directories of layouts.
const LAYOUT_PREFIX: &str = "v";
/// Directory in which a layout is prepared. It is ignored until it gets its final name.
const NEXT: &str = "next";
/// Directory of a layout that is being removed.
const FORMER: &str = "former";
/// Symbolic link to the former layout, in a layout that is still taking over from it.
const PREDECESSOR: &str = "predecessor";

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
        for directory in [&bpffs.join(WEIR), &path] {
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

    pub(crate) fn link(&self, interface: &str) -> PathBuf {
        self.path
            .join(format!("{LINK_PREFIX}{}", pin_name(interface)))
    }

    /// Returns all links that are pinned here.
    pub(crate) fn links(&self) -> Result<Vec<PathBuf>, LoadError> {
        let mut links = entries(&self.path)?;
        links.retain(|path| is_link(path));
        links.sort_unstable();
        Ok(links)
    }

    /// Returns true if one of the links still has an interface.
    pub(crate) fn has_live_link(&self) -> Result<bool, LoadError> {
        let links = self.links()?;
        Ok(links
            .iter()
            .any(|link| interface_of(link).is_some_and(|interface| interface != 0)))
    }

    /// Renames the pins of links whose interfaces were renamed.
    pub(crate) fn follow_names(&self, interfaces: &[(&str, u32)]) -> Result<(), LoadError> {
        let rename = |from: &Path, to: &Path| {
            fs::rename(from, to).map_err(|source| file_error(from, source))
        };
        for (name, index) in interfaces {
            let path = self.link(name);
            let mut links = self.links()?.into_iter();
            let Some(found) = links.find(|link| interface_of(link) == Some(*index)) else {
                continue;
            };
            if found == path {
                continue;
            }
            if let Some(other) = interface_of(&path) {
                // This name belongs to another interface, whose pin is renamed later, or to none. No interface
                // has a name that begins with a dot.
                rename(&path, &self.link(&format!(".{other}")))?;
            }
            rename(&found, &path)?;
        }
        Ok(())
    }

    /// Removes the links of all other interfaces, which detaches the program there.
    pub(crate) fn keep_links_of(&self, interfaces: &[String]) -> Result<(), LoadError> {
        let kept: Vec<PathBuf> = interfaces.iter().map(|name| self.link(name)).collect();
        for path in self.links()? {
            if !kept.contains(&path) {
                fs::remove_file(&path).map_err(|source| file_error(&path, source))?;
            }
        }
        Ok(())
    }

    /// Returns the directories of all other groups in this file system.
    pub(crate) fn other_groups(&self) -> Vec<PathBuf> {
        let own = self.path.parent();
        let all = own.and_then(Path::parent).map(fs::read_dir);
        let Some(Ok(groups)) = all else {
            return Vec::new();
        };
        let paths = groups.filter_map(|group| Some(group.ok()?.path()));
        paths.filter(|path| Some(path.as_path()) != own).collect()
    }

    /// Pins the links of another layout in this one too.
    pub(crate) fn share_links(&self, other: &Self) -> Result<(), LoadError> {
        for path in other.links()? {
            let new = self.path.join(name(&path));
            let pinned = sys::open_pinned(&path).and_then(|link| sys::pin(link.as_fd(), &new));
            pinned.map_err(|source| file_error(&new, source))?;
        }
        Ok(())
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
    /// pins, a program would otherwise continue to run.
    pub(crate) fn remove_all(&self) -> Result<(), LoadError> {
        if !self.exists() {
            return Ok(());
        }
        let mut found = entries(&self.path)?;
        found.sort_by_key(|path| !is_link(path));
        for path in found {
            fs::remove_file(&path).map_err(|source| file_error(&path, source))?;
        }
        fs::remove_dir(&self.path).map_err(|source| file_error(&self.path, source))
    }
}

fn link_info(link: &Path) -> Option<sys::LinkInfo> {
    sys::info(sys::open_pinned(link).ok()?.as_fd()).ok()
}

/// Returns the index of a pinned link's interface; 0 if it is gone.
pub(crate) fn interface_of(link: &Path) -> Option<u32> {
    Some(link_info(link)?.interface)
}

/// Returns true if the interface with a link's index does not have the link's program. Each network namespace
/// numbers its interfaces anew, and daemons in several of them may share a BPF file system.
fn is_in_other_namespace(link: &sys::LinkInfo) -> bool {
    netlink::attached(link.interface)
        .is_ok_and(|found| found.iter().all(|one| one.program_id != link.program_id))
}

/// Returns the index of the interface that had this name when a daemon of the group attached to it, if it still
/// exists.
pub(crate) fn renamed(bpffs: &Path, group: &str, name: &str) -> Option<u32> {
    let link = format!("{LINK_PREFIX}{}", pin_name(name));
    let layouts = entries(&path(bpffs, group)).ok()?;
    let mut indexes = layouts
        .iter()
        .filter_map(|layout| interface_of(&layout.join(&link)));
    indexes.find(|index| *index != 0)
}

/// Returns the group that a daemon with these interfaces had before they were renamed: it has links on some of
/// them, and on no other interface. `None` if the group exists under its present name, or not at all.
pub(crate) fn former_group(bpffs: &Path, group: &str, interfaces: &[u32]) -> Option<String> {
    if path(bpffs, group).exists() {
        return None;
    }
    let is_former = |candidate: &PathBuf| {
        let links: Vec<PathBuf> = entries(candidate)
            .into_iter()
            .flatten()
            .filter_map(|layout| entries(&layout).ok())
            .flatten()
            .filter(|path| is_link(path))
            .collect();
        // Daemons always name groups after their interfaces.
        let group = name(candidate);
        let names: Vec<&str> = group.split('+').collect();
        let is_named = |link: &PathBuf| {
            let link = name(link);
            link.strip_prefix(LINK_PREFIX)
                .is_some_and(|link| names.contains(&link))
        };
        let mut live = Vec::from_iter(links.iter().filter_map(|link| link_info(link)));
        live.retain(|link| link.interface != 0);
        !live.is_empty()
            && live.iter().all(|link| interfaces.contains(&link.interface))
            && links.iter().all(is_named)
            && !live.iter().any(is_in_other_namespace)
    };
    let groups = entries(&bpffs.join(WEIR)).ok()?;
    groups
        .iter()
        .find(|group| is_former(group))
        .map(|group| name(group))
}

/// Returns the names of all groups.
pub(crate) fn groups(bpffs: &Path) -> Result<Vec<String>, LoadError> {
    let directory = bpffs.join(WEIR);
    if matches!(directory.try_exists(), Ok(false)) {
        return Ok(Vec::new());
    }
    Ok(entries(&directory)?
        .iter()
        .map(|group| name(group))
        .collect())
}

/// Returns true if the pin is a link.
pub(crate) fn is_link(path: &Path) -> bool {
    name(path).starts_with(LINK_PREFIX)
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

const WEIR: &str = "weir";

/// Returns the directory of a group.
fn path(bpffs: &Path, group: &str) -> PathBuf {
    bpffs.join(WEIR).join(pin_name(group))
}

/// bpffs does not allow dots in names, but names of VLAN interfaces have them. A tilde is very unusual in an
/// interface's name; if it occurs, two interfaces share a pin's name.
fn pin_name(interface: &str) -> String {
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

//! The directory in which all checks of a user run, so that builds and downloads outlive a checkout.
//!
//! Cargo judges by modification times, and many tests have the path of their checkout compiled in. So checkouts
//! cannot share a `target` directory. Instead each is [mirrored](mirror) to one path, and a [seal] finds damage.

mod mirror;
mod seal;

use std::{
    env,
    fs::{self, File, TryLockError},
    path::{Path, PathBuf},
    process::Command,
    time::SystemTime,
};

use anyhow::{Context as _, Result, ensure};

use self::seal::Seal;
use super::snapshot::{Snapshot, hash};
use crate::{output, shell};

const GIB: u64 = 1 << 30;
/// Maximum size of builds and downloads. A run that finds more begins with none.
const MAX_BYTES: u64 = 24 * GIB;
/// Minimum free space of the disk. A run that finds less empties the cache, and fails if that is not enough.
const MIN_FREE_BYTES: u64 = 2 * GIB;
/// The sources of the installers. When they change, they run again, so that a broken one is noticed.
const INSTALLERS: &str = "xtask/src/setup/";
/// Prefixes of the variables that change what a build or a test does.
const SETTINGS: [&str; 4] = ["RUSTFLAGS", "CARGO_PROFILE_", "PROPTEST_", "WEIR_"];

/// The cache. No other run uses it while this value exists.
#[derive(Debug)]
pub(super) struct Cache {
    directory: PathBuf,
    /// The versions of all programs that compile or link.
    compilers: String,
    /// A hash of the installers' sources in the tree.
    installers: u64,
    _lock: File,
}

impl Cache {
    /// Returns the directory of the user's cache, which it creates if there is none.
    pub(super) fn locate() -> Result<PathBuf> {
        let absolute = |name| {
            env::var_os(name)
                .map(PathBuf::from)
                .filter(|path| path.is_absolute())
        };
        let caches = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")));
        let caches = caches.context("the checks need a cache: set HOME or XDG_CACHE_HOME")?;
        let named = caches.join("weir-checks");
        let directory = fs::create_dir_all(&named).and_then(|()| named.canonicalize());
        let directory = directory.with_context(|| unusable(&named))?;
        ensure!(
            !shell::root().starts_with(&directory),
            "{} is the checks' own copy of a checkout; run this command in yours",
            shell::root().display()
        );
        Ok(directory)
    }

    /// Opens a cache, and waits until no other run uses it.
    pub(super) fn lock(directory: &Path) -> Result<Self> {
        Self::lock_at(directory, compilers())
    }

    fn lock_at(directory: &Path, compilers: String) -> Result<Self> {
        let lock = File::create(directory.join("lock")).with_context(|| unusable(directory))?;
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            let directory = directory.display();
            output::note(&format!(
                "another run uses {directory}; waiting for its end"
            ));
        }
        lock.lock().context("cannot lock the cache")?;
        Ok(Self {
            directory: directory.to_owned(),
            compilers,
            installers: 0,
            _lock: lock,
        })
    }

    /// Returns the path of the checkout's copy.
    pub(super) fn tree(&self) -> PathBuf {
        self.directory.join("tree")
    }

    pub(super) fn receipts(&self) -> PathBuf {
        self.directory.join("receipts.json")
    }

    /// Returns all that a result depends on besides the checkout: compilers, kernel and settings.
    pub(super) fn environment(&self) -> Result<String> {
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
        let variables =
            env::vars_os().map(|(name, value)| format!("{}={}", name.display(), value.display()));
        let is_setting = |variable: &String| SETTINGS.iter().any(|name| variable.starts_with(name));
        let mut settings = Vec::from_iter(variables.filter(is_setting));
        settings.sort();
        Ok(format!("{}{kernel}{settings:?}", self.compilers))
    }

    /// Makes the tree a copy of a checkout, and removes all builds and downloads that cannot be trusted.
    pub(super) fn fill(&mut self, snapshot: &Snapshot, is_cold: bool) -> Result<()> {
        self.installers = hash(Vec::from_iter(snapshot.below(INSTALLERS)));
        let tree = self.tree();
        let seal = if is_cold {
            Err("--cold asks for it".to_owned())
        } else {
            self.usable_seal(shell::free_bytes(&self.directory)?)
        };
        match seal {
            Ok(seal) => seal.restore(&self.target(), self.installers)?,
            Err(reason) if tree.symlink_metadata().is_ok() => {
                output::note(&format!("emptying {}: {reason}", tree.display()));
                shell::remove(&tree)?;
            }
            Err(_) => output::note("the cache is empty, so this run builds all that it needs"),
        }
        let free = shell::free_bytes(&self.directory)?;
        ensure!(
            free >= MIN_FREE_BYTES,
            "the disk of {} has only {} MiB free; make room, or choose another with XDG_CACHE_HOME",
            self.directory.display(),
            free >> 20
        );
        mirror::write(snapshot, &tree)
    }

    /// Records the builds and downloads as they are now. A run that is killed leaves unrecorded files, which the next
    /// one removes.
    pub(super) fn seal(&self) -> Result<()> {
        // After a power cut, no sealed file may be incomplete.
        shell::output(
            Command::new("sync")
                .arg("--file-system")
                .arg(&self.directory),
        )?;
        let seal = Seal::of(&self.target(), &self.compilers, self.installers)?;
        shell::replace_file(&self.directory.join("seal"), &seal.to_string())
    }

    /// Returns the seal of the last run, or the reason why nothing of that run can be used.
    fn usable_seal(&self, free_bytes: u64) -> Result<Seal, String> {
        let path = self.directory.join("seal");
        let text = fs::read_to_string(&path).unwrap_or_default();
        let seal = Seal::parse(&text).ok_or("its seal is missing or damaged")?;
        let sealed = fs::metadata(&path).and_then(|metadata| metadata.modified());
        if !seal.is_of(&self.compilers) {
            Err("it was built by another compiler".to_owned())
        } else if sealed.is_ok_and(|time| time > SystemTime::now()) {
            // Cargo would take old builds for newer than any change.
            Err("the clock has been set back".to_owned())
        } else if seal.bytes() > MAX_BYTES {
            Err(format!("it has grown beyond {} GiB", MAX_BYTES / GIB))
        } else if free_bytes < MIN_FREE_BYTES {
            Err("its disk is almost full".to_owned())
        } else {
            Ok(seal)
        }
    }

    fn target(&self) -> PathBuf {
        self.tree().join("target")
    }
}

fn unusable(directory: &Path) -> String {
    let directory = directory.display();
    format!("set XDG_CACHE_HOME to another place, since {directory} cannot be used")
}

/// Returns the versions of the compilers for the host and for the kernel, and of their linkers.
fn compilers() -> String {
    let host = env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    let linker = shell::find("bpf-linker").unwrap_or_default();
    let programs = [&host, "/usr/bin/rustc", "cc", &linker.to_string_lossy()];
    // The builds name a program that is missing.
    let version =
        |program| shell::output(shell::command(program).arg("--version")).unwrap_or_default();
    programs.map(version).concat()
}

#[cfg(test)]
mod tests {
    use std::{thread, time::Duration};

    use super::*;

    const BUILT: &str = "debug/build/lib/1/built";
    const TOOL: &str = "tools/envoy";

    fn sources(installer: &str) -> Snapshot {
        Snapshot::from_iter([("lib.rs", ""), ("xtask/src/setup/mod.rs", installer)])
    }

    /// Returns a cache with one build and one download.
    fn warm(directory: &Path) -> Cache {
        let mut cache = Cache::lock_at(directory, "rustc 1".to_owned()).unwrap();
        cache.fill(&sources("1"), false).unwrap();
        for file in [BUILT, TOOL].map(|name| cache.target().join(name)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "content").unwrap();
        }
        cache.seal().unwrap();
        cache
    }

    fn kept(cache: &Cache) -> [bool; 2] {
        [BUILT, TOOL].map(|name| cache.target().join(name).exists())
    }

    #[test]
    fn builds_and_downloads_stay_unless_the_run_is_cold() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = warm(directory.path());
        cache.fill(&sources("1"), false).unwrap();
        assert_eq!(kept(&cache), [true, true]);
        cache.fill(&sources("1"), true).unwrap();
        assert_eq!(kept(&cache), [false, false]);
        assert!(cache.tree().join("lib.rs").exists());
    }

    #[test]
    fn changed_installers_download_again() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = warm(directory.path());
        cache.fill(&sources("2"), false).unwrap();
        assert_eq!(kept(&cache), [true, false]);
    }

    #[test]
    fn a_cache_that_cannot_be_trusted_is_emptied() {
        type Harm = fn(&mut Cache);
        let harms: [(&str, Harm); 4] = [
            ("another compiler", |cache| cache.compilers += "1"),
            ("damaged", |cache| {
                fs::write(cache.directory.join("seal"), "\0\0").unwrap();
            }),
            ("clock", |cache| {
                let seal = File::open(cache.directory.join("seal")).unwrap();
                let later = SystemTime::now() + Duration::from_secs(3_600);
                seal.set_modified(later).unwrap();
            }),
            ("grown", |cache| {
                let sparse = File::create(cache.target().join(BUILT)).unwrap();
                sparse.set_len(MAX_BYTES).unwrap();
                cache.seal().unwrap();
            }),
        ];
        for (reason, harm) in harms {
            let directory = tempfile::tempdir().unwrap();
            let mut cache = warm(directory.path());
            assert!(cache.usable_seal(MIN_FREE_BYTES).is_ok());
            harm(&mut cache);
            let found = cache.usable_seal(MIN_FREE_BYTES).unwrap_err();
            assert!(found.contains(reason), "{found}");
            cache.fill(&sources("1"), false).unwrap();
            assert_eq!(kept(&cache), [false, false], "{reason}");
        }
    }

    #[test]
    fn a_full_disk_empties_the_cache() {
        let directory = tempfile::tempdir().unwrap();
        let found = warm(directory.path()).usable_seal(MIN_FREE_BYTES - 1);
        assert!(found.unwrap_err().contains("full"));
    }

    #[test]
    fn a_second_run_waits_for_the_first() {
        let directory = tempfile::tempdir().unwrap();
        let mut first = Cache::lock_at(directory.path(), String::new()).unwrap();
        thread::scope(|scope| {
            let second =
                scope.spawn(|| kept(&Cache::lock_at(directory.path(), String::new()).unwrap()));
            // This takes long enough for a second run without a lock to find nothing.
            first.fill(&sources("1"), false).unwrap();
            fs::create_dir_all(first.target().join(BUILT)).unwrap();
            drop(first);
            assert_eq!(second.join().unwrap(), [true, false]);
        });
    }
}

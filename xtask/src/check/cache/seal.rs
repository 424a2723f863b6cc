//! A list of the builds and downloads that a run has left, by which the next run finds damage.
//!
//! Cargo notices that an output is missing, but not that it has changed. An empty program would pass as a test.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File},
    io::Read as _,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use anyhow::{Context as _, Result};

use crate::{check::snapshot::hash, output, shell};

/// The directory below `target` with a folder for each package, which has one for each unit of compilation. Cargo
/// makes a missing unit again.
const PACKAGES: &str = "debug/build";
/// The directory below `target` with the compiler's own state of each unit.
const INCREMENTAL: &str = "debug/incremental";
/// Directories below `target` with other builds. Each is kept or removed as a whole.
const BUILDS: [&str; 3] = ["bpf", "bare", "doc"];
/// Directories below `target` with downloads. Each is kept or removed as a whole.
const DOWNLOADS: [&str; 2] = ["tools", "compose/data"];

/// Number of bytes that are read from each program.
const HEADER_BYTES: u64 = 64;

/// The summary of all files in a part of the cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Part {
    /// A hash of their names, sizes and modification times, and of the first bytes of programs.
    stamp: u64,
    bytes: u64,
}

/// The state of `target`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Seal {
    /// A hash of the compilers' versions.
    compilers: u64,
    /// A hash of the installers' sources.
    installers: u64,
    /// The parts by their paths below `target`.
    parts: BTreeMap<String, Part>,
}

impl Seal {
    pub(super) fn of(target: &Path, compilers: &str, installers: u64) -> Result<Self> {
        Ok(Self {
            compilers: hash(compilers),
            installers,
            parts: parts(target)?,
        })
    }

    /// Reads the text that `Display` writes; `None` if it has another form.
    pub(super) fn parse(text: &str) -> Option<Self> {
        fn fields(line: &str) -> Option<(u64, u64, &str)> {
            let mut fields = line.splitn(3, ' ');
            let first = fields.next()?.parse().ok()?;
            Some((first, fields.next()?.parse().ok()?, fields.next()?))
        }
        let mut lines = text.lines().map(fields);
        let (compilers, installers, count) = lines.next()??;
        let part =
            |(stamp, bytes, name): (u64, u64, &str)| (name.to_owned(), Part { stamp, bytes });
        let parts: BTreeMap<_, _> = lines.map(|line| line.map(part)).collect::<Option<_>>()?;
        (count.parse() == Ok(parts.len()) && text.ends_with('\n')).then_some(Self {
            compilers,
            installers,
            parts,
        })
    }

    pub(super) fn is_of(&self, compilers: &str) -> bool {
        self.compilers == hash(compilers)
    }

    pub(super) fn bytes(&self) -> u64 {
        let sizes = self.parts.values().map(|part| part.bytes);
        sizes.fold(0, u64::saturating_add)
    }

    /// Removes everything from `target` but the parts that are as they were sealed. That includes logs and the links to
    /// programs, so that no suite finds a program that its run has not built.
    pub(super) fn restore(&self, target: &Path, installers: u64) -> Result<()> {
        let found = parts(target)?;
        let is_intact = |name: &&str| found.get(*name) == self.parts.get(*name);
        let names = found.keys().map(String::as_str);
        let (mut kept, changed): (BTreeSet<&str>, BTreeSet<&str>) = names.partition(is_intact);
        if let Some(first) = changed.first() {
            output::note(&format!(
                "making {} damaged or unfinished parts of the cache again, such as target/{first}",
                changed.len()
            ));
        }
        if installers != self.installers {
            output::note("the installers have changed; downloading the tools again");
            kept.retain(|name| !DOWNLOADS.contains(name));
        }
        keep_only(&kept, target, "")
    }
}

impl fmt::Display for Seal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.parts.len();
        writeln!(formatter, "{} {} {count}", self.compilers, self.installers)?;
        for (name, Part { stamp, bytes }) in &self.parts {
            writeln!(formatter, "{stamp} {bytes} {name}")?;
        }
        Ok(())
    }
}

fn parts(target: &Path) -> Result<BTreeMap<String, Part>> {
    let mut names = Vec::from_iter(
        BUILDS
            .iter()
            .chain(&DOWNLOADS)
            .map(|name| (*name).to_owned()),
    );
    for package in entries(target, PACKAGES)? {
        names.extend(entries(target, &package)?);
    }
    names.extend(entries(target, INCREMENTAL)?);
    let mut parts = BTreeMap::new();
    for name in names.into_iter().filter(|name| target.join(name).exists()) {
        let mut part = Part::default();
        add(&mut part, &target.join(&name))?;
        parts.insert(name, part);
    }
    Ok(parts)
}

/// Returns the paths below `target` of all that a folder contains.
fn entries(target: &Path, folder: &str) -> Result<Vec<String>> {
    let found = fs::read_dir(target.join(folder)).into_iter().flatten();
    found
        .map(|entry| Ok(format!("{folder}/{}", entry?.file_name().display())))
        .collect()
}

/// Adds a file, or all files below a directory, in any order.
fn add(part: &mut Part, path: &Path) -> Result<()> {
    let metadata = fs::symlink_metadata(path).with_context(|| path.display().to_string())?;
    if metadata.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| add(part, &entry?.path()));
    }
    let modified = (metadata.mtime(), metadata.mtime_nsec());
    // The system hands a program without its header to the shell, which takes zeros for a script that passes.
    let mut header = Vec::new();
    if metadata.is_file() && metadata.mode() & 0o100 != 0 {
        File::open(path)?
            .take(HEADER_BYTES)
            .read_to_end(&mut header)?;
    }
    let stamp = hash((
        path.as_os_str(),
        metadata.len(),
        metadata.mode(),
        modified,
        header,
    ));
    part.stamp = part.stamp.wrapping_add(stamp);
    part.bytes += metadata.len();
    Ok(())
}

/// Removes everything from a folder of `target` that is neither a kept part nor above one.
fn keep_only(kept: &BTreeSet<&str>, target: &Path, folder: &str) -> Result<()> {
    for entry in fs::read_dir(target.join(folder)).into_iter().flatten() {
        let entry = entry?;
        let name = format!("{folder}{}", entry.file_name().display());
        let inner = format!("{name}/");
        let next = kept.range(inner.as_str()..).next();
        if next.is_some_and(|part| part.starts_with(&inner)) {
            keep_only(kept, target, &inner)?;
        } else if !kept.contains(name.as_str()) {
            shell::remove(&entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intact_builds_and_downloads_stay() {
        let target = tempfile::tempdir().unwrap();
        let path = |name: &str| target.path().join(name);
        let write = |name: &str, text: &str| {
            fs::create_dir_all(path(name).parent().unwrap()).unwrap();
            fs::write(path(name), text).unwrap();
        };
        let files = [
            ("debug/build/lib/intact/out/file", true),
            ("debug/build/lib/emptied/out/file", false),
            ("debug/build/script/intact/out/code.rs", true),
            ("debug/build/script/incomplete/run/stdout", false),
            ("debug/build/script/incomplete/out/lost.rs", false),
            ("debug/weir", false),
            ("tools/envoy", true),
            ("compose/data/image", true),
            ("compose/lock", false),
            ("chaos/report.html", false),
        ];
        files.iter().for_each(|(name, _)| write(name, "content"));
        let seal = Seal::of(target.path(), "rustc", 1).unwrap();
        write("debug/build/lib/emptied/out/file", "");
        write("debug/build/lib/unfinished/out/file", "con");
        fs::remove_file(path("debug/build/script/incomplete/out/lost.rs")).unwrap();
        seal.restore(target.path(), 1).unwrap();
        for (name, stays) in files
            .into_iter()
            .chain([("debug/build/lib/unfinished/out/file", false)])
        {
            assert_eq!(path(name).exists(), stays, "{name}");
        }
    }

    #[test]
    fn a_program_that_has_lost_its_content_but_not_its_size_and_time_is_removed() {
        let target = tempfile::tempdir().unwrap();
        let program = target.path().join("debug/build/lib/program/out/file");
        fs::create_dir_all(program.parent().unwrap()).unwrap();
        fs::copy("/bin/true", &program).unwrap();
        let seal = Seal::of(target.path(), "rustc", 1).unwrap();
        let sealed = program.metadata().unwrap();
        fs::write(&program, vec![0; sealed.len() as usize]).unwrap();
        File::open(&program)
            .unwrap()
            .set_modified(sealed.modified().unwrap())
            .unwrap();
        seal.restore(target.path(), 1).unwrap();
        assert!(!program.exists());
    }

    #[test]
    fn a_seal_is_read_as_written_and_refused_when_cut() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut seal = Seal {
                compilers: random.u64(..),
                installers: random.u64(..),
                parts: BTreeMap::new(),
            };
            for _ in 0..random.usize(..12) {
                let name = (0..random.usize(1..9))
                    .map(|_| random.char(' '..='~'))
                    .collect();
                let part = Part {
                    stamp: random.u64(..),
                    bytes: random.u64(..),
                };
                seal.parts.insert(name, part);
            }
            let text = seal.to_string();
            let cut = &text[..random.usize(..text.len())];
            assert_eq!(Seal::parse(cut), None, "seed {seed}");
            assert_eq!(Seal::parse(&text), Some(seal), "seed {seed}");
        }
    }
}

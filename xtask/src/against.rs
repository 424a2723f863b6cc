//! Builds the programs of another commit, to compare them with this build or to upgrade from them.

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File},
    os::unix::ffi::{OsStrExt as _, OsStringExt as _},
    path::PathBuf,
    process::Command,
};

use anyhow::{Context as _, Result};

use crate::{output, shell};

/// The option that names the commit.
const OPTION: &str = "--against";

/// Returns the commit in the arguments, if any.
pub(crate) fn commit(arguments: &[OsString]) -> Option<OsString> {
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        if word == OPTION {
            return words.next().cloned();
        }
        let value = word.as_bytes().strip_prefix(OPTION.as_bytes());
        if let Some(value) = value.and_then(|value| value.strip_prefix(b"=")) {
            return Some(OsString::from_vec(value.to_vec()));
        }
    }
    None
}

/// Returns the daemon of a commit. Those of the `others` that the commit has lie beside it.
pub(crate) fn daemon(
    commit: impl AsRef<OsStr>,
    others: &[&str],
    is_optimised: bool,
) -> Result<PathBuf> {
    let id = full_id(commit)?;
    let mut git = shell::command("git");
    let gate = shell::output(git.args(["ls-tree", "--name-only", &id, "gate"]))?;
    let mut programs = vec!["weir-node"];
    programs.extend(others);
    programs.retain(|program| *program != "weir-gate" || !gate.is_empty());
    let packages: Vec<_> = programs
        .iter()
        .flat_map(|program| ["--package", program, "--bin", program])
        .collect();
    build(&id, &packages, is_optimised, &programs)
}

/// Returns the optimised rate limit service of a commit.
pub(crate) fn ratelimit(commit: impl AsRef<OsStr>) -> Result<PathBuf> {
    let arguments = ["--package", "weir-gate", "--bin", "ratelimit"];
    build(&full_id(commit)?, &arguments, true, &["ratelimit"])
}

/// Builds programs of a commit once, and returns the first. They have their own target directory, because cargo
/// would confuse their sources with those of the workspace.
fn build(id: &str, arguments: &[&str], is_optimised: bool, programs: &[&str]) -> Result<PathBuf> {
    let profile = if is_optimised { "release" } else { "debug" };
    let directory = shell::beside("against")?;
    fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
    // Another run may build another commit at the same time. The lock is released when its process exits.
    let lock = File::create(directory.join("lock"))?;
    lock.lock()?;
    let path_of = |program: &str| directory.join(format!("{program}-{profile}-{id}"));
    if programs.iter().all(|program| path_of(program).is_file()) {
        return Ok(path_of(programs[0]));
    }
    let begun = std::time::Instant::now();
    // An earlier run may have been killed at any point.
    let sources = shell::emptied(directory.join("source"))?;
    let archive = directory.join("source.tar");
    let mut git = shell::command("git");
    shell::run(git.args(["archive", "--output"]).arg(&archive).arg(id))?;
    // Files get the time of unpacking (`-m`). Otherwise cargo would reuse an older build.
    let mut tar = Command::new("tar");
    shell::run(tar.arg("-xmf").arg(&archive).arg("-C").arg(&sources))?;
    let build = directory.join("build");
    let mut cargo = shell::cargo("build --target-dir");
    cargo.arg(&build).current_dir(&sources);
    cargo.args(is_optimised.then_some("--release"));
    shell::run(cargo.args(arguments))?;
    for program in programs {
        let partial = directory.join("program.partial");
        fs::copy(build.join(profile).join(program), &partial)?;
        fs::rename(&partial, path_of(program))?;
    }
    output::success(&format!(
        "built {id} ({:.1} s)",
        begun.elapsed().as_secs_f64()
    ));
    Ok(path_of(programs[0]))
}

/// Returns the full id of a commit. Fails if it does not exist.
pub(crate) fn full_id(commit: impl AsRef<OsStr>) -> Result<String> {
    let commit = commit.as_ref();
    let mut revision = commit.to_owned();
    revision.push("^{commit}");
    let mut git = shell::command("git");
    git.args(["rev-parse", "--verify", "--end-of-options"]);
    let id = shell::output(git.arg(revision))
        .with_context(|| format!("this repository has no commit `{}`", commit.display()))?;
    Ok(id.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_commit_in_both_forms() {
        let commit = |line: &str| commit(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        let named = Some(OsString::from("v1"));
        assert_eq!(commit("data-plane --against v1 --quick"), named);
        assert_eq!(commit("data-plane --quick --against=v1"), named);
        assert_eq!(commit("data-plane --against-node v1"), None);
        assert_eq!(commit("data-plane --against"), None);
    }

    #[test]
    fn errors_name_an_unknown_commit() {
        let id = full_id(OsStr::new("HEAD")).unwrap();
        assert_eq!(full_id(OsStr::new(&id[..12])).unwrap(), id);
        let error = full_id(OsStr::new("--no-such")).unwrap_err().to_string();
        assert!(error.contains("`--no-such`"), "{error}");
    }
}

//! Runs commands, and finds programs.

use std::{
    env,
    ffi::{OsStr, OsString},
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::OnceLock,
};

use anyhow::{Context as _, Result, bail};

/// The variable with the options of jemalloc, which is the allocator of rustup's compiler.
const JEMALLOC_OPTIONS: &str = "MALLOC_CONF";
/// The options for transparent huge pages, with which the compiler needs an eighth less time. They are not in
/// `.cargo/config.toml`, where they would also apply to the rivals of benchmarks.
const HUGE_PAGES: &str = include_str!("../../.cargo/malloc.conf").trim_ascii_end();

/// The copy of the workspace in which this process works, if it has left its own.
static COPY: OnceLock<PathBuf> = OnceLock::new();

/// Returns the root of the workspace.
pub(crate) fn root() -> &'static Path {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).parent();
    let root = COPY.get().map(PathBuf::as_path).or(own);
    root.expect("this package is in a folder of the root")
}

/// Makes a copy of the workspace the root for the rest of this process. Builds and tools go to the copy's `target`.
pub(crate) fn move_to(copy: PathBuf) {
    COPY.set(copy).expect("a process moves only once");
}

/// Returns a command that runs in the root of the workspace.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    if let Some(copy) = COPY.get() {
        // These describe the checkout. Some build scripts would run again for each other value.
        let is_of_checkout = |name: &OsString| {
            let prefixes = ["CARGO_MANIFEST_", "CARGO_PKG_", "GIT_"];
            prefixes
                .iter()
                .any(|prefix| name.to_string_lossy().starts_with(prefix))
        };
        for name in env::vars_os().map(|(name, _)| name).filter(is_of_checkout) {
            command.env_remove(name);
        }
        command.env("CARGO_TARGET_DIR", copy.join("target"));
        command.env("CARGO_BUILD_BUILD_DIR", copy.join("target"));
    }
    command
}

/// Returns a command for the cargo that runs this program. Spaces separate its arguments.
pub(crate) fn cargo(arguments: &str) -> Command {
    let program = env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let mut command = command(program);
    command.args(arguments.split(' '));
    if env::var_os(JEMALLOC_OPTIONS).is_none() {
        command.env(JEMALLOC_OPTIONS, HUGE_PAGES);
    }
    command
}

/// Returns the target directory of this program, or that of the copy.
pub(crate) fn target() -> Result<PathBuf> {
    if let Some(copy) = COPY.get() {
        return Ok(copy.join("target"));
    }
    let own = env::current_exe().context("cannot find the path of this program")?;
    let target = own.ancestors().nth(2);
    let target = target.context("this program is not in a target directory")?;
    Ok(target.to_owned())
}

/// Returns the directory with the programs of a profile, in the target directory.
pub(crate) fn beside(profile: &str) -> Result<PathBuf> {
    Ok(target()?.join(profile))
}

/// Creates a directory, or removes all that it contains.
pub(crate) fn emptied(directory: PathBuf) -> Result<PathBuf> {
    remove(&directory)?;
    fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
    Ok(directory)
}

/// Removes a file, a link or a whole directory, if there is one.
pub(crate) fn remove(path: &Path) -> Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    };
    removed.with_context(|| format!("cannot remove {}", path.display()))
}

/// Writes a file, so that it has its old text or its new one whenever this process ends.
pub(crate) fn replace_file(path: &Path, text: &str) -> Result<()> {
    let new = path.with_extension("new");
    let replaced = fs::write(&new, text).and_then(|()| fs::rename(&new, path));
    replaced.with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the files that Git tracks or would add. It lists a deleted file until the deletion is staged.
pub(crate) fn listed_files() -> Result<Vec<String>> {
    git_paths("ls-files -z --cached --others --exclude-standard")
        .context("the checks need a Git repository")
}

/// Returns the paths that a command of Git prints with its option `-z`.
pub(crate) fn git_paths(arguments: &str) -> Result<Vec<String>> {
    let listing = output(command("git").args(arguments.split(' ')))?;
    Ok(listing.split_terminator('\0').map(str::to_owned).collect())
}

/// Runs a command and prints its output.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command
        .stdin(Stdio::null())
        // Standard output is reserved for this program's result, which is often JSON.
        .stdout(std::io::stderr())
        .status()
        .with_context(|| format!("cannot run {}", shown(command)))?;
    if status.success() {
        return Ok(());
    }
    bail!("{} failed ({status})", shown(command))
}

/// Runs a command and returns its standard output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot run {}", shown(command)))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    bail!(
        "{} failed ({}):\n{}",
        shown(command),
        output.status,
        stderr.trim_end()
    )
}

/// Finds a program in `PATH` or in cargo's directory of installed programs.
pub(crate) fn find(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let cargo_home = env::var_os("CARGO_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(Path::new(&env::var_os("HOME")?).join(".cargo")));
    env::split_paths(&path)
        .chain(cargo_home.map(|home| home.join("bin")))
        .map(|directory| directory.join(program))
        .find(|path| path.is_file())
}

/// Formats a command as a user would type it.
pub(crate) fn shown(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    words.join(" ")
}

/// Returns the free space in the file system of a directory.
pub(crate) fn free_bytes(directory: &Path) -> Result<u64> {
    let mut df = Command::new("df");
    let printed = output(df.args(["--output=avail", "--block-size=1"]).arg(directory))?;
    let free = printed
        .split_whitespace()
        .last()
        .and_then(|bytes| bytes.parse().ok());
    free.with_context(|| format!("df printed no free space: {printed}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_command_and_its_output() {
        let error = output(Command::new("sh").args(["-c", "echo why >&2; false"])).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("sh -c") && error.ends_with("why"), "{error}");
        assert!(run(&mut Command::new("false")).is_err());
        assert!(output(&mut Command::new("/nonexistent/program")).is_err());
    }

    #[test]
    fn finds_programs() {
        assert!(find("sh").is_some());
        assert!(find("no-such-program-anywhere").is_none());
    }
}

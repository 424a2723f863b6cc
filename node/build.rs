//! Finds the source of the commit that `weir-node` reports, and writes `commit.rs` for `src/main.rs`.
//!
//! If this script ran for each commit, Cargo would also rebuild the library and all tests. So in a checkout the
//! program includes Git's log of `HEAD`, and the compiler tracks that file for the program alone.

use std::{env, fs, io, path::Path, process::Command};

/// The variable that names the commit where the sources have no trace of it, such as in an image's build.
const VARIABLE: &str = "WEIR_COMMIT";
/// The file into which `git archive` writes the commit.
const ARCHIVED: &str = "commit.txt";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    println!("cargo::rerun-if-changed={ARCHIVED}");
    let named = [env::var(VARIABLE).ok(), fs::read_to_string(ARCHIVED).ok()];
    let named = named
        .into_iter()
        .flatten()
        .find(|text| is_commit(text.trim()));
    let source = named
        .map(|commit| log_entry(commit.trim()))
        .or_else(of_checkout);
    let out = env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?;
    fs::write(
        Path::new(&out).join("commit.rs"),
        source.as_deref().unwrap_or("b\"\""),
    )
}

fn is_commit(text: &str) -> bool {
    text.len() >= 7 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns a literal in the form of a line of Git's log: the previous commit, and the new one.
fn log_entry(commit: &str) -> String {
    format!("b\"0 {commit}\"")
}

/// Returns the expression for a checkout; `None` without Git, and for sources that only lie within another one.
fn of_checkout() -> Option<String> {
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    let path_of = |name| git(&["rev-parse", "--path-format=absolute", "--git-path", name]);
    let log = path_of("logs/HEAD")?;
    if fs::metadata(&log).is_ok_and(|log| log.len() > 0) {
        // This runs the script again if the repository is moved or removed.
        println!("cargo::rerun-if-changed={}", path_of("config")?);
        return Some(format!("include_bytes!({log:?})"));
    }
    println!("cargo::rerun-if-changed={}", path_of("HEAD")?);
    println!("cargo::rerun-if-changed={}", path_of("refs")?);
    git(&["rev-parse", "HEAD"]).map(|commit| log_entry(&commit))
}

fn git(arguments: &[&str]) -> Option<String> {
    let ended = Command::new("git").args(arguments).output().ok()?;
    let output = String::from_utf8(ended.stdout).ok()?;
    ended.status.success().then(|| output.trim().to_owned())
}

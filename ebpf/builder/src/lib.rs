//! Builds a BPF crate from a build script.
//!
//! The crate is a separate package (not a workspace member, with its own lock file) with one binary
//! that has the package's name. A nested cargo compiles it for `bpfel-unknown-none`, and
//! `bpf-linker` links it.
//!
//! ```no_run
//! // The whole of a `main` in build.rs.
//! weir_bpf_builder::build_script("../xdp");
//! ```
//!
//! Then `concat!(env!("OUT_DIR"), "/weir-xdp.o")` is the object.
#![forbid(unsafe_code)]

mod environment;
mod inputs;
mod toolchain;

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
};

use thiserror::Error;

pub use toolchain::{Missing, Toolchain};

/// The target of every object.
pub const TARGET: &str = "bpfel-unknown-none";

/// The reason of a failed build.
#[derive(Debug, Error)]
pub enum BuildError {
    /// There is no compiler or no linker for BPF.
    #[error(transparent)]
    Missing(#[from] Missing),
    /// The directory contains no package.
    #[error("{} names no package: expected a line `name = \"…\"`", manifest.display())]
    NoPackage {
        /// The manifest that was read.
        manifest: PathBuf,
    },
    /// The nested cargo could not be started.
    #[error("cannot run {command}: {source}")]
    Start {
        /// The command line.
        command: String,
        /// The system's error.
        source: io::Error,
    },
    /// The nested cargo failed. Contains the compiler's messages.
    #[error("{command} failed ({status}):\n{stderr}")]
    Compile {
        /// The command line.
        command: String,
        /// Its exit status.
        status: ExitStatus,
        /// Its standard error.
        stderr: String,
    },
    /// A file could not be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

/// For a `build.rs`: builds the crate at `crate_dir` (relative to the manifest of the crate whose
/// build script runs) into `OUT_DIR`. A failure is reported through cargo and ends the process.
pub fn build_script(crate_dir: impl AsRef<Path>) {
    build_script_with(crate_dir, &[]);
}

/// Builds the crate like [`build_script`], with some of its features.
pub fn build_script_with(crate_dir: impl AsRef<Path>, features: &[&str]) {
    let out_dir = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR for build scripts");
    if let Err(error) = build(crate_dir.as_ref(), Path::new(&out_dir), features) {
        for line in error.to_string().lines() {
            println!("cargo::error={line}");
        }
        std::process::exit(1);
    }
}

/// Builds the crate at `crate_dir` and returns the path of the object, `<out_dir>/<package>.o`.
/// Prints the `rerun-if-changed` directives for everything that the object depends on.
///
/// # Errors
///
/// If a tool is missing (the message names the command that installs it), or if the crate does not
/// compile.
pub fn build(crate_dir: &Path, out_dir: &Path, features: &[&str]) -> Result<PathBuf, BuildError> {
    let crate_dir = file(crate_dir, Path::canonicalize)?;
    // The exact list of sources exists only after the first successful build.
    inputs::watch(&crate_dir.join("src"));
    inputs::watch(&crate_dir.join("Cargo.toml"));

    // Cargo keeps the files of the last run, so an object would stay under a former name of its package.
    for entry in file(out_dir, |directory| fs::read_dir(directory))?.flatten() {
        if entry
            .path()
            .extension()
            .is_some_and(|extension| extension == "o")
        {
            file(&entry.path(), |object| fs::remove_file(object))?;
        }
    }

    let package = inputs::package_name(&crate_dir.join("Cargo.toml"))?;
    // A separate directory inside OUT_DIR, since the outer cargo locks its own target directory
    // while this runs.
    let target_dir = out_dir.join("bpf-target");
    let build_dir = shared_build_dir(out_dir).unwrap_or_else(|| target_dir.clone());
    compile(&crate_dir, [&target_dir, &build_dir], features)?;

    let built = target_dir.join(TARGET).join("release").join(&package);
    inputs::watch_all(&built.with_extension("d"), &crate_dir)?;
    let object = out_dir.join(format!("{package}.o"));
    file(&object, |object| fs::copy(&built, object))?;
    Ok(object)
}

/// Returns the directory in which the builds of all kernel crates share compiled dependencies. Cargo
/// gives a build script another `OUT_DIR` for each package, profile and set of features, so each
/// would compile them again.
fn shared_build_dir(out_dir: &Path) -> Option<PathBuf> {
    // TARGET/PROFILE/build/PACKAGE/HASH/out
    let build = out_dir.ancestors().nth(3)?;
    let target = build.ancestors().nth(2)?;
    build.ends_with("build").then(|| target.join("bpf"))
}

fn compile(
    crate_dir: &Path,
    [target_dir, build_dir]: [&Path; 2],
    features: &[&str],
) -> Result<(), BuildError> {
    let toolchain = Toolchain::find()?;
    let mut cargo = toolchain.cargo();
    cargo
        .current_dir(crate_dir)
        .args(["build", "--release", "--target", TARGET, "--target-dir"])
        .arg(target_dir)
        .env("CARGO_BUILD_BUILD_DIR", build_dir)
        .args(features.iter().flat_map(|feature| ["--features", *feature]));
    let command = command_line(&cargo);
    let output = cargo.output().map_err(|source| BuildError::Start {
        command: command.clone(),
        source,
    })?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    if !output.status.success() {
        return Err(BuildError::Compile {
            command,
            status: output.status,
            stderr,
        });
    }
    // For successful build scripts, cargo shows only output of this form.
    if stderr.contains("warning:") {
        for line in stderr.lines() {
            println!("cargo::warning={line}");
        }
    }
    Ok(())
}

/// Returns the program and its arguments, without the long environment.
fn command_line(command: &Command) -> String {
    let program = Path::new(command.get_program());
    let name = program.file_name().unwrap_or(command.get_program());
    std::iter::once(name)
        .chain(command.get_args())
        .map(|word| word.to_string_lossy())
        .collect::<Vec<_>>()
        .join(" ")
}

fn file<T>(path: &Path, act: impl FnOnce(&Path) -> io::Result<T>) -> Result<T, BuildError> {
    act(path).map_err(|source| BuildError::File {
        path: path.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builds_of_all_profiles_share_a_directory() {
        let shared = |out_dir| shared_build_dir(Path::new(out_dir));
        let expected = Some(PathBuf::from("/target/bpf"));
        assert_eq!(shared("/target/debug/build/object/1/out"), expected);
        assert_eq!(shared("/target/release/build/object/2/out"), expected);
        assert_eq!(shared("/elsewhere/a/b/c/d"), None);
    }
}

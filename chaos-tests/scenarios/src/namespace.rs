//! Named network namespaces.
//!
//! `nsenter --net` starts commands in a namespace, and closures run in it on a separate thread. `ip netns
//! exec` would also mount a new `/sys`, and a bpffs below it would be invisible to other processes.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use anyhow::{Context as _, Result, anyhow};
use nix::sched::{CloneFlags, setns};

use crate::command;

/// Directory in which `ip` keeps a file for each name.
const DIRECTORY: &str = "/run/netns";

/// A network namespace, which may not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Namespace {
    name: String,
    path: PathBuf,
}

impl Namespace {
    /// Returns the namespace with this name without creating it.
    pub fn named(name: impl Into<String>) -> Self {
        let name = name.into();
        let path = Path::new(DIRECTORY).join(&name);
        Self { name, path }
    }

    /// Returns the existing namespaces whose names begin with `prefix`.
    pub fn with_prefix(prefix: &str) -> Result<Vec<Self>> {
        // The directory exists once there was a namespace.
        let entries = fs::read_dir(DIRECTORY).into_iter().flatten();
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let mut names = names.collect::<Result<Vec<_>>>()?;
        names.retain(|name| name.starts_with(prefix));
        Ok(names.into_iter().map(Self::named).collect())
    }

    /// Returns the namespace that a file such as `/proc/1/ns/net` represents. `name` is only a label, unknown to
    /// `ip netns`.
    pub fn at(name: impl Into<String>, path: PathBuf) -> Self {
        Self {
            name: name.into(),
            path,
        }
    }

    /// Returns its name, as in `ip netns`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the file that represents it.
    pub fn path(&self) -> PathBuf {
        self.path.clone()
    }

    /// Creates the namespace, with its loopback interface up and without reverse-path filter.
    pub fn create(&self) -> Result<()> {
        command::run(Command::new("ip").args(["netns", "add", &self.name]))?;
        self.configure("net/ipv4/conf/all/rp_filter", "0")?;
        self.configure("net/ipv4/conf/default/rp_filter", "0")?;
        self.ip("link set lo up\n")
    }

    /// Removes the namespace if it exists. Its interfaces are removed after its last process has exited.
    pub fn remove(&self) -> Result<()> {
        if !self.path().exists() {
            return Ok(());
        }
        command::run(Command::new("ip").args(["netns", "delete", &self.name])).map(drop)
    }

    /// Runs `ip` commands in the namespace, one on each line without the word `ip`.
    pub fn ip(&self, lines: &str) -> Result<()> {
        let mut ip = Command::new("ip");
        ip.args(["-netns", &self.name, "-batch", "-"]);
        command::run_with_input(&mut ip, lines).map(drop)
    }

    /// Sets a kernel parameter by its path below `/proc/sys`.
    pub fn configure(&self, setting: &str, value: &str) -> Result<()> {
        let path = Path::new("/proc/sys").join(setting);
        self.inside(|| {
            fs::write(&path, value).with_context(|| format!("cannot set {}", path.display()))
        })?
    }

    /// Returns a command that runs in the namespace, with the process number that spawning returns.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net={}", self.path().display()))
            .arg("--")
            .arg(program);
        command
    }

    /// Moves the calling thread into the namespace permanently.
    pub fn enter(&self) -> Result<()> {
        let path = self.path();
        let file = File::open(&path).with_context(|| format!("no namespace {}", path.display()))?;
        setns(file, CloneFlags::CLONE_NEWNET)
            .with_context(|| format!("cannot enter the namespace {}", self.name))
    }

    /// Runs a closure in the namespace on a new thread, and returns its result.
    pub fn inside<T: Send>(&self, act: impl FnOnce() -> T + Send) -> Result<T> {
        thread::scope(|scope| {
            let thread = scope.spawn(|| self.enter().map(|()| act()));
            thread
                .join()
                .map_err(|_| anyhow!("panicked in the namespace {}", self.name))?
        })
    }
}

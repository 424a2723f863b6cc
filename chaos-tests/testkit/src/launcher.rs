//! The gate file and the command of a `weir-gate`.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;

use crate::{Process, program, wait_until};

/// The settings of a gate. Its directory always has them as the gate file `gate.toml`.
#[derive(Debug)]
pub struct GateLauncher {
    directory: PathBuf,
    /// The program, unless it is the one that was built with the caller.
    program: Option<PathBuf>,
    /// The keys of the gate file, such as `http.listen`, with their values as TOML.
    settings: BTreeMap<String, String>,
    /// The gate's whole environment.
    variables: BTreeMap<String, String>,
}

impl GateLauncher {
    /// Prepares a gate with these listeners, whose files are in an existing directory.
    pub fn new(directory: &Path, http: SocketAddr, admin: SocketAddr) -> Self {
        let mut launcher = Self {
            directory: directory.to_owned(),
            program: None,
            settings: BTreeMap::new(),
            variables: BTreeMap::new(),
        };
        launcher.set_text("http.listen", &http.to_string());
        launcher.set_text("admin.listen", &admin.to_string());
        launcher.set_path("state_dir", &directory.join("state"));
        launcher.set_variable("XDG_RUNTIME_DIR", &directory.to_string_lossy());
        launcher
    }

    /// Sets a key of the gate file to a TOML value: `set("http.redirect", "true")`.
    pub fn set(&mut self, key: &str, value: &str) {
        self.settings.insert(key.to_owned(), value.to_owned());
        self.write_host_file();
    }

    /// Sets a key of the gate file to a string.
    pub fn set_text(&mut self, key: &str, text: &str) {
        self.set(key, &format!("{text:?}"));
    }

    /// Sets a key of the gate file to a path.
    pub fn set_path(&mut self, key: &str, path: &Path) {
        self.set_text(key, &path.to_string_lossy());
    }

    /// Gives the gate a requests file of its own.
    pub(crate) fn set_requests(&mut self, text: &str) {
        let file = self.directory.join("edge.toml");
        fs::write(&file, text).expect("a requests file");
        self.set_path("requests", &file);
    }

    /// Lets requests from loopback name their client in `X-Forwarded-For`.
    pub fn trust_loopback(&mut self) {
        self.set("client.trusted_proxies", "['127.0.0.1/32']");
    }

    /// Lets the gate write `access.log` in its directory.
    pub fn record_requests(&mut self) {
        self.set_path("log.access", &self.directory.join("access.log"));
    }

    /// Lets the gate write `usage.log` in its directory.
    pub fn record_usage(&mut self) {
        self.set_path("log.usage", &self.directory.join("usage.log"));
    }

    /// Gives the gate one worker, and the variables that Callgrind needs to run it.
    pub fn prepare_for_callgrind(&mut self) {
        self.set("workers", "1");
        self.set_variable("PATH", "/usr/bin");
        // Callgrind is controlled through pipes in this directory.
        self.set_variable("TMPDIR", &std::env::temp_dir().to_string_lossy());
    }

    /// Removes a key of the gate file.
    pub fn remove(&mut self, key: &str) {
        self.settings.remove(key);
        self.write_host_file();
    }

    /// Chooses another build of the gate.
    pub fn set_program(&mut self, program: &Path) {
        self.program = Some(program.to_owned());
    }

    /// Sets a variable of the environment.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// Returns the gate's command. The words of `wrapper`, if there are any, are a command that starts it.
    pub fn command(&self, wrapper: &[&str]) -> Command {
        let gate = self.program.clone().unwrap_or_else(|| program("weir-gate"));
        let gate = gate.to_str().expect("a path in UTF-8");
        let words = [wrapper, &[gate, "--json", "--config"]].concat();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).arg(self.host_file());
        command.env_clear().envs(&self.variables);
        command
    }

    /// Starts [`GateLauncher::command`], and does not wait. All runs append to `gate.log`.
    pub fn start(&self, wrapper: &[&str]) -> Process {
        Process::spawn_appending(&mut self.command(wrapper), &self.directory.join("gate.log"))
    }

    fn host_file(&self) -> PathBuf {
        self.directory.join("gate.toml")
    }

    /// Replaces the gate file in one step.
    fn write_host_file(&self) {
        let lines = self.settings.iter();
        let lines = lines.map(|(key, value)| format!("{key} = {value}\n"));
        let next = self.directory.join("gate.toml.next");
        fs::write(&next, lines.collect::<String>()).expect("a gate file");
        fs::rename(next, self.host_file()).expect("a gate file");
    }
}

/// Sends a signal to the newest process of a gate, and waits until that has ended. After a reload that is no child of
/// the caller any more.
pub fn end_gate(gate: &Process, signal: Signal) {
    let announced = |line: &str| line.parse::<Value>().ok()?["pid"].as_i64();
    let pid = gate
        .log()
        .lines()
        .rev()
        .find_map(announced)
        .expect("the gate has announced itself");
    kill(Pid::from_raw(pid as i32), signal).expect("the gate runs");
    // Nothing in a sandbox reaps the process. Its ports are closed when the last other thread has ended.
    wait_until("the process ends", || {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok();
        status.is_none_or(|status| {
            status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n")
        })
    });
}

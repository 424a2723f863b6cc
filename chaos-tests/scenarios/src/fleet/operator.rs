//! The operator's commands: the real `weir`, connected to a daemon's socket.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use tempfile::NamedTempFile;

use crate::{command, process};

/// Daemon with the feature `broken-rules`.
const BROKEN_DAEMON: &str = "weir-node-broken";
/// Timeout for queries, in seconds; an answer normally takes milliseconds.
const ANSWER_WITHIN_SECONDS: &str = "3";

/// Timeout for changes, in seconds, which must reach all hosts or ZooKeeper.
const CHANGED_WITHIN_SECONDS: &str = "20";

/// Runs `weir`, and finds `weir-node`.
#[derive(Clone, Debug)]
pub(crate) struct Operator {
    weir: PathBuf,
    daemon: PathBuf,
    /// Sockets of the daemons, by host.
    sockets: Vec<PathBuf>,
}

/// Used fields of `weir status --json`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct FleetStatus {
    /// Leader, if the node knows it.
    pub leader: Option<Member>,
    /// Current term.
    pub term: u64,
    /// All members.
    pub members: Vec<Member>,
    /// All limits.
    pub limits: Vec<LimitStatus>,
}

/// A member of the fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Member {
    /// Name.
    pub name: String,
    /// True if its daemon is running.
    pub live: bool,
    /// True if it may spend only its floor.
    pub on_floor: bool,
}

/// Fleet-wide status of a limit.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct LimitStatus {
    /// Name.
    pub name: String,
    /// True if the limit is guaranteed now.
    pub promise_kept: bool,
    /// Members that do not enforce its current version yet.
    pub pending: Vec<String>,
    /// The most by which kept shares can exceed the budget.
    pub largest_excess: f64,
}

impl FleetStatus {
    /// Returns whether all members enforce all limits with grants.
    pub(crate) fn is_in_force(&self) -> bool {
        let settled = |limit: &LimitStatus| limit.promise_kept && limit.pending.is_empty();
        let granted = self
            .members
            .iter()
            .all(|member| member.live && !member.on_floor);
        granted && !self.limits.is_empty() && self.limits.iter().all(settled)
    }

    /// Returns the number of live members.
    pub(crate) fn live(&self) -> usize {
        self.members.iter().filter(|member| member.live).count()
    }
}

impl Operator {
    /// Finds the programs beside this one or in `WEIR_PROGRAMS`.
    pub(crate) fn new(sockets: Vec<PathBuf>) -> Result<Self> {
        Ok(Self {
            weir: process::program("weir")?,
            daemon: process::program("weir-node")?,
            sockets,
        })
    }

    /// Fails if `weir check` finds errors in the text of a file. The error is its output.
    pub(crate) fn check(text: &str) -> Result<()> {
        let file = NamedTempFile::new()?;
        fs::write(&file, text)?;
        let mut weir = Command::new(Self::new(Vec::new())?.weir);
        let checked = weir.args(["check", "-"]).stdin(file.reopen()?).output()?;
        if checked.status.success() {
            return Ok(());
        }
        let printed = [checked.stdout, checked.stderr].concat();
        bail!("{}", String::from_utf8_lossy(&printed).trim_end())
    }

    /// Creates a file with a new secret.
    pub(crate) fn create_secret(&self, file: &Path) -> Result<()> {
        command::run(Command::new(&self.weir).args(["secret", "new"]).arg(file)).map(drop)
    }

    /// Lets a command call `weir` without a path or an address, and reach a host's daemon.
    pub(crate) fn equip(&self, command: &mut Command, host: usize) -> Result<()> {
        let programs = self.weir.parent().context("`weir` is not in a directory")?;
        command
            .env("PATH", command::path_with(programs)?)
            .env("WEIR_ADDRESS", self.address(host));
        Ok(())
    }

    /// Returns the address of a host's daemon for `weir`.
    pub(crate) fn address(&self, host: usize) -> String {
        format!("unix:{}", self.sockets[host].display())
    }

    /// Returns the program of the daemons.
    pub(crate) fn daemon(&self) -> &Path {
        &self.daemon
    }

    /// Returns the program of daemons that can break a rule.
    pub(crate) fn broken_daemon(&self) -> Result<PathBuf> {
        let path = self.daemon.with_file_name(BROKEN_DAEMON);
        if path.is_file() {
            return Ok(path);
        }
        bail!(
            "no {}: `cargo xtask chaos --broken` builds it",
            path.display()
        )
    }

    /// Applies a limits file through a host's daemon. The error includes its output.
    pub(crate) fn apply(&self, host: usize, limits: &Path) -> Result<()> {
        self.ask(host, |weir| weir.arg("apply").arg(limits))
            .map(drop)
    }

    /// Returns the fleet's status from a host's daemon.
    pub(crate) fn status(&self, host: usize) -> Result<FleetStatus> {
        let text = command::report(self.weir_within(ANSWER_WITHIN_SECONDS, host).arg("status"))?;
        serde_json::from_str(&text)
            .with_context(|| format!("cannot parse the output of `weir status`: {text}"))
    }

    /// Returns the fleet's status from each daemon, in the order of hosts.
    pub(crate) fn status_of_each(&self) -> impl Iterator<Item = Result<FleetStatus>> {
        (0..self.sockets.len()).map(|host| self.status(host))
    }

    /// Returns the fleet's status from the first daemon that answers.
    pub(crate) fn status_of_any(&self) -> Result<FleetStatus> {
        let mut answers = self.status_of_each();
        let first = answers.next().context("the fleet has no hosts")?;
        first.or_else(|error| answers.find_map(Result::ok).ok_or(error))
    }

    /// Runs a `weir` query, and returns its output as JSON text.
    pub(crate) fn ask(
        &self,
        host: usize,
        arguments: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<String> {
        self.ask_within(ANSWER_WITHIN_SECONDS, host, arguments)
    }

    /// Runs a `weir` command that changes the fleet, which may take longer.
    pub(crate) fn change(&self, host: usize, arguments: &[&str]) -> Result<serde_json::Value> {
        let text = self.run(host, arguments)?;
        serde_json::from_str(&text)
            .with_context(|| format!("cannot parse the output of `weir`: {text}"))
    }

    /// As [`Self::change`], and returns the output as it is.
    pub(crate) fn run(&self, host: usize, arguments: &[&str]) -> Result<String> {
        self.ask_within(CHANGED_WITHIN_SECONDS, host, |weir| weir.args(arguments))
    }

    /// Returns `weir` for a host's daemon, without a time limit.
    pub(crate) fn weir(&self, host: usize) -> Command {
        let mut weir = Command::new(&self.weir);
        weir.args(["--address", &self.address(host), "--json"]);
        weir
    }

    fn ask_within(
        &self,
        seconds: &str,
        host: usize,
        arguments: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<String> {
        command::run(arguments(&mut self.weir_within(seconds, host)))
    }

    fn weir_within(&self, seconds: &str, host: usize) -> Command {
        let (weir, mut limited) = (self.weir(host), Command::new("timeout"));
        limited
            .arg(seconds)
            .arg(weir.get_program())
            .args(weir.get_args());
        limited
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_in_force_once_no_member_is_pending() {
        let status = |floor: bool, pending: &str| -> FleetStatus {
            let text = format!(
                r#"{{"members": [{{"name": "host1", "live": true, "on_floor": {floor}}}],
                    "limits": [{{"name": "dns", "promise_kept": true, "pending": [{pending}]}}]}}"#
            );
            serde_json::from_str(&text).unwrap()
        };
        assert!(status(false, "").is_in_force());
        assert!(!status(true, "").is_in_force());
        assert!(!status(false, "\"host1\"").is_in_force());
        assert!(!FleetStatus::default().is_in_force());
    }

    #[test]
    fn reads_the_status() {
        let text = r#"{"leader": {"node": "x", "name": "host2"}, "term": 3, "other": [1],
            "members": [{"name": "host1", "live": true}, {"name": "host2", "live": false}],
            "limits": [{"name": "dns", "promise_kept": true}]}"#;
        let status: FleetStatus = serde_json::from_str(text).unwrap();
        assert_eq!(status.leader.as_ref().unwrap().name, "host2");
        assert_eq!((status.term, status.live()), (3, 1));
        assert!(status.limits[0].promise_kept);
        let empty: FleetStatus = serde_json::from_str(r#"{"leader": null, "term": 0}"#).unwrap();
        assert_eq!(empty, FleetStatus::default());
    }
}

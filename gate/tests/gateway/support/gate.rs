//! The program `weir-gate` with files and ports of its own.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
};

use http::Request;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;
use tempfile::TempDir;
use weir_testkit::{FleetGate, GateLauncher, Ran, program, wait_until};

use super::{
    client::{Body, Client, Reply, get},
    ratelimit::{Process, free_address, until},
};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_weir-gate");

/// A gate without a fleet, as `weir gate` starts it. It keeps its addresses when it starts again.
pub(crate) struct Gate {
    pub http: SocketAddr,
    pub admin: SocketAddr,
    launcher: GateLauncher,
    process: Option<Process>,
    directory: TempDir,
    /// The directory in memory that holds the state directory, if that is not on the disk.
    memory: Option<TempDir>,
}

impl Gate {
    /// Prepares a gate with a requests file, which is `edge.toml` in its directory.
    pub(crate) fn new(requests: &str) -> Self {
        let http = free_address();
        let admin = free_address();
        let directory = tempfile::tempdir().unwrap();
        let gate = Self {
            http,
            admin,
            launcher: GateLauncher::new(directory.path(), http, admin),
            process: None,
            directory,
            memory: None,
        };
        let file = gate.write("edge.toml", requests);
        gate.set_text("requests", file.display())
            // A busy machine must not look like a lost owner. An elastic request still waits only 250 ms.
            .with("WEIR_PEERS_TIMEOUT", "10s")
    }

    /// Prepares gates that share their counters.
    pub(crate) fn several<const N: usize>(requests: &str) -> [Self; N] {
        let members = [(); N].map(|()| free_address().to_string());
        members.each_ref().map(|address| {
            Self::new(requests)
                .set_text("peers.listen", address)
                .set("peers.members", format!("{members:?}"))
        })
    }

    /// Starts gates from [`Gate::several`], and waits until each has a link to all others.
    pub(crate) async fn start_all<const N: usize>(mut gates: [Self; N]) -> [Self; N] {
        gates.iter_mut().for_each(Self::spawn);
        for gate in &mut gates {
            gate.serving().await;
        }
        for gate in &gates {
            let others = N as f64 - 1.0;
            gate.metric_reaches("weir_peers_reachable", others).await;
        }
        gates
    }

    /// Returns the number of requests that the gates have decided by their share, since the owner was late.
    pub(crate) async fn decided_without_owner(gates: &[Self]) -> f64 {
        let mut sum = 0.0;
        for gate in gates {
            sum += gate.metric("weir_decisions_without_owner_total").await;
        }
        sum
    }

    /// Returns the result of the first trial in which the owners have decided every request, since only their
    /// decisions are exact. Each trial gets its number, to choose new keys.
    pub(crate) async fn decided_by_owners<T>(
        gates: &[Self],
        mut trial: impl AsyncFnMut(u64) -> T,
    ) -> T {
        let mut number = 0;
        let mut result = None;
        until("no owner is late during a trial", async || {
            let before = Self::decided_without_owner(gates).await;
            result = Some(trial(number).await);
            number += 1;
            Self::decided_without_owner(gates).await == before
        })
        .await;
        result.unwrap()
    }

    /// Sets a key of the gate file to a TOML value: `set("http.redirect", true)`.
    pub(crate) fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.launcher.set(key, &value.to_string());
        self
    }

    /// Removes a key of the gate file.
    pub(crate) fn without(mut self, key: &str) -> Self {
        self.launcher.remove(key);
        self
    }

    /// Sets a key of the gate file to a string.
    pub(crate) fn set_text(mut self, key: &str, text: impl ToString) -> Self {
        self.launcher.set_text(key, &text.to_string());
        self
    }

    /// Keeps the state directory in memory, for tests of exact strict counts. If other programs stall the disk, a strict
    /// request can get 503 and still count.
    pub(crate) fn with_state_in_memory(mut self) -> Self {
        self.memory = Some(TempDir::with_prefix_in("weir-gate-", "/dev/shm").unwrap());
        let state = self.state_directory();
        self.set_text("state_dir", state.display())
    }

    /// Returns the directory with the files of counters.
    pub(crate) fn state_directory(&self) -> PathBuf {
        let parent = self.memory.as_ref().unwrap_or(&self.directory);
        parent.path().join("state")
    }

    /// Adds both ports for applications. They keep their addresses in a reload, but not in a new start.
    pub(crate) fn with_api(self) -> Self {
        self.set_text("api.redis", "127.0.0.1:0")
            .set_text("api.http", "127.0.0.1:0")
    }

    /// Returns the address for applications with a client of Redis.
    pub(crate) fn api_redis(&self) -> SocketAddr {
        self.announced("api_redis")
    }

    /// Returns the address for applications with a client of HTTP.
    pub(crate) fn api_http(&self) -> SocketAddr {
        self.announced("api_http")
    }

    fn announced(&self, key: &str) -> SocketAddr {
        let line = self.announcements().pop().expect("the gate serves");
        line[key].as_str().expect(key).parse().unwrap()
    }

    /// Sets a variable.
    pub(crate) fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.launcher.set_variable(name, &value.to_string());
        self
    }

    /// Returns a directory for files of the test.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Replaces a file below its directory in one step, and returns the path.
    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let (next, path) = (self.directory().join("next"), self.directory().join(name));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&next, text).unwrap();
        fs::rename(next, &path).unwrap();
        path
    }

    /// Replaces the requests file, and waits until it is in force.
    pub(crate) async fn apply(&self, requests: &str) {
        const VERSION: &str = "weir_requests_version";
        let before = self.metric(VERSION).await;
        self.write("edge.toml", requests);
        self.metric_reaches(VERSION, before + 1.0).await;
    }

    /// Returns its command, after a program that starts it, if there is one.
    pub(crate) fn command(&self, wrapper: &[&str]) -> Command {
        self.launcher.command(wrapper)
    }

    /// Starts the process, and does not wait.
    pub(crate) fn spawn(&mut self) {
        self.spawn_as(self.command(&[]));
    }

    /// Starts the process with a changed [`Gate::command`], and does not wait.
    pub(crate) fn spawn_as(&mut self, mut command: Command) {
        let killed = self.running();
        self.end();
        // The process of a reload is no child of the test, and keeps its ports until it has ended.
        wait_until("the killed processes have ended", || {
            killed.iter().copied().all(has_ended)
        });
        let log = self.directory().join("gate.log");
        self.process = Some(Process::spawn(&mut command, &log));
    }

    /// Waits until it serves.
    pub(crate) async fn serving(&mut self) {
        until("the gate serves", async || self.has_announced()).await;
    }

    /// Returns true once the process serves. It must not have ended.
    fn has_announced(&mut self) -> bool {
        assert_eq!(self.process().exit_status(), None, "the gate has ended");
        !self.announcements().is_empty()
    }

    /// Starts the process, and waits until it serves.
    pub(crate) async fn start(mut self) -> Self {
        self.spawn();
        self.serving().await;
        self
    }

    /// Runs `weir status` against this gate.
    pub(crate) fn status(&self) -> Ran {
        let mut weir = Command::new(program("weir"));
        let socket = self.directory().join("weir-gate.sock");
        Ran::of(weir.args(["status", "--address"]).arg(socket))
    }

    /// Sends a signal to the newest process that serves.
    pub(crate) fn signal(&self, signal: Signal) {
        kill(*self.pids().last().unwrap(), signal).unwrap();
    }

    /// Holds the next write of counters up for eight seconds, and waits until the gate has noticed that. The returned
    /// process has to be kept meanwhile.
    pub(crate) async fn stall_disk(&self) -> Process {
        let mut command = Command::new("strace");
        command
            .args([
                "--follow-forks",
                "--trace=fdatasync",
                "--inject=fdatasync:delay_exit=8s:when=1",
            ])
            .arg(format!("--attach={}", self.pids().last().unwrap()));
        let strace = Process::spawn(&mut command, &self.directory().join("strace.log"));
        self.metric_falls_to_zero("weir_state_writable").await;
        strace
    }

    /// Reloads it as systemd does, and waits until the new process has taken over.
    pub(crate) async fn reload(&self) {
        let count = || self.log().matches("the new process serves").count();
        let before = count();
        self.signal(Signal::SIGHUP);
        until("a new process serves", async || count() > before).await;
    }

    /// Waits for the end of the first process.
    pub(crate) async fn ended(&mut self) -> ExitStatus {
        let process = self.process();
        until("the gate ends", async || process.exit_status().is_some()).await;
        process.exit_status().unwrap()
    }

    /// Returns its standard output and standard error.
    pub(crate) fn log(&self) -> String {
        self.process.as_ref().map(Process::log).unwrap_or_default()
    }

    /// Waits until the log has a text.
    pub(crate) async fn logs(&self, text: &str) {
        let what = format!("the log has {text:?}");
        until(&what, async || self.log().contains(text)).await;
    }

    /// Sends a request with HTTP/1.1 on a new connection.
    pub(crate) async fn send(&self, request: Request<Body>) -> Reply {
        Client::http1(self.http).await.send(request).await
    }

    pub(crate) async fn get(&self, target: &str, headers: &[(&str, &str)]) -> Reply {
        self.send(get(target, headers)).await
    }

    /// Returns a page of the admin port.
    pub(crate) async fn page(&self, path: &str) -> Reply {
        Client::http1(self.admin).await.send(get(path, &[])).await
    }

    /// Returns the sum of the series with a name and, if any follow in braces, these labels:
    /// `weir_requests_total{route="all"}`.
    pub(crate) async fn metric(&self, selector: &str) -> f64 {
        self.samples(selector).await.iter().sum()
    }

    async fn samples(&self, selector: &str) -> Vec<f64> {
        let parts = |series: &str| -> Vec<String> {
            let parts = series.trim_end_matches('}').split(['{', ',']);
            parts.map(str::to_owned).collect()
        };
        let (wanted, page) = (parts(selector), self.page("/metrics").await.body);
        let samples = page.lines().filter_map(|line| line.rsplit_once(' '));
        samples
            .filter(|(series, _)| wanted.iter().all(|part| parts(series).contains(part)))
            .map(|(_, value)| value.parse().unwrap())
            .collect()
    }

    /// Waits until a metric has risen to at least a value.
    pub(crate) async fn metric_reaches(&self, selector: &str, value: f64) {
        assert!(value > 0.0, "{selector} is always at least {value}");
        let what = format!("{selector} is {value}");
        until(&what, async || self.metric(selector).await >= value).await;
    }

    /// Waits until a gauge, which must exist, has fallen to zero.
    pub(crate) async fn metric_falls_to_zero(&self, selector: &str) {
        until(&format!("{selector} is 0"), async || {
            let samples = self.samples(selector).await;
            assert!(!samples.is_empty(), "the gate has no {selector}");
            samples.iter().all(|value| *value == 0.0)
        })
        .await;
    }

    /// Returns the line that each process prints when it begins to serve.
    pub(crate) fn announcements(&self) -> Vec<Value> {
        let log = self.log();
        let lines = log.lines().filter_map(|line| line.parse::<Value>().ok());
        lines.filter(|line| line["pid"].is_i64()).collect()
    }

    fn pids(&self) -> Vec<Pid> {
        let pid = |line: &Value| Pid::from_raw(line["pid"].as_i64().unwrap() as i32);
        self.announcements().iter().map(pid).collect()
    }

    /// Returns its processes that run.
    pub(crate) fn running(&self) -> Vec<Pid> {
        let directory = self.directory().display().to_string();
        let runs = |pid: &Pid| {
            let words = fs::read_to_string(format!("/proc/{pid}/cmdline"));
            words.is_ok_and(|words| words.contains(&directory))
        };
        let entries = fs::read_dir("/proc").unwrap();
        let all = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        all.map(Pid::from_raw).filter(runs).collect()
    }

    fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the gate was started")
    }

    /// Kills the process, and those of reloads that still run.
    fn end(&mut self) {
        for pid in self.running() {
            let _ = kill(pid, Signal::SIGKILL);
        }
        self.process = None;
    }
}

/// Returns true if all threads of a process have ended, so that its files are closed.
fn has_ended(pid: Pid) -> bool {
    let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) else {
        return true;
    };
    status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n")
}

impl FleetGate for Gate {
    fn admin(&self) -> SocketAddr {
        self.admin
    }

    fn wait_until_ready(&mut self) {
        wait_until("the gate serves", || self.has_announced());
        wait_until("the gate is ready", || {
            let response = weir_testkit::http::get(self.admin, "/readyz", "");
            response.unwrap().status == 200
        });
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.end();
    }
}

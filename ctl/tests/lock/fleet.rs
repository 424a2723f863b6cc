//! Nodes with names, and the commands that take locks on them.

use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead as _, BufReader},
    net::SocketAddr,
    os::unix::fs::symlink,
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;
use tempfile::TempDir;
use weir_testkit::{Node, Options, Registration, Znodes, ZooKeeperServer, wait_until};

/// The hosts of a fleet without limits and gates.
pub(crate) struct Fleet {
    nodes: BTreeMap<String, Node>,
    /// The working directory of all commands. It has a link to the directory of each node, with the node's name.
    directory: TempDir,
    pub(crate) zookeeper: ZooKeeperServer,
}

impl Fleet {
    /// Starts the hosts `one` and `two`, and waits until they are members.
    pub(crate) fn start() -> Self {
        let fleet = Self::registered(&["one", "two"], "");
        fleet.nodes.values().for_each(Node::wait_until_ready);
        fleet
    }

    /// Starts many hosts with the slowest ticks, since the reports of 25 unoptimised nodes would otherwise fill two
    /// CPUs. They become members late, which matters only to kept locks.
    pub(crate) fn start_many(names: &[String]) -> Self {
        Self::registered(names, "[timing]\ntick = '10s'\nlease = '60s'\n")
    }

    /// Starts hosts with these tables in their node files, and waits until each is registered in ZooKeeper.
    fn registered(names: &[impl AsRef<str>], tables: &str) -> Self {
        let mut fleet = Self {
            nodes: BTreeMap::new(),
            directory: tempfile::tempdir().expect("a temporary directory"),
            zookeeper: ZooKeeperServer::start(Options::default()).expect("a server"),
        };
        let token = fleet.file("token");
        fs::write(&token, "FleetLock works without this token").expect("a file");
        let settings = format!(
            "token_file = '{}'\n[locks]\npaths = ['/app/locks']\nfleetlock = true\n{tables}",
            token.display()
        );
        let servers = fleet.zookeeper.connect_string();
        let znodes = Znodes::connect(&servers);
        for name in names.iter().map(AsRef::as_ref) {
            let node = Node::start(&servers, name, &settings);
            symlink(node.path(""), fleet.file(name)).expect("a link");
            wait_until("the node is registered", || {
                znodes.read(&format!("/live/{}", node.id)).is_some()
            });
            fleet.nodes.insert(name.to_owned(), node);
        }
        fleet
    }

    /// Ends the daemon of a host.
    pub(crate) fn stop(&mut self, name: &str) {
        self.node(name).stop();
    }

    /// Starts the daemon of a stopped host, and waits until it is ready.
    pub(crate) fn boot(&mut self, name: &str) {
        let node = self.node(name);
        node.restart();
        node.wait_until_ready();
    }

    /// Starts the daemon of a stopped host while ZooKeeper has a registration from another boot. The daemon serves
    /// locks, but is not ready until the result is dropped.
    pub(crate) fn boot_unready(&mut self, name: &str) -> Registration {
        let servers = self.zookeeper.connect_string();
        let node = self.node(name);
        let earlier = Registration::create(&servers, &node.id.to_string(), name);
        node.restart();
        wait_until("the daemon runs", || node.page("/healthz").is_some());
        assert_eq!(node.page("/readyz"), None);
        earlier
    }

    fn node(&mut self, name: &str) -> &mut Node {
        self.nodes.get_mut(name).expect("a host of the fleet")
    }

    pub(crate) fn http(&self, name: &str) -> SocketAddr {
        self.nodes[name].http
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn weir(&self, host: &str, arguments: &[&str]) -> Command {
        let socket = self.file(host).join("node.sock");
        let mut weir = Command::new(env!("CARGO_BIN_EXE_weir"));
        weir.arg("--address")
            .arg(format!("unix:{}", socket.display()))
            .args(arguments)
            .current_dir(&self.directory)
            .stdin(Stdio::null());
        weir
    }

    pub(crate) fn ran(&self, host: &str, arguments: &[&str]) -> Output {
        let output = self.weir(host, arguments).output();
        output.expect("the command runs")
    }

    pub(crate) fn code(&self, host: &str, arguments: &[&str]) -> Option<i32> {
        let status = self.weir(host, arguments).status();
        status.expect("the command runs").code()
    }

    /// Returns the places of a lock, as `weir locks --json` prints them.
    pub(crate) fn places(&self, lock: &str) -> Vec<Value> {
        let listed = self.ran("two", &["locks", lock, "--json"]);
        let listed: Value = serde_json::from_slice(&listed.stdout).expect("JSON");
        let places = listed["locks"][0]["places"].as_array();
        places.cloned().unwrap_or_default()
    }

    /// Runs `weir lock` with a name and options, and waits until its command runs.
    pub(crate) fn holder(&self, host: &str, options: &[&str]) -> Holder {
        let command = ["--", "sh", "-c", "echo held; exec cat"];
        let mut weir = self.weir(host, &[&["lock"], options, &command].concat());
        let (holder, answer) = Holder::start(&mut weir);
        assert_eq!(answer, "held\n");
        holder
    }
}

/// A process that prints one line, and holds a lock until its standard input ends.
pub(crate) struct Holder(Child);

impl Holder {
    /// Starts the process, and returns it with its line.
    pub(crate) fn start(command: &mut Command) -> (Self, String) {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.expect("the process runs");
        let output = child.stdout.as_mut().expect("its output is piped");
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line).expect("a line");
        (Self(child), line)
    }

    pub(crate) fn end_input(&mut self) {
        self.0.stdin = None;
    }

    /// Ends its input, and returns its exit code.
    pub(crate) fn finish(&mut self) -> Option<i32> {
        self.end_input();
        wait_until("the process ends", || {
            self.0.try_wait().is_ok_and(|status| status.is_some())
        });
        self.0.wait().expect("it has ended").code()
    }

    /// Returns its exit code without ending its input.
    pub(crate) fn wait(&mut self) -> Option<i32> {
        let _input = self.0.stdin.take();
        self.finish()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.0.id().try_into().expect("a process number"));
        kill(pid, signal).expect("it runs");
    }

    pub(crate) fn kill(&mut self) {
        self.0.kill().expect("it runs");
        assert_eq!(self.finish(), None);
    }
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

//! A `weir-node` without interfaces, on loopback, for one test. It ends when it is dropped.

#![allow(clippy::missing_panics_doc, reason = "a panic fails the test")]

use std::{
    env, fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use tempfile::TempDir;
use uuid::Uuid;
use weir_coord_core::record::TermRecord;

use super::{read, server::free_port};

/// Time limit for every condition.
const PATIENCE: Duration = Duration::from_secs(60);
/// The pause between two checks of a condition.
const POLL: Duration = Duration::from_millis(20);

/// Returns the path of a program of the workspace, which was built with the running test.
#[must_use]
pub fn program(name: &str) -> PathBuf {
    let test = env::current_exe().expect("the path of this test");
    let built = test.ancestors().nth(2).expect("a test lies in `deps`");
    let path = built.join(name);
    assert!(path.exists(), "run `cargo build --bin {name}` first");
    path
}

/// Waits until a condition holds.
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        thread::sleep(POLL);
    }
}

/// A member of the fleet `test`. A failed test prints its log.
#[derive(Debug)]
pub struct Node {
    directory: TempDir,
    http: SocketAddr,
    process: Option<Child>,
}

impl Node {
    /// Starts nodes with the names `node-1`, `node-2` and so on, and waits until all are members.
    ///
    /// A new fleet has one voter. Three members begin another term with three voters, and survive the loss of any
    /// host only once that term has committed. This waits for that too.
    #[must_use]
    pub fn fleet<const COUNT: usize>(zookeeper: &str) -> [Self; COUNT] {
        let start = |index| Self::start(zookeeper, &format!("node-{}", index + 1), "");
        let nodes = std::array::from_fn(start);
        nodes.iter().for_each(Self::wait_until_ready);
        if COUNT >= 3 {
            wait_until("a term with several voters has committed", || {
                let stored = read(zookeeper, "/weir/test/term").ok();
                let term = stored.and_then(|json| serde_json::from_slice::<TermRecord>(&json).ok());
                term.is_some_and(|term| term.voters.len() >= 3 && term.former.is_empty())
            });
        }
        nodes
    }

    /// Starts a node with these tables at the end of its node file.
    #[must_use]
    pub fn start(zookeeper: &str, name: &str, tables: &str) -> Self {
        let directory = TempDir::with_prefix("weir-node-").expect("a directory");
        // A daemon that root starts continues as another user.
        let open = fs::Permissions::from_mode(0o755);
        fs::set_permissions(&directory, open).expect("a directory");
        let address = || SocketAddr::from((Ipv4Addr::LOCALHOST, free_port().expect("a port")));
        let (grpc, http, id) = (address(), address(), Uuid::new_v4());
        let here = directory.path().display();
        let text = format!(
            "fleet = \"test\"\ninterfaces = []\nstate_dir = \"{here}/state\"\n\
             [node]\nid = \"{id}\"\nname = \"{name}\"\n[admin]\nsocket = \"{here}/node.sock\"\n\
             [zookeeper]\nservers = \"{zookeeper}\"\n[http]\nlisten = \"{http}\"\n\
             [grpc]\nlisten = \"{grpc}\"\nadvertise = \"{grpc}\"\n{tables}"
        );
        let mut node = Self {
            directory,
            http,
            process: None,
        };
        fs::write(node.path("node.toml"), text).expect("a node file");
        node.restart();
        node
    }

    /// Kills the daemon if it runs, and starts it again with its state.
    pub fn restart(&mut self) {
        self.kill();
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(self.path("log"));
        let process = Command::new(program("weir-node"))
            .arg("--config")
            .arg(self.path("node.toml"))
            .stdin(Stdio::null())
            .stderr(log.expect("a log"))
            .spawn();
        self.process = Some(process.expect("weir-node runs"));
    }

    /// Kills the daemon at once.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Waits until the node is a member.
    pub fn wait_until_ready(&self) {
        wait_until("the node is ready", || self.page("/readyz").is_some());
    }

    /// Returns a path in the node's directory, where its sockets are.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns the address for operators.
    #[must_use]
    pub fn address(&self) -> String {
        format!("unix:{}", self.path("node.sock").display())
    }

    /// Returns the command `weir` with these arguments, for this node.
    #[must_use]
    pub fn weir(&self, arguments: &[&str]) -> Command {
        let mut weir = Command::new(program("weir"));
        weir.env("WEIR_ADDRESS", self.address())
            .args(arguments)
            .stdin(Stdio::null());
        weir
    }

    /// Returns the body of a page such as `/metrics`; `None` unless its status is 200.
    #[must_use]
    pub fn page(&self, path: &str) -> Option<String> {
        let mut stream = TcpStream::connect(self.http).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).ok()?;
        let request = format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", self.http);
        stream.write_all(request.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
    }

    /// Returns the log of all runs.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("the log of a node:\n{}", self.log());
        }
    }
}

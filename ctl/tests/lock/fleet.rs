//! Hosts that only keep locks, with a real ZooKeeper server.

use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead as _, BufReader},
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::unix::net::UnixListener,
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::{
    runtime::{self, Runtime},
    sync::{mpsc, oneshot, watch},
};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::transport::Server;
use weir_coord::zookeeper::Settings;
use weir_node::{
    config::id_of_machine,
    rpc::DaemonRequest,
    serve::{
        http,
        locks::{LockHost, LocksService},
    },
};
use weir_testkit::{Options, ZooKeeperServer, make_path, wait_until};
use weir_tls::Security;

/// The hosts `one` and `two` of a fleet, without their limits.
pub(crate) struct Fleet {
    daemons: BTreeMap<String, Daemon>,
    directory: TempDir,
    /// The answer of all daemons to `/readyz`.
    pub(crate) is_ready: Arc<AtomicBool>,
    pub(crate) zookeeper: ZooKeeperServer,
}

struct Daemon {
    http: SocketAddr,
    /// Ends the daemon when it is dropped.
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Fleet {
    pub(crate) fn start() -> Self {
        let zookeeper = ZooKeeperServer::start(Options::default()).expect("a server");
        let made = runtime().block_on(make_path(&zookeeper.connect_string(), "/weir/test"));
        made.expect("the root of the fleet");
        let mut fleet = Self {
            daemons: BTreeMap::new(),
            directory: tempfile::tempdir().expect("a temporary directory"),
            is_ready: Arc::new(AtomicBool::new(true)),
            zookeeper,
        };
        fleet.boot("one");
        fleet.boot("two");
        fleet
    }

    /// Starts the daemon of a host.
    pub(crate) fn boot(&mut self, name: &str) {
        let host = LockHost {
            zookeeper: Settings::new(&self.zookeeper.connect_string(), "test").expect("settings"),
            node: id_of_machine(name),
            name: name.to_owned(),
            paths: vec!["/app/locks".to_owned()],
            highest_fence: watch::Sender::default(),
        };
        fs::create_dir_all(self.file(name)).expect("a directory");
        let local = UnixListener::bind(self.file(name).join("locks.sock")).expect("a socket");
        let web = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let (stop, stopped) = oneshot::channel();
        let http = web.local_addr().expect("an address");
        let served = serve(host, local, web, Arc::clone(&self.is_ready), stopped);
        let thread = thread::spawn(|| runtime().block_on(served));
        self.daemons
            .insert(name.to_owned(), Daemon { http, stop, thread });
    }

    /// Ends the daemon of a host.
    pub(crate) fn stop(&mut self, name: &str) {
        let daemon = self.daemons.remove(name).expect("it runs");
        drop(daemon.stop);
        daemon.thread.join().expect("it ends");
        fs::remove_file(self.file(name).join("locks.sock")).expect("a socket");
    }

    pub(crate) fn http(&self, name: &str) -> SocketAddr {
        self.daemons[name].http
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

/// Serves `weir lock` and FleetLock, and answers whether the node is ready.
async fn serve(
    host: LockHost,
    local: UnixListener,
    web: TcpListener,
    is_ready: Arc<AtomicBool>,
    stopped: oneshot::Receiver<()>,
) {
    local.set_nonblocking(true).expect("a socket");
    web.set_nonblocking(true).expect("a socket");
    let local = tokio::net::UnixListener::from_std(local).expect("a socket");
    let web = tokio::net::TcpListener::from_std(web).expect("a socket");
    let (sender, mut requests) = mpsc::channel(1);
    let service = LocksService::new(host, sender.clone());
    let server = Server::builder().add_service(service.clone().server());
    tokio::spawn(server.serve_with_incoming(UnixListenerStream::new(local)));
    let access = http::AccessSettings {
        token: Some(http::Secret::new("FleetLock works without it")),
        ..http::AccessSettings::default()
    };
    tokio::spawn(http::serve(
        web,
        access,
        sender,
        Security::Plain,
        Some(service),
        http::Stores::default(),
    ));
    tokio::spawn(async move {
        while let Some(DaemonRequest::Ready(reply_to)) = requests.recv().await {
            let is_ready = is_ready.load(Ordering::Relaxed);
            let _ = reply_to.send(is_ready.then_some(()).ok_or("not yet"));
        }
    });
    let _ = stopped.await;
}

fn runtime() -> Runtime {
    let built = runtime::Builder::new_current_thread().enable_all().build();
    built.expect("a runtime")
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

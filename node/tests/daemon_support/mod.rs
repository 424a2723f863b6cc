//! A daemon on its own host: a network namespace with one end of a veth pair, a bpffs mount and a directory.
//! Everything is removed when it is dropped.

#![allow(unreachable_pub)]

use std::{
    collections::BTreeSet,
    fs,
    net::{Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::{fd::AsRawFd as _, unix::fs::PermissionsExt as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        Mutex,
        atomic::{AtomicU32, Ordering},
    },
};

use weir_proto::admin::v1::admin_client::AdminClient;
use weir_testkit::{Process, Ran, wait_until};

/// Returns the user and group ids of a daemon without a user in its node file: those of `weir` if the package
/// has created them, otherwise those of nobody.
pub fn default_account() -> (u32, u32) {
    let number = |option| {
        let id = Command::new("id").args([option, "weir"]).output().unwrap();
        let text = String::from_utf8(id.stdout).unwrap();
        id.status.success().then(|| text.trim().parse().unwrap())
    };
    number("-u").zip(number("-g")).unwrap_or((65_534, 65_534))
}

/// The subnets of the hosts that exist in this process.
static NETS: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

/// Reserves the subnet for the host with this number, or the next one that is free. Each process begins with
/// another one.
fn reserve_net(number: u32) -> u32 {
    const COUNT: u32 = 100;
    let first = std::process::id() * 7 + number;
    let mut nets = (first..first + COUNT).map(|net| 100 + net % COUNT);
    // A test that was interrupted has left its interface.
    let addresses = Ran::of(Command::new("ip").args(["-4", "address"])).text();
    let is_left = |net: &u32| addresses.contains(&format!("inet 198.18.{net}."));
    let free = nets.find(|net| !is_left(net) && NETS.lock().unwrap().insert(*net));
    free.expect("a free subnet")
}

/// A host.
pub struct Host {
    pub directory: tempfile::TempDir,
    namespace: String,
    outside: String,
    /// The host has the address 198.18.`net`.1, and this process 198.18.`net`.2.
    net: u32,
}

impl Host {
    pub fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let tag = format!("{}-{number}", std::process::id());
        let host = Self {
            directory: tempfile::tempdir().unwrap(),
            namespace: format!("weird-{tag}"),
            outside: format!("wd{tag}"),
            net: reserve_net(number),
        };
        // After start-up the daemon runs as another user, who needs access to its state.
        let open = fs::Permissions::from_mode(0o755);
        fs::set_permissions(host.directory.path(), open).unwrap();
        weir_testkit::write_secret(host.directory.path());
        ip(&["netns", "add", &host.namespace]);
        ip(&["-n", &host.namespace, "link", "set", "lo", "up"]);
        host.add_interface();
        host
    }

    /// Creates `eth0` on the host, with its other end in this process's namespace.
    pub fn add_interface(&self) {
        let Self {
            namespace,
            outside,
            net,
            ..
        } = self;
        let peer = ["peer", "name", "eth0", "netns", namespace];
        let add = ["link", "add", outside.as_str(), "type", "veth"];
        ip(&[&add[..], &peer[..]].concat());
        ip(&["addr", "add", &format!("198.18.{net}.2/24"), "dev", outside]);
        ip(&["link", "set", outside, "up"]);
        ip(&[
            "-n",
            namespace,
            "addr",
            "add",
            &format!("198.18.{net}.1/24"),
            "dev",
            "eth0",
        ]);
        ip(&["-n", namespace, "link", "set", "eth0", "up"]);
    }

    /// Creates another interface, without traffic.
    pub fn add_spare_interface(&self, name: &str) {
        let peer = format!("{name}-peer");
        let link = ["-n", &self.namespace, "link"];
        let pair = ["add", name, "type", "veth", "peer", "name", &peer];
        ip(&[&link[..], &pair[..]].concat());
        for end in [name, &peer] {
            ip(&[&link[..], &["set", end, "up"]].concat());
        }
    }

    /// Runs `ip` with these arguments on the host.
    pub fn in_namespace(&self, arguments: &[&str]) {
        ip(&[&["-n", &self.namespace], arguments].concat());
    }

    /// Returns the id of the BPF link that is pinned for the host's interface.
    pub fn link_id(&self) -> String {
        let layouts = fs::read_dir(self.path("bpf/weir")).unwrap();
        let layouts = layouts.flat_map(|group| fs::read_dir(group.unwrap().path()).unwrap());
        let mut pins = layouts.flat_map(|layout| fs::read_dir(layout.unwrap().path()).unwrap());
        let is_link = |path: &PathBuf| {
            path.file_name()
                .unwrap()
                .to_str()
                .unwrap()
                .starts_with("link-")
        };
        let link = pins
            .find_map(|pin| Some(pin.unwrap().path()).filter(is_link))
            .unwrap();
        let show = Command::new("bpftool")
            .args(["link", "show", "pinned"])
            .arg(link)
            .output()
            .unwrap();
        let text = String::from_utf8(show.stdout).unwrap();
        text.split(':').next().unwrap().to_owned()
    }

    /// Returns the processes on the host.
    pub fn processes(&self) -> Vec<u32> {
        let list = Command::new("ip")
            .args(["netns", "pids", &self.namespace])
            .output()
            .unwrap();
        let list = String::from_utf8(list.stdout).unwrap();
        list.lines()
            .map(|pid| pid.trim().parse().unwrap())
            .collect()
    }

    pub fn remove_interface(&self) {
        ip(&["link", "del", &self.outside]);
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes a node file for this host, with these tables at its end.
    pub fn node_file(&self, tables: &str) -> PathBuf {
        let directory = self.directory.path().display();
        let text = format!(
            "fleet = \"test\"\ninterfaces = [\"eth0\"]\nstate_dir = \"{directory}/state\"\n\
             management = [{{ ports = [22], from = [\"198.18.0.0/16\"] }}]\n\
             [node]\nid = \"7b0e2c1e-4c1f-4c3e-9d55-0f6a3f1d2a01\"\nname = \"host\"\n\
             [admin]\nsocket = \"{directory}/node.sock\"\n\
             [xdp]\nbpffs = \"{directory}/bpf\"\n{tables}"
        );
        let path = self.path("node.toml");
        fs::write(&path, text).unwrap();
        path
    }

    /// Returns the command `weir-node` with these arguments, in the host's network namespace.
    pub fn command(&self, arguments: &[&str]) -> Command {
        self.command_as(&[], arguments)
    }

    /// As [`Self::command`], started by `setpriv` with these arguments unless there are none.
    pub fn command_as(&self, privileges: &[&str], arguments: &[&str]) -> Command {
        let setpriv: &[&str] = if privileges.is_empty() {
            &[]
        } else {
            &["setpriv"]
        };
        let mut command = self.command_within(&[setpriv, privileges].concat());
        command.args(arguments);
        command
    }

    /// Returns `weir-node` in the host's network namespace, as an argument of another command.
    pub fn command_within(&self, wrapper: &[&str]) -> Command {
        let mut command = self.enter();
        command.args(wrapper).arg(env!("CARGO_BIN_EXE_weir-node"));
        command.env("WEIR_SECRET_FILE", self.path("fleet.secret"));
        command
    }

    /// Returns a command that runs its arguments in the host's network namespace.
    pub fn enter(&self) -> Command {
        let [program, namespace] = self.wrapper();
        let mut command = Command::new(program);
        command.arg(namespace).stdin(Stdio::null());
        command
    }

    /// Returns the words of [`Self::enter`].
    pub fn wrapper(&self) -> [String; 2] {
        [
            "/usr/bin/nsenter".to_owned(),
            format!("--net=/run/netns/{}", self.namespace),
        ]
    }

    /// Mounts bpffs, owned by `user`, for daemons that cannot mount it.
    pub fn mount_bpffs(&self, user: u32) {
        let bpffs = self.path("bpf");
        fs::create_dir_all(&bpffs).unwrap();
        let status = Command::new("mount")
            .args(["-t", "bpf", "bpf"])
            .arg(&bpffs)
            .args(["-o", &format!("mode=0700,uid={user},gid={user}")])
            .status();
        assert!(status.unwrap().success(), "mount {}", bpffs.display());
    }

    /// Runs the daemon, which must exit by itself.
    pub fn run(&self, arguments: &[&str]) -> Ran {
        Ran::of(&mut self.command(arguments))
    }

    /// As [`Self::run`], without any capability.
    pub fn run_unprivileged(&self, arguments: &[&str]) -> Ran {
        let mut command = Command::new("setpriv");
        command
            .args(["--bounding-set=-all", "--inh-caps=-all"])
            .arg(env!("CARGO_BIN_EXE_weir-node"))
            .env("WEIR_SECRET_FILE", self.path("fleet.secret"))
            .args(arguments);
        Ran::of(&mut command)
    }

    pub fn start(&self, config: &Path) -> Daemon {
        self.start_with(&["--config", config.to_str().unwrap()])
    }

    pub fn start_with(&self, arguments: &[&str]) -> Daemon {
        self.start_command(self.command(arguments))
    }

    pub fn start_command(&self, command: Command) -> Daemon {
        let _earlier = fs::remove_file(self.path("log"));
        self.start_logged(command, "log")
    }

    /// As [`Self::start_command`], for one of several daemons: each appends to its own log.
    pub fn start_logged(&self, mut command: Command, log: &str) -> Daemon {
        Daemon(Process::spawn_appending(&mut command, &self.path(log)))
    }

    /// Returns true if the interface has an XDP program.
    pub fn is_attached(&self) -> bool {
        let show = Command::new("ip")
            .args(["-n", &self.namespace, "link", "show", "dev", "eth0"])
            .output()
            .unwrap();
        String::from_utf8_lossy(&show.stdout).contains("prog/xdp")
    }

    /// Returns the host's address.
    pub fn address(&self) -> String {
        format!("198.18.{}.1", self.net)
    }

    /// Returns the host's address with a port.
    pub fn socket_address(&self, port: u16) -> SocketAddr {
        format!("{}:{port}", self.address()).parse().unwrap()
    }

    /// Forwards connections from the host to `server`, which listens on this process's loopback interface.
    /// Returns the address to use on the host. Each connection ends when either side closes it.
    pub fn forward(&self, server: &str) -> String {
        let listener = TcpListener::bind(format!("198.18.{}.2:0", self.net)).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = server.to_owned();
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(&server) else {
                    continue;
                };
                for (from, to) in [(&near, &far), (&far, &near)] {
                    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    std::thread::spawn(move || {
                        let _ = std::io::copy(&mut from, &mut to);
                        let _ = to.shutdown(Shutdown::Both);
                    });
                }
            }
        });
        address
    }

    /// Listens for TCP connections on the host's address, behind the limiter.
    pub fn listen(&self, port: u16) -> TcpListener {
        let namespace = fs::File::open(format!("/run/netns/{}", self.namespace)).unwrap();
        let address = self.socket_address(port);
        // The socket stays in the namespace in which it was created, although the thread ends.
        let listening = std::thread::spawn(move || {
            // SAFETY: the call takes two numbers, and the descriptor is open.
            let entered = unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) };
            assert_eq!(entered, 0, "{}", std::io::Error::last_os_error());
            TcpListener::bind(address).unwrap()
        });
        listening.join().unwrap()
    }

    /// Sends this many datagrams. Returns the number of those that passed the limiter.
    pub fn flood(&self, datagrams: u32) -> u32 {
        self.flood_between(&format!("198.18.{}.2:0", self.net), 9_999, datagrams)
    }

    /// As [`Self::flood`], from an address and port of this process to a port of the host.
    pub fn flood_between(&self, source: &str, port: u16, datagrams: u32) -> u32 {
        let before = self.received();
        let socket = UdpSocket::bind(source).unwrap();
        for _ in 0..datagrams {
            let _ = socket.send_to(&[0; 64], self.socket_address(port));
        }
        self.received() - before
    }

    /// Gives this process another address in the host's subnet, and returns it.
    pub fn add_neighbour(&self, number: u8) -> String {
        let address = format!("198.18.{}.{number}", self.net);
        ip(&[
            "addr",
            "add",
            &format!("{address}/24"),
            "dev",
            &self.outside,
        ]);
        address
    }

    /// Returns the number of UDP datagrams that reached the host's stack, which counts them because no socket
    /// listens.
    fn received(&self) -> u32 {
        let snmp = Command::new("nsenter")
            .arg(format!("--net=/run/netns/{}", self.namespace))
            .args(["cat", "/proc/net/snmp"])
            .output()
            .unwrap();
        let text = String::from_utf8(snmp.stdout).unwrap();
        let line = text
            .lines()
            .filter(|line| line.starts_with("Udp:"))
            .nth(1)
            .unwrap();
        line.split_whitespace().nth(2).unwrap().parse().unwrap()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let bpffs = self.path("bpf");
        let _ = Command::new("umount")
            .arg(bpffs)
            .stderr(Stdio::null())
            .status();
        // A socket of a backend keeps the namespace alive, and with it the route to its subnet.
        let _ = Command::new("ip")
            .args(["link", "del", &self.outside])
            .stderr(Stdio::null())
            .status();
        let _ = Command::new("ip")
            .args(["netns", "del", &self.namespace])
            .status();
        NETS.lock().unwrap().remove(&self.net);
    }
}

fn ip(arguments: &[&str]) {
    let status = Command::new("ip").args(arguments).status().unwrap();
    assert!(status.success(), "ip {}", arguments.join(" "));
}

/// A running daemon, which is killed when it is dropped.
pub struct Daemon(Process);

impl Daemon {
    pub fn log(&self) -> String {
        self.0.log()
    }

    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        wait_until(&format!("the log has {text:?}"), || {
            self.log().contains(text)
        });
    }

    pub fn process(&self) -> u32 {
        self.0.id()
    }

    pub fn signal(&self, signal: i32) {
        // SAFETY: the signal goes to a child that has not been waited for.
        unsafe { libc::kill(self.process().cast_signed(), signal) };
    }

    /// Waits until the daemon exits by itself. The output of the result is the whole log.
    #[track_caller]
    pub fn ended(mut self) -> Ran {
        let code = self.0.wait().code();
        Ran {
            code,
            output: self.log(),
            errors: String::new(),
        }
    }
}

/// Sends a request to the daemon of this host, as an operator.
pub fn ask<T>(
    host: &Host,
    question: impl AsyncFnOnce(AdminClient<tonic::transport::Channel>) -> T,
) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.enable_all().build().unwrap();
    let socket = format!("unix:{}", host.path("node.sock").display());
    runtime.block_on(async {
        let endpoint = tonic::transport::Endpoint::from_shared(socket).unwrap();
        question(AdminClient::new(endpoint.connect().await.unwrap())).await
    })
}

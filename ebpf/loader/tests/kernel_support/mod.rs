//! Hosts for tests: a network namespace and a BPF file system for each.
//!
//! Each test runs in a thread with a new network namespace, so names of interfaces never collide, and
//! everything in it disappears with the thread.
#![allow(missing_docs, unreachable_pub)]

pub mod arms;
#[path = "../../../limiter/tests/support/direct_steps.rs"]
mod direct_steps;
pub mod frames;
pub mod host;
#[path = "../../../limiter/tests/support/index.rs"]
mod index;
pub mod peer;
#[allow(dead_code, reason = "the tests of `weir-bucket` use the rest")]
#[path = "../../../../lib/bucket/tests/support/table.rs"]
mod table;
pub mod upgrade;

use std::{
    fs,
    io::{self, IoSliceMut},
    os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd},
    path::PathBuf,
    process::Command,
    sync::{PoisonError, RwLock},
    thread,
    time::{Duration, Instant},
};

use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt};
use weir_loader::{
    AttachMode, Clock, Dataplane, Interfaces, LoadError, LoadOptions, ManagementEntry, detach, load,
};
use weir_model::{
    Amount, Cost, Limit, LimitId, Policy, Revision, Scale, Units, UnitsPerSecond,
    policy::{Match, Mode, OnExpiry, PortRange, Promise, Protocol},
};

/// The processors, which tests share unless they call [`TestHost::run_alone`].
static PROCESSORS: RwLock<()> = RwLock::new(());

/// The host of one test. Dropping it detaches the programs and unmounts the file system.
pub struct TestHost {
    directory: tempfile::TempDir,
    namespace: std::fs::File,
}

impl TestHost {
    /// Runs `test` on a new host.
    pub fn run<T: Send>(test: impl FnOnce(&TestHost) -> T + Send) -> T {
        let _shared = PROCESSORS.read().unwrap_or_else(PoisonError::into_inner);
        Self::run_in_namespace(test)
    }

    /// Runs `test` on a new host while no other host exists. This is for tests that must reach a rate in real time.
    pub fn run_alone<T: Send>(test: impl FnOnce(&TestHost) -> T + Send) -> T {
        let _alone = PROCESSORS.write().unwrap_or_else(PoisonError::into_inner);
        Self::run_in_namespace(test)
    }

    fn run_in_namespace<T: Send>(test: impl FnOnce(&TestHost) -> T + Send) -> T {
        thread::scope(|scope| {
            let on_host = scope.spawn(|| {
                // SAFETY: the call takes no pointers, and only this thread changes its namespace.
                let left = unsafe { libc::unshare(libc::CLONE_NEWNET) };
                assert_eq!(
                    left,
                    0,
                    "kernel tests need root: {}",
                    io::Error::last_os_error()
                );
                let directory = tempfile::tempdir().unwrap();
                let namespace = std::fs::File::open("/proc/thread-self/ns/net").unwrap();
                test(&TestHost {
                    directory,
                    namespace,
                })
            });
            match on_host.join() {
                Ok(result) => result,
                Err(panic) => std::panic::resume_unwind(panic),
            }
        })
    }

    pub fn bpffs(&self) -> PathBuf {
        self.directory.path().join("bpf")
    }

    /// Returns the network namespace of this thread, so that other threads can enter it.
    pub fn namespace(&self) -> &std::fs::File {
        &self.namespace
    }

    /// Returns options for these interfaces.
    pub fn options(&self, interfaces: &[&str]) -> LoadOptions {
        LoadOptions {
            group: "test".to_owned(),
            mode: AttachMode::Native,
            ..LoadOptions::new(named(interfaces), self.bpffs())
        }
    }

    /// Loads the programs without an interface, and with a clock that the test sets.
    pub fn load_detached(&self) -> Dataplane {
        self.load_detached_in(AttachMode::Native)
    }

    /// As [`Self::load_detached`], with the program for this mode.
    pub fn load_detached_in(&self, mode: AttachMode) -> Dataplane {
        self.load(&LoadOptions {
            mode,
            clock: Clock::Test,
            ..self.options(&[])
        })
        .unwrap()
    }

    pub fn load(&self, options: &LoadOptions) -> Result<Dataplane, LoadError> {
        load(options)
    }

    /// Creates a pair of interfaces, `near` and `far`, that are connected, without addresses.
    pub fn wire(&self, near: &str, far: &str) {
        ip(&["link", "add", near, "type", "veth", "peer", "name", far]);
        for name in [near, far] {
            // The kernel's own packets would be counted too.
            let file = format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6");
            std::fs::write(&file, "1").unwrap();
            ip(&["link", "set", name, "arp", "off"]);
            ip(&["link", "set", name, "up"]);
        }
    }
}

impl Drop for TestHost {
    fn drop(&mut self) {
        let bpffs = self.bpffs();
        let _ = detach(&bpffs, "test");
        let path = std::ffi::CString::new(bpffs.to_str().unwrap()).unwrap();
        // SAFETY: the path ends with a zero byte.
        unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH) };
    }
}

pub fn named(interfaces: &[&str]) -> Interfaces {
    Interfaces::Named(interfaces.iter().map(ToString::to_string).collect())
}

/// Runs `ip` in this thread's namespace.
pub fn ip(arguments: &[&str]) {
    let output = Command::new("ip").args(arguments).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "ip {}: {error}",
        arguments.join(" ")
    );
}

/// Runs a script in this thread's namespace, and returns its output. Each command must succeed.
pub fn sh(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{script}: {error}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns true if the kernel runs the tc program on this frame in a test run. It wants the fixed part of an IP header.
pub fn can_run_at_tc(frame: &[u8]) -> bool {
    match frame[12..14] {
        [0x08, 0x00] => frame.len() >= 14 + 20,
        [0x86, 0xdd] => frame.len() >= 14 + 40,
        _ => true,
    }
}

/// A raw socket on one interface.
pub struct Wire {
    socket: OwnedFd,
}

impl Wire {
    /// As [`Self::open`], from a thread that has not entered the namespace yet.
    pub fn open_in(interface: &str, namespace: &std::fs::File) -> Self {
        // SAFETY: the call takes no pointers, and only this thread enters.
        let entered = unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) };
        assert_eq!(entered, 0, "{}", io::Error::last_os_error());
        Self::open(interface)
    }

    /// Opens a socket that sends on this interface, and receives the packets that pass its program.
    pub fn open(interface: &str) -> Self {
        let every_protocol = (libc::ETH_P_ALL as u16).to_be();
        // SAFETY: the call takes no pointers.
        let fd = unsafe {
            libc::socket(
                libc::AF_PACKET,
                libc::SOCK_RAW | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK,
                i32::from(every_protocol),
            )
        };
        assert!(fd >= 0, "{}", io::Error::last_os_error());
        // SAFETY: the descriptor was created just now.
        let socket = unsafe { OwnedFd::from_raw_fd(fd) };
        let name = std::ffi::CString::new(interface).unwrap();
        // SAFETY: all zeros are a valid `sockaddr_ll`, and the name ends with a zero byte.
        let (mut address, index) = unsafe {
            let address: libc::sockaddr_ll = std::mem::zeroed();
            (address, libc::if_nametoindex(name.as_ptr()))
        };
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = every_protocol;
        address.sll_ifindex = i32::try_from(index).unwrap();
        // SAFETY: the address has the given size.
        let bound = unsafe {
            libc::bind(
                socket.as_raw_fd(),
                (&raw const address).cast(),
                size_of_val(&address) as libc::socklen_t,
            )
        };
        assert_eq!(bound, 0, "{}", io::Error::last_os_error());
        let size: libc::c_int = 16 << 20;
        // SAFETY: the option's value has the given size.
        unsafe {
            libc::setsockopt(
                socket.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_RCVBUFFORCE,
                (&raw const size).cast(),
                size_of_val(&size) as libc::socklen_t,
            );
        }
        Self { socket }
    }

    /// Sends a frame. When this returns, the program at the other end has processed it: a veth pair delivers
    /// during the call, or right after it.
    pub fn send(&self, frame: &[u8]) {
        while !self.try_send(frame) {
            // The frame was not sent.
            std::thread::yield_now();
        }
    }

    fn try_send(&self, frame: &[u8]) -> bool {
        // SAFETY: the buffer has the given length.
        let sent = unsafe {
            libc::send(
                self.socket.as_raw_fd(),
                frame.as_ptr().cast(),
                frame.len(),
                0,
            )
        };
        let error = io::Error::last_os_error();
        // The queue of the interface or that of the socket may be full.
        let full = [Some(libc::ENOBUFS), Some(libc::EAGAIN)];
        let is_full = sent < 0 && full.contains(&error.raw_os_error());
        assert!(is_full || sent == frame.len() as isize, "{error}");
        !is_full
    }

    /// Returns the next received frame, without those that this host sent; `None` if there is none.
    pub fn receive(&self) -> Option<Vec<u8>> {
        let mut frame = vec![0; 65_536];
        // SAFETY: the buffer has the given length.
        let received = unsafe {
            libc::recv(
                self.socket.as_raw_fd(),
                frame.as_mut_ptr().cast(),
                frame.len(),
                0,
            )
        };
        frame.truncate(usize::try_from(received).ok()?);
        Some(frame)
    }

    /// Adds to later frames the time at which they passed the program.
    pub fn enable_timestamps(&self) {
        let enabled = setsockopt(&self.socket, sockopt::ReceiveTimestampns, &true);
        enabled.unwrap();
    }

    /// As [`Self::receive`], with the time in nanoseconds of the wall clock.
    pub fn receive_timed(&self) -> Option<(Vec<u8>, u64)> {
        let mut frame = vec![0; 2_048];
        let mut control = nix::cmsg_space!(libc::timespec);
        let mut parts = [IoSliceMut::new(&mut frame)];
        let flags = MsgFlags::MSG_DONTWAIT;
        let fd = self.socket.as_raw_fd();
        let message = recvmsg::<()>(fd, &mut parts, Some(&mut control), flags).ok()?;
        let time = message.cmsgs().unwrap().find_map(|part| match part {
            ControlMessageOwned::ScmTimestampns(time) => Some(time),
            _ => None,
        })?;
        let bytes = message.bytes;
        frame.truncate(bytes);
        let nanos = time.tv_sec() * 1_000_000_000 + time.tv_nsec();
        Some((frame, nanos.cast_unsigned()))
    }

    /// Removes all received frames, and returns their number.
    pub fn drain(&self) -> usize {
        std::iter::from_fn(|| self.receive()).count()
    }
}

/// Waits until `condition` returns true.
pub fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    const DEADLINE: Duration = Duration::from_secs(5);
    let begin = Instant::now();
    while !condition() {
        assert!(begin.elapsed() < DEADLINE, "timed out waiting for {what}");
        thread::yield_now();
    }
}

/// Closes a UDP socket, and waits until the kernel has removed it. A command that another test starts has a copy of each
/// descriptor until it executes its program.
pub fn close_udp(socket: impl std::os::fd::AsFd) {
    const INODE_COLUMN: usize = 9;
    let inode = nix::sys::stat::fstat(&socket).unwrap().st_ino.to_string();
    drop(socket);
    wait_for("the end of a socket", || {
        ["udp", "udp6"].iter().all(|table| {
            let sockets = fs::read_to_string(format!("/proc/thread-self/net/{table}")).unwrap();
            let is_it = |line: &str| line.split_whitespace().nth(INODE_COLUMN) == Some(&inode);
            !sockets.lines().any(is_it)
        })
    });
}

pub fn amount(rate: u64, burst: u64) -> Amount {
    Amount {
        rate: UnitsPerSecond(rate),
        burst: Units(burst),
    }
}

/// Returns a strict limit of whole packets that applies to everything.
pub fn limit(name: &str) -> Limit {
    Limit {
        name: name.to_owned(),
        id: LimitId::of(name),
        revision: Revision(1),
        matches: Match::default(),
        cost: Cost::Packets,
        scale: Scale { fraction_bits: 0 },
        budget: amount(1_000, 100),
        floor: Amount::ZERO,
        smallest_burst: Units(1),
        promise: Promise::Strict,
        mode: Mode::Enforce,
        per: None,
        overhead_bytes: 0,
        quic: false,
        default_burst: None,
        is_exact: true,
        lacks_default_keep: false,
        excess: None,
        on_expiry: OnExpiry::Floor,
        prefers_known: false,
        ban_for: None,
        is_worldwide: false,
        portion: None,
    }
}

/// As [`limit`], for these destinations and UDP ports.
pub fn udp_limit(name: &str, to: &[&str], ports: &[(u16, u16)]) -> Limit {
    let mut limit = limit(name);
    limit.matches = Match {
        to: to.iter().map(|text| text.parse().unwrap()).collect(),
        protocol: Protocol::Udp,
        ports: ports
            .iter()
            .map(|(first, last)| PortRange {
                first: *first,
                last: *last,
            })
            .collect(),
        ..Match::default()
    };
    limit
}

pub fn policy(limits: impl IntoIterator<Item = Limit>) -> Policy {
    Policy {
        limits: limits.into_iter().collect(),
        ..Policy::default()
    }
}

/// Returns an allow-list with one port, for all sources.
pub fn allow_list(port: u16) -> Vec<ManagementEntry> {
    vec![ManagementEntry {
        ports: vec![PortRange {
            first: port,
            last: port,
        }],
        ..ManagementEntry::default()
    }]
}

/// Returns the id of the XDP program on an interface.
pub fn program_id(interface: &str) -> String {
    let output = std::process::Command::new("ip")
        .args(["link", "show", interface])
        .output();
    let text = String::from_utf8(output.unwrap().stdout).unwrap();
    let (_, rest) = text.split_once("prog/xdp id ").unwrap();
    rest.split_whitespace().next().unwrap().to_owned()
}

/// Returns a datagram between two hosts of the tests.
pub fn udp(port: u16) -> Vec<u8> {
    let source: std::net::IpAddr = "198.18.0.1".parse().unwrap();
    let destination: std::net::IpAddr = "198.18.0.2".parse().unwrap();
    frames::udp(source, destination, (4_000, port), 60)
}

/// Returns a local limit that applies to every packet, and admits `burst` packets once.
pub fn stingy(burst: u64) -> Limit {
    let mut limit = limit("stingy");
    limit.promise = Promise::Local;
    limit.budget = amount(burst, burst);
    limit
}

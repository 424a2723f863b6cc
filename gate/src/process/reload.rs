//! A reload: the program starts again beside the running process, with the same sockets.
//!
//! The new process gets the sockets as file descriptors, whose numbers stand in variables. Its standard
//! input is a socket, to which it writes one byte when it serves, and on which it may then receive open
//! connections and tickets. The two processes may be different versions, so these names and forms must stay.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    io::{self, IsTerminal as _, Read as _},
    os::{
        fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd},
        unix::{net, process::CommandExt as _},
    },
    path::PathBuf,
    process::{self, Child, Command},
    time::Duration,
};

use nix::{
    fcntl::{FcntlArg, FdFlag, fcntl},
    libc,
    sys::{
        signal::{Signal, kill},
        socket::{getsockopt, sockopt::AcceptConn},
    },
    unistd::{Pid, dup, fork, write},
};
use tokio::{io::AsyncReadExt as _, net::UnixStream, time::timeout};
use weir_system::systemd::Systemd;

use super::{
    reload_socket,
    sockets::{Socket, Sockets},
};

/// The sockets that a gate has opened, and those from systemd: numbers with commas.
const SOCKETS: [(&str, bool); 2] = [
    ("WEIR_RELOAD_SOCKETS", false),
    ("WEIR_RELOAD_SYSTEMD_SOCKETS", true),
];
/// `true` if the old process is ready, so that the new one has to become ready as well.
const WAS_READY: &str = "WEIR_RELOAD_WAS_READY";
/// The byte of a new process that serves, and takes connections. After any other, the old process closes them.
const TAKES_CONNECTIONS: u8 = b'c';
/// The first file descriptor from systemd, as in `sd_listen_fds(3)`.
const FIRST_OF_SYSTEMD: RawFd = 3;
/// Time limit for the start of the new process. Then it is killed, and the old one goes on.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// All that a process gets from systemd, or from the process before it.
pub struct Inheritance {
    pub(super) sockets: Sockets,
    pub(super) systemd: Systemd,
    pub(super) reload_socket: Option<PathBuf>,
    pub(super) predecessor: Option<Predecessor>,
    /// The program and its arguments.
    command: (PathBuf, Vec<OsString>),
}

/// The process that has started this one for a reload.
#[derive(Clone, Copy)]
pub(super) struct Predecessor {
    pub was_ready: bool,
}

/// The new process of a reload, which serves.
pub(super) struct Replacement {
    pub pid: Pid,
    /// The channel for open connections, if it takes them.
    pub channel: Option<UnixStream>,
}

impl Predecessor {
    /// Returns the channel on which it passes open connections.
    pub(super) fn channel(self) -> io::Result<UnixStream> {
        let channel = net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        channel.set_nonblocking(true)?;
        UnixStream::from_std(channel)
    }

    /// Tells it that this process serves.
    pub(super) fn release(self, takes_connections: bool) {
        let byte = if takes_connections {
            TAKES_CONNECTIONS
        } else {
            b'\n'
        };
        // This fails if it has ended.
        let _ = write(io::stdin(), &[byte]);
    }
}

impl Inheritance {
    /// Takes over the sockets that `variables` name, and removes the variables of a reload. A reload runs
    /// `program` with `arguments`.
    ///
    /// # Errors
    ///
    /// If a file descriptor is no listening socket.
    ///
    /// # Safety
    ///
    /// Call it once, before the process opens anything: the file descriptors must have no other owner.
    pub unsafe fn take(
        variables: &mut BTreeMap<String, String>,
        program: PathBuf,
        arguments: Vec<OsString>,
    ) -> io::Result<Self> {
        let mut numbers = BTreeMap::<RawFd, bool>::new();
        let number = |name| variables.get(name)?.parse::<RawFd>().ok();
        if number("LISTEN_PID") == Some(process::id().cast_signed()) {
            let all = (FIRST_OF_SYSTEMD..).zip(0..number("LISTEN_FDS").unwrap_or(0));
            numbers.extend(all.map(|(number, _)| (number, true)));
        }
        for (name, is_from_systemd) in SOCKETS {
            let list = variables.remove(name).unwrap_or_default();
            let all = list.split(',').flat_map(str::parse::<u16>);
            numbers.extend(all.map(|number| (number.into(), is_from_systemd)));
        }
        let mut sockets = Sockets {
            has_systemd: variables.contains_key(Systemd::VARIABLE),
            ..Sockets::default()
        };
        for (number, is_from_systemd) in numbers {
            // SAFETY: it is only passed to a system call, which refuses a closed descriptor.
            if getsockopt(&unsafe { BorrowedFd::borrow_raw(number) }, AcceptConn) != Ok(true) {
                let message =
                    format!("the inherited file descriptor {number} is no listening socket");
                return Err(io::Error::other(message));
            }
            // SAFETY: it is open, and has no other owner by the caller's promise.
            let descriptor = unsafe { OwnedFd::from_raw_fd(number) };
            fcntl(&descriptor, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
            sockets
                .unused
                .push(Socket::new(descriptor, is_from_systemd)?);
        }
        let was_ready = variables.remove(WAS_READY).map(|text| text == "true");
        Ok(Self {
            sockets,
            systemd: Systemd(variables.remove(Systemd::VARIABLE)),
            reload_socket: reload_socket::path(variables),
            predecessor: was_ready.map(|was_ready| Predecessor { was_ready }),
            command: (program, arguments),
        })
    }

    /// Returns true if systemd has started the gate.
    #[must_use]
    pub const fn is_from_systemd(&self) -> bool {
        self.systemd.0.is_some()
    }

    /// Returns true if SIGHUP means that a terminal has closed. A new process would stay behind unseen.
    pub(super) fn has_terminal() -> bool {
        io::stdin().is_terminal() || io::stderr().is_terminal()
    }

    /// Starts a new process, and returns when it serves. Dropping the future kills it.
    pub(super) async fn start_successor(&self, is_ready: bool) -> io::Result<Replacement> {
        if process::id() == 1 {
            return Err(io::Error::other(
                "a container ends with its first process; restart the container instead",
            ));
        }
        let (mut own, other) = net::UnixStream::pair()?;
        // Neither call blocks for long: the middle process exits at once, and the id is written before `exec`.
        self.spawn(other, is_ready)?.wait()?;
        let mut id = [0; 4];
        own.read_exact(&mut id)?;
        let pid = Pid::from_raw(i32::from_ne_bytes(id));
        let mut starting = Starting(Some(pid));
        own.set_nonblocking(true)?;
        let mut own = UnixStream::from_std(own)?;
        let Ok(served) = timeout(START_TIMEOUT, own.read_u8()).await else {
            return Err(io::Error::other(format!(
                "the new process does not serve after {START_TIMEOUT:?}"
            )));
        };
        starting.0.take();
        let byte = served.map_err(|_| io::Error::other("the new process has ended"))?;
        let channel = (byte == TAKES_CONNECTIONS).then_some(own);
        Ok(Replacement { pid, channel })
    }

    /// Starts the new process, and returns the middle process between the two.
    fn spawn(&self, input: net::UnixStream, is_ready: bool) -> io::Result<Child> {
        let (program, arguments) = &self.command;
        let mut command = Command::new(program);
        command.args(arguments).stdin(OwnedFd::from(input));
        command.env(WAS_READY, is_ready.to_string());
        // Unlike the originals, these copies stay open in the new process.
        let mut copies = Vec::new();
        let fleet_port = self.sockets.fleet_port.borrow().clone();
        for (name, is_from_systemd) in SOCKETS {
            let used = self.sockets.used.iter();
            let used = used.filter(|socket| socket.is_from_systemd == is_from_systemd);
            let of_fleet = fleet_port.iter().filter(|_| !is_from_systemd);
            let mut numbers = Vec::new();
            for socket in used
                .map(|one| one.descriptor.as_fd())
                .chain(of_fleet.map(AsFd::as_fd))
            {
                let copy = dup(socket)?;
                numbers.push(copy.as_raw_fd().to_string());
                copies.push(copy);
            }
            command.env(name, numbers.join(","));
        }
        // SAFETY: the function neither allocates nor takes a lock that another thread could have held.
        let spawned = unsafe { command.pre_exec(leave_parent) }.spawn();
        spawned.map_err(|error| io::Error::other(format!("{}: {error}", program.display())))
    }
}

/// Forks once more before `exec`, so that systemd adopts the new process, and writes its id to standard input.
///
/// At a stop, systemd waits for a main process only if that was its own child when `MAINPID=` named it.
fn leave_parent() -> io::Result<()> {
    // SAFETY: this runs in a forked child, which has one thread.
    if unsafe { fork() }?.is_parent() {
        // SAFETY: it ends the process without running any of its code.
        unsafe { libc::_exit(0) };
    }
    // SAFETY: standard input is open, since the command has just set it.
    let input = unsafe { BorrowedFd::borrow_raw(libc::STDIN_FILENO) };
    write(input, &process::id().to_ne_bytes())?;
    Ok(())
}

/// A new process that does not serve yet. It is killed when this is dropped.
struct Starting(Option<Pid>);

impl Drop for Starting {
    fn drop(&mut self) {
        if let Some(pid) = self.0 {
            // This fails if it has ended.
            let _ = kill(pid, Signal::SIGKILL);
        }
    }
}

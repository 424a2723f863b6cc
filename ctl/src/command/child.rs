//! The command that runs while a lock or a registration is held, with all processes that it starts.
//!
//! This process adopts what the command leaves behind, so it finds daemons too. Like that of `flock`, the lock is
//! held until the last of them has ended.

use std::{
    ffi::OsString,
    fs,
    future::poll_fn,
    io,
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    process::{self, Command, ExitStatus},
    task::Poll,
    time::Duration,
};

use nix::{
    errno::Errno,
    libc,
    sys::{
        prctl,
        signal::{Signal, kill},
    },
    unistd::{Pid, getpgid, getpgrp},
};
use tokio::{
    signal::unix::{self, SignalKind},
    time::{sleep, timeout},
};
use weir_model::names::{join_names, printable};

/// The pause between two checks for processes that were killed.
const POLL: Duration = Duration::from_millis(20);

/// The signals that would end this process, but do not ask a job to stop. The real-time signals belong to them.
const NOTIFICATIONS: [i32; 13] = [
    libc::SIGUSR1,
    libc::SIGUSR2,
    libc::SIGALRM,
    libc::SIGVTALRM,
    libc::SIGPROF,
    libc::SIGIO,
    libc::SIGPWR,
    libc::SIGXCPU,
    libc::SIGXFSZ,
    libc::SIGSTKFLT,
    libc::SIGABRT,
    libc::SIGTRAP,
    libc::SIGSYS,
];

/// The command.
pub(super) struct Child {
    pid: Pid,
    process_group: Pid,
    /// Processes that a caller started before it became this one. They are not the command's.
    others: Vec<u32>,
    /// Its exit code, once it has ended.
    code: Option<u8>,
    signals: Signals,
}

/// The signals that this process receives.
pub(super) struct Signals {
    child: unix::Signal,
    forwarded: Vec<(Signal, unix::Signal)>,
    /// These are caught from the start of the command on.
    notifications: Vec<(i32, unix::Signal)>,
}

/// A signal that this process has received.
enum Received {
    Stop(Signal),
    Notification(i32),
    ChildEnded,
}

impl Signals {
    /// Catches the signals that ask a job to stop.
    pub(super) fn new() -> io::Result<Self> {
        let forwarded = |number: Signal| {
            let kind = SignalKind::from_raw(number as i32);
            Ok::<_, io::Error>((number, unix::signal(kind)?))
        };
        // Under `nohup` the command has to inherit that SIGHUP is ignored.
        let hangup = (!is_ignored(libc::SIGHUP)).then_some(Signal::SIGHUP);
        let numbers = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGQUIT]
            .into_iter()
            .chain(hangup);
        Ok(Self {
            child: unix::signal(SignalKind::child())?,
            forwarded: numbers.map(forwarded).collect::<io::Result<_>>()?,
            notifications: Vec::new(),
        })
    }

    fn catch_notifications(&mut self) -> io::Result<()> {
        let numbers = NOTIFICATIONS
            .into_iter()
            .chain(libc::SIGRTMIN()..=libc::SIGRTMAX());
        for number in numbers.filter(|number| !is_ignored(*number)) {
            self.notifications
                .push((number, unix::signal(SignalKind::from_raw(number))?));
        }
        Ok(())
    }

    /// Waits for one of them.
    pub(super) async fn interruption(&mut self) -> Signal {
        loop {
            if let Received::Stop(signal) = self.next().await {
                return signal;
            }
        }
    }

    async fn next(&mut self) -> Received {
        poll_fn(|context| {
            for (number, signal) in &mut self.forwarded {
                if signal.poll_recv(context).is_ready() {
                    return Poll::Ready(Received::Stop(*number));
                }
            }
            for (number, signal) in &mut self.notifications {
                if signal.poll_recv(context).is_ready() {
                    return Poll::Ready(Received::Notification(*number));
                }
            }
            self.child.poll_recv(context).map(|_| Received::ChildEnded)
        })
        .await
    }
}

impl Child {
    /// Starts the command, without a shell. Variables without a value are removed from its environment.
    pub(super) fn start(
        words: &[OsString],
        variables: &[(&str, Option<String>)],
        mut signals: Signals,
    ) -> io::Result<Self> {
        let (program, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        prctl::set_child_subreaper(true)?;
        signals.catch_notifications()?;
        let mut command = Command::new(program);
        command.args(arguments);
        for (name, value) in variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        // In a group of its own the command could not read from a terminal.
        let is_apart = fs::File::open("/dev/tty").is_err();
        if is_apart {
            command.process_group(0);
        }
        let kill_with_parent = || Ok(prctl::set_pdeathsig(Signal::SIGKILL)?);
        // SAFETY: the closure makes one system call, which is allowed between fork and exec.
        unsafe { command.pre_exec(kill_with_parent) };
        let others = children(process::id());
        let pid = Pid::from_raw(i32::try_from(command.spawn()?.id()).map_err(io::Error::other)?);
        Ok(Self {
            pid,
            process_group: if is_apart { pid } else { getpgrp() },
            others,
            code: None,
            signals,
        })
    }

    pub(super) fn process_group(&self) -> i32 {
        self.process_group.as_raw()
    }

    /// Waits until all processes have ended, and passes signals on. Returns the command's exit code.
    pub(super) async fn ended(&mut self) -> io::Result<u8> {
        while let Some(signal) = self.interruption().await? {
            self.pass_on(signal);
        }
        Ok(self.code.unwrap_or_default())
    }

    /// Waits until the command itself has ended, and passes signals on. Returns its exit code.
    pub(super) async fn exited(&mut self) -> io::Result<u8> {
        while !self.reap()? && self.code.is_none() {
            if let Some(signal) = self.next_signal().await {
                self.pass_on(signal);
            }
        }
        Ok(self.code.unwrap_or_default())
    }

    /// Waits for a signal that asks to stop. Returns `None` once all processes have ended.
    pub(super) async fn interruption(&mut self) -> io::Result<Option<Signal>> {
        while !self.reap()? {
            if let Some(signal) = self.next_signal().await {
                return Ok(Some(signal));
            }
        }
        Ok(None)
    }

    /// Returns the names and ids of the processes that this one has adopted. Their arguments may hold credentials.
    pub(super) fn left_behind(&self) -> Option<String> {
        join_names(self.started().into_iter().filter_map(|pid| {
            let name = fs::read(format!("/proc/{pid}/comm")).ok()?;
            Some(format!(
                "{} (pid {pid})",
                printable(String::from_utf8_lossy(&name).trim_end())
            ))
        }))
    }

    /// Waits for any signal, and returns it if it asks to stop.
    async fn next_signal(&mut self) -> Option<Signal> {
        match self.signals.next().await {
            Received::Stop(signal) => return Some(signal),
            Received::Notification(number) => self.notify(number),
            Received::ChildEnded => {}
        }
        None
    }

    /// Sends a signal to the command, or to the daemons that it has left. It would kill their unprepared helpers.
    fn notify(&self, number: i32) {
        let started = self.started().into_iter().map(u32::cast_signed);
        for pid in started.filter(|pid| self.code.is_some() || *pid == self.pid.as_raw()) {
            // SAFETY: the call takes no pointer. The wrapper of `nix` has no real-time signals.
            unsafe { libc::kill(pid, number) };
        }
    }

    /// Passes a signal that this process has received to the command.
    pub(super) fn pass_on(&self, signal: Signal) {
        // A terminal sends these to the whole group, which must not get them twice.
        let is_typed = matches!(signal, Signal::SIGINT | Signal::SIGQUIT);
        self.send(signal, is_typed.then(foreground_group).flatten());
    }

    /// Ends all processes: with SIGTERM, and after `within` with SIGKILL.
    pub(super) async fn stop(&mut self, within: Duration) {
        self.send(Signal::SIGTERM, None);
        if timeout(within, self.ended()).await.is_ok() {
            return;
        }
        // A process may start others until it is dead.
        while !self.reap().unwrap_or(true) {
            self.send(Signal::SIGKILL, None);
            sleep(POLL).await;
        }
    }

    /// Collects processes that have ended. Returns true if none is left.
    fn reap(&mut self) -> io::Result<bool> {
        loop {
            let mut status = 0;
            // SAFETY: the call writes only `status`. The wrapper of `nix` fails after a real-time signal.
            match Errno::result(unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) }) {
                Ok(0) => return Ok(self.started().is_empty()),
                Ok(pid) if pid == self.pid.as_raw() => {
                    let status = ExitStatus::from_raw(status);
                    let code = status.code().or(status.signal().map(|signal| 128 + signal));
                    self.code = code.map(|code| u8::try_from(code).unwrap_or(u8::MAX));
                }
                Ok(_) | Err(Errno::EINTR) => {}
                Err(Errno::ECHILD) => return Ok(true),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns the children of this process that belong to the command.
    fn started(&self) -> Vec<u32> {
        let mut found = children(process::id());
        found.retain(|pid| !self.others.contains(pid));
        found
    }

    /// Sends a signal to all processes of the command, except those of one process group.
    fn send(&self, signal: Signal, except: Option<Pid>) {
        let mut found = self.started();
        while let Some(pid) = found.pop() {
            found.extend(children(pid));
            if let Ok(pid) = i32::try_from(pid).map(Pid::from_raw)
                && getpgid(Some(pid)).ok() != except
            {
                // It may just have ended.
                let _ = kill(pid, signal);
            }
        }
    }
}

/// Returns the children of all threads of a process.
fn children(pid: u32) -> Vec<u32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten();
    let lists = threads
        .flatten()
        .filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let lists: String = lists.collect();
    lists
        .split_whitespace()
        .filter_map(|pid| pid.parse().ok())
        .collect()
}

/// Returns true if this process has inherited that a signal is ignored.
fn is_ignored(signal: i32) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| (mask >> (signal - 1)) & 1 == 1)
}

/// Returns the process group to which this process' terminal sends signals, if it is this process' group.
fn foreground_group() -> Option<Pid> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The field `tpgid` is the sixth after the program's name.
    let group = stat.rsplit_once(") ")?.1.split(' ').nth(5)?.parse().ok()?;
    Some(Pid::from_raw(group)).filter(|group| *group == getpgrp())
}

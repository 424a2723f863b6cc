//! Runs the daemon as an unprivileged child process. The parent keeps its privileges to clean up, and passes
//! signals on.

use std::{net::Shutdown, os::unix::net::UnixStream};

use anyhow::Context;
use nix::{
    sys::{
        signal::{SigSet, Signal, kill},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{ForkResult, Pid, fork},
};
use tokio::io::AsyncReadExt as _;
use tracing::info;

use super::signals::{self, Hangup};

/// The role of this process after the split.
pub(super) enum ProcessRole {
    /// The daemon.
    Child(ParentWatch),
    /// The supervisor.
    Parent(Child),
}

/// Splits this process in two. Both have all its resources.
///
/// The signals that stop a daemon must be blocked, and there must be only one thread.
pub(super) fn split() -> anyhow::Result<ProcessRole> {
    let (near, far) = UnixStream::pair().context("no pair of sockets")?;
    // The signal is blocked before there is a child, so that its end is noticed.
    let mut awaited = signals::stopping();
    awaited.add(Signal::SIGCHLD);
    awaited.thread_block().context("no signal mask")?;
    // SAFETY: there is only one thread, so the child cannot inherit a lock that another one holds.
    match unsafe { fork() }.context("no second process")? {
        ForkResult::Child => {
            drop(near);
            Ok(ProcessRole::Child(ParentWatch(far)))
        }
        ForkResult::Parent { child } => {
            drop(far);
            Ok(ProcessRole::Parent(Child {
                process: child,
                parent_watch: near,
                awaited,
            }))
        }
    }
}

/// The child's end of a connection without data. It is closed when the parent asks the child to stop, and when
/// the parent is killed.
pub(super) struct ParentWatch(UnixStream);

impl ParentWatch {
    /// Returns a future that is ready when the child should stop. Call it in the event loop.
    pub(super) fn stop_requested(self) -> anyhow::Result<impl Future<Output = ()>> {
        self.0.set_nonblocking(true)?;
        let mut stream = tokio::net::UnixStream::from_std(self.0)?;
        Ok(async move {
            let mut nothing = [0];
            let _ = stream.read(&mut nothing).await;
        })
    }
}

/// The parent's handle of the child.
pub(super) struct Child {
    process: Pid,
    parent_watch: UnixStream,
    awaited: SigSet,
}

/// The end of the child process.
pub(super) enum ChildExit {
    /// It exited with a code, and has logged the reason. `was_asked` is true if a signal had asked it to stop.
    Code { code: i32, was_asked: bool },
    /// It was killed by this signal.
    Signal(Signal),
}

impl Child {
    /// Waits until the child has ended. The first signal asks the child to stop, the second one kills it.
    /// A SIGHUP that means a reload calls `reload` instead.
    pub(super) fn wait(self, hangup: Hangup, reload: impl Fn()) -> anyhow::Result<ChildExit> {
        let mut is_told = false;
        loop {
            match self.awaited.wait().context("waiting for a signal")? {
                Signal::SIGCHLD => {
                    if let Some(ended) = self.ended(is_told)? {
                        return Ok(ended);
                    }
                }
                Signal::SIGHUP if hangup == Hangup::Reloads => reload(),
                _ if is_told => {
                    // The child may have ended already.
                    let _ = kill(self.process, Signal::SIGKILL);
                }
                signal => {
                    info!("stopping on {signal}");
                    is_told = true;
                    // This fails if the child has ended already.
                    let _ = self.parent_watch.shutdown(Shutdown::Both);
                }
            }
        }
    }

    fn ended(&self, was_asked: bool) -> anyhow::Result<Option<ChildExit>> {
        let status = waitpid(self.process, Some(WaitPidFlag::WNOHANG));
        Ok(match status.context("waiting for the ticking process")? {
            WaitStatus::Exited(_, code) => Some(ChildExit::Code { code, was_asked }),
            WaitStatus::Signaled(_, signal, _) => Some(ChildExit::Signal(signal)),
            _ => None,
        })
    }
}

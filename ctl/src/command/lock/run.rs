//! `weir lock`: runs a command, and ends it before anybody else can hold the lock.

use std::{
    cell::RefCell,
    io::{self, Write as _},
    process::ExitCode,
    thread,
    time::Duration,
};

use tokio::time::{sleep, timeout};
use tonic::Code;
use weir_model::time::millis;
use weir_proto::locks::v1::{HoldRequest, Keep};

use super::{
    drain::Drain,
    session::{Failure, Session, now, within},
};
use crate::{
    cli::{Cli, LockArguments},
    command::{
        WRONG_USAGE,
        child::{Child, Signals},
        unclear::REPEAT,
        with_runtime,
    },
};

/// Exit codes, as in `sysexits.h` and in shells.
const UNREACHABLE: u8 = 69;
const LOST: u8 = 74;
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
const SIGNALLED: u8 = 128;

/// The pause between two questions to the daemon.
const BEAT: Duration = Duration::from_millis(250);
/// Time limit for the record of a job that is done.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);
/// The child is dead this long before anybody else can hold the lock.
const MARGIN: Duration = Duration::from_millis(500);
/// The time after which processes that outlast the command are named, and between two looks at them.
const LEFT_BEHIND_INTERVAL: Duration = Duration::from_millis(500);
/// Default time for a command to end.
const KILL_AFTER: Duration = Duration::from_secs(5);
/// The shortest time after an answer of ZooKeeper without SIGTERM.
const MIN_PATIENCE: Duration = Duration::from_secs(3);

/// The reason why a command was not run, or was stopped.
struct Exit {
    code: u8,
    reason: String,
}

impl Exit {
    fn new(code: u8, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self { code, reason }
    }

    fn of(failure: &Failure, arguments: &LockArguments) -> Self {
        let code = match failure {
            Failure::Refused(status) => match status.code() {
                Code::Aborted => arguments.if_busy,
                Code::InvalidArgument => WRONG_USAGE,
                Code::NotFound => return Self::lost_before_start(),
                _ => UNREACHABLE,
            },
            _ => UNREACHABLE,
        };
        Self::new(code, failure.to_string())
    }

    fn of_drain(error: &anyhow::Error) -> Self {
        Self::new(UNREACHABLE, format!("cannot drain this host: {error:#}"))
    }

    fn lost_before_start() -> Self {
        Self::new(LOST, "the lock was lost before the command could start")
    }
}

/// Runs a command while it holds a lock.
pub(in crate::command) fn run(cli: &Cli, arguments: &LockArguments) -> anyhow::Result<ExitCode> {
    let code = with_runtime(async { Ok(run_locked(cli, arguments).await) })?;
    Ok(ExitCode::from(code.unwrap_or_else(|exit| {
        // Not earlier: this waits if nobody reads it.
        let _ = writeln!(io::stderr(), "weir: {}", exit.reason);
        exit.code
    })))
}

async fn run_locked(cli: &Cli, arguments: &LockArguments) -> Result<u8, Exit> {
    if arguments.once.is_some() && arguments.slots.is_some_and(|slots| slots > 1) {
        return Err(Exit::new(
            WRONG_USAGE,
            "`--once` needs a lock with one slot: leave `--slots` out",
        ));
    }
    let mut drain = None;
    if arguments.drain {
        let prepared = Drain::prepare(cli).await;
        drain = Some(prepared.map_err(|error| Exit::of_drain(&error))?);
    }
    let taken = Session::take(cli, arguments).await;
    let mut session = taken.map_err(|failure| Exit::of(&failure, arguments))?;
    if session.reply.is_done {
        session.release(false).await;
        return Ok(0);
    }
    let was_kept = session.reply.is_kept;
    let (code, has_started) = match start(&mut session, &mut drain, cli, arguments).await {
        Ok((child, kill_after)) => (
            supervise(&mut session, child, kill_after, arguments).await,
            true,
        ),
        Err(exit) => (Err(exit), false),
    };
    // A host keeps no new slot for a command that did not start.
    let is_kept = arguments.keep && has_started;
    if let Some(drain) = drain.filter(|_| !is_kept) {
        drain.end().await;
    }
    session
        .release(arguments.keep && !is_kept && !was_kept)
        .await;
    code
}

/// Drains the host and lets it keep the lock, as far as wanted, then starts the command. Returns it with its
/// time between SIGTERM and SIGKILL.
async fn start(
    session: &mut Session<'_>,
    drain: &mut Option<Drain<'_>>,
    cli: &Cli,
    arguments: &LockArguments,
) -> Result<(Child, Duration), Exit> {
    let kill_after = kill_after(session, arguments)?;
    let command = arguments.command();
    let not_started = |error: io::Error| {
        let code = match error.kind() {
            io::ErrorKind::NotFound => NOT_FOUND,
            _ => NOT_EXECUTABLE,
        };
        Exit::new(code, format!("{}: {error}", command[0].display()))
    };
    let mut signals = Signals::new().map_err(not_started)?;
    let prepared = async {
        if let Some(drain) = drain {
            drain
                .begin()
                .await
                .map_err(|error| Exit::of_drain(&error))?;
        }
        // The reply to the first request counts from before the wait, so this asks again.
        let request = HoldRequest {
            keep: arguments.keep.then(|| Keep {
                at_most_ms: arguments.at_most.map(millis),
                has_drained: drain.as_ref().is_some_and(|drain| drain.has_drained),
            }),
            ..HoldRequest::default()
        };
        let asked = within(cli.timeout, session.ask(request)).await;
        asked.map_err(|failure| {
            let mut exit = Exit::of(&failure, arguments);
            if arguments.keep && exit.code == UNREACHABLE {
                exit.reason +=
                    &format!("; this host may keep the slot, which `weir locks` shows. {REPEAT}");
            }
            exit
        })
    };
    tokio::select! {
        biased;
        signal = signals.interruption() => {
            return Err(Exit::new(SIGNALLED + signal as u8, format!("{signal} came before the command could start")));
        }
        prepared = prepared => prepared?,
    }
    let reply = &session.reply;
    if reply.is_revoked || session.held_until <= now() + MARGIN + kill_after {
        return Err(Exit::lost_before_start());
    }
    let variables = [
        ("WEIR_LOCK", Some(arguments.name.clone())),
        (
            "WEIR_LOCK_FENCE",
            (reply.slots <= 1).then(|| reply.fence.to_string()),
        ),
        ("WEIR_LOCK_ZNODE", Some(reply.place.clone())),
    ];
    let child = Child::start(&command, &variables, signals).map_err(not_started)?;
    Ok((child, kill_after))
}

/// Returns the time between SIGTERM and SIGKILL, if the lock leaves room for it.
fn kill_after(session: &Session<'_>, arguments: &LockArguments) -> Result<Duration, Exit> {
    let reply = &session.reply;
    let (term, cause) = match arguments.keep {
        true => (arguments.at_most.unwrap_or(Duration::MAX), "this --at-most"),
        false => (
            Duration::from_millis(reply.term_ms),
            "this ZooKeeper session",
        ),
    };
    let longest = Duration::from_secs(term.saturating_sub(MARGIN + MIN_PATIENCE).as_secs());
    match arguments.kill_after {
        Some(wanted) if wanted > longest => Err(Exit::new(
            WRONG_USAGE,
            format!(
                "with {cause} a command has at most {longest:?} to end: write `--kill-after {longest:?}` or less"
            ),
        )),
        Some(wanted) => Ok(wanted),
        None => Ok(KILL_AFTER.min(longest)),
    }
}

/// Waits for the command's exit code, or stops the command in time.
async fn supervise(
    session: &mut Session<'_>,
    mut child: Child,
    kill_after: Duration,
    arguments: &LockArguments,
) -> Result<u8, Exit> {
    session.process_group = Some(child.process_group());
    let left_behind = RefCell::default();
    let ended = tokio::select! {
        ended = until_ended(&mut child, arguments, &left_behind) => ended,
        () = until_endangered(session, kill_after, &left_behind) => Err(io::Error::other(why_endangered(session))),
    };
    let code = match ended {
        Ok(code) => code,
        Err(reason) => {
            let room = session.held_until.saturating_sub(now() + MARGIN);
            child.stop(room.min(kill_after)).await;
            return Err(Exit::new(LOST, format!("stopped the command: {reason}")));
        }
    };
    if code == 0 && arguments.once.is_some() {
        let done = HoldRequest {
            is_done: true,
            ..HoldRequest::default()
        };
        session.process_group = Some(0);
        if let Err(failure) = within(RECORD_TIMEOUT, session.ask(done)).await {
            return Err(Exit::new(
                0,
                format!(
                    "the command succeeded, but that may not be recorded, so the job may run again: {failure}"
                ),
            ));
        }
    }
    Ok(code)
}

/// Waits until no process needs the lock. Meanwhile `left_behind` names those that have outlasted the command.
async fn until_ended(
    child: &mut Child,
    arguments: &LockArguments,
    left_behind: &RefCell<String>,
) -> io::Result<u8> {
    let code = child.exited().await?;
    if arguments.close {
        return Ok(code);
    }
    loop {
        if let Ok(ended) = timeout(LEFT_BEHIND_INTERVAL, child.ended()).await {
            return ended;
        }
        if let Some(names) = child.left_behind()
            && left_behind.replace(names.clone()).is_empty()
        {
            let line = format!(
                "weir: the command has ended, but the lock is held until these processes end: {names}. With --close \
                 they would go on without the lock\n"
            );
            // A full pipe must not keep this process from stopping them in time.
            let _ = thread::Builder::new().spawn(move || io::stderr().write_all(line.as_bytes()));
        }
    }
}

/// Asks the daemon again and again, until the command has to get SIGTERM.
async fn until_endangered(
    session: &mut Session<'_>,
    kill_after: Duration,
    left_behind: &RefCell<String>,
) {
    let room = |session: &Session<'_>| {
        session
            .held_until
            .saturating_sub(now() + MARGIN + kill_after)
    };
    // The first question comes at once: the daemon needs the process group in case this process is killed.
    while !session.reply.is_revoked && !room(session).is_zero() {
        let request = HoldRequest {
            left_behind: left_behind.borrow().clone(),
            ..HoldRequest::default()
        };
        // Without an answer the lock remains held until the time is over.
        let _ = within(room(session), session.ask(request)).await;
        if !session.reply.is_revoked {
            sleep(room(session).min(BEAT)).await;
        }
    }
}

fn why_endangered(session: &Session<'_>) -> &'static str {
    if session.reply.is_revoked {
        "somebody asked to let go of the lock"
    } else if session.reply.is_kept && session.held_until > now() {
        "the time of --at-most is over"
    } else {
        "the lock may be lost: it was taken away, or ZooKeeper or the daemon does not answer"
    }
}

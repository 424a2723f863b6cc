//! The limits file of `weir-node run`, which is followed from version 2 on.
//!
//! The file may be readable only by root. So the parent process reads it, and passes each new text to the daemon,
//! which checks and applies it. The daemon tries a refused text again when one of its lists changes.

use std::{
    fs,
    io::{self, BufReader, IsTerminal as _, Write as _},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

use anyhow::{anyhow, bail, ensure};
use tokio::sync::oneshot;
use tracing::{error, info};
use weir_language::{Draft, FileKind, Problem, Scope, Severity};
use weir_proto::admin::v1;
use weir_system::{
    bounded,
    follow::{FileFollower, Stamp, Wait},
    rejections::FileState,
};

use super::signals::Hangup;
use crate::{
    daemon::read_list,
    logs,
    rpc::{DaemonRequest, Reply, RequestSender},
};

/// The first version of the limits file with which the command follows its file.
const FOLLOWED_VERSION: u64 = 2;
/// Time between two looks at the file.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A message from the parent: the text of the file, or the reason why it cannot be read.
type Change = Result<String, String>;

/// A limits file without errors.
#[derive(Clone, Debug)]
pub struct LimitsFile {
    path: PathBuf,
    text: String,
    version: u64,
    /// The document to enforce.
    pub(super) document: String,
}

impl LimitsFile {
    /// Checks the text of a file and its lists, and prints every problem.
    ///
    /// # Errors
    ///
    /// The problems that are errors; at least one.
    pub fn check(path: &Path, text: String) -> Result<Self, Vec<Problem>> {
        let Draft {
            outcome,
            document,
            version,
            ..
        } = Scope::OneHost.draft(&text);
        let outcome = outcome
            .with_lists(Severity::Error, read_list)
            .expecting(FileKind::Packets, &text);
        for problem in &outcome.problems {
            logs::print_problem(path, problem);
        }
        outcome.into_result().map(|_| Self {
            path: path.to_owned(),
            text,
            version,
            document,
        })
    }

    /// Returns the meaning of SIGHUP. In a terminal it says that the terminal has closed, and limits must not stay
    /// behind unseen.
    pub(super) fn hangup(&self) -> Hangup {
        let has_terminal = io::stdin().is_terminal() || io::stderr().is_terminal();
        if self.version >= FOLLOWED_VERSION && !has_terminal {
            Hangup::Reloads
        } else {
            Hangup::Stops
        }
    }

    /// Runs `wait` in the parent, while a thread sends the text whenever it has changed. `wait` gets the meaning of
    /// SIGHUP, and a function that makes the thread send the text in any case. The thread has ended when this returns.
    pub(super) fn send_changes_during<T>(
        &mut self,
        daemon: UnixStream,
        wait: impl FnOnce(Hangup, &dyn Fn()) -> T,
    ) -> T {
        let (reload, reloads) = mpsc::sync_channel(1);
        let hangup = self.hangup();
        thread::scope(move |scope| {
            // A pipe, such as standard input, cannot be read again.
            if self.version >= FOLLOWED_VERSION && self.path.is_file() {
                scope.spawn(move || self.follow(&daemon, &reloads));
            }
            // If a reload waits already, it will read the same file.
            wait(hangup, &move || reload.try_send(()).unwrap_or(()))
        })
    }

    fn follow(&mut self, mut daemon: &UnixStream, reloads: &mpsc::Receiver<()>) {
        let mut follower = FileFollower::default();
        let mut was_unreadable = false;
        loop {
            let is_forced = match reloads.recv_timeout(POLL_INTERVAL) {
                Ok(()) => true,
                Err(RecvTimeoutError::Timeout) => false,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            let wait = if is_forced {
                Wait::Never
            } else {
                Wait::UntilSettled
            };
            let has_changed = follower.take_change(Stamp::of(&self.path), wait);
            if !has_changed && !is_forced {
                continue;
            }
            let change: Change = self.read().map_err(|error| error.to_string());
            match &change {
                Ok(text) if *text == self.text && !is_forced && !was_unreadable => continue,
                Ok(text) => self.text.clone_from(text),
                Err(_) => {}
            }
            was_unreadable = change.is_err();
            if let Err(error) = daemon.write_all(serde_json::json!(change).to_string().as_bytes()) {
                report_failure(&self.path, &error.into());
            }
        }
    }

    fn read(&self) -> anyhow::Result<String> {
        // Reading from a pipe would block.
        ensure!(
            fs::metadata(&self.path)?.is_file(),
            "it is not a regular file"
        );
        let bytes = bounded::read(&self.path, FileKind::Packets.max_bytes())?;
        weir_language::decoded(bytes).map_err(|error| anyhow!("line {}: {error}", error.line()))
    }

    /// Starts the daemon's threads, which receive and apply each text from the parent.
    pub(super) fn apply_changes(&self, parent: UnixStream, request_sender: RequestSender) {
        let path = self.path.clone();
        let (sender, texts) = mpsc::sync_channel(0);
        thread::spawn(move || {
            let stream = serde_json::Deserializer::from_reader(BufReader::new(parent));
            let mut received = stream.into_iter().map_while(Result::ok);
            received.try_for_each(|text| sender.send(text))
        });
        thread::spawn(move || apply_each(&path, &texts, &request_sender));
    }
}

/// Applies each text until the parent has ended. A refused one is tried again whenever one of its lists changes.
fn apply_each(
    path: &Path,
    texts: &mpsc::Receiver<Change>,
    request_sender: &RequestSender,
) -> Option<()> {
    let state = FileState::new(path);
    let mut text = texts.recv().ok()?;
    loop {
        let lists = text
            .as_ref()
            .map(|text| Scope::OneHost.draft(text).outcome.lists)
            .unwrap_or_default();
        let stamps = || Vec::from_iter(lists.iter().map(|list| Stamp::of(&list.path)));
        let mut follower = FileFollower::new(stamps());
        let applied = apply(path, text.clone(), request_sender);
        state.record(&applied.as_ref().map_err(anyhow::Error::root_cause));
        match applied {
            Ok(version) => {
                info!(
                    "read {} again; revision {version} is in force",
                    path.display()
                );
                text = texts.recv().ok()?;
                continue;
            }
            Err(error) => report_failure(path, &error),
        }
        text = loop {
            match texts.recv_timeout(POLL_INTERVAL) {
                Ok(next) => break next,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return None,
            }
            if follower.take_change(stamps(), Wait::UntilSettled) {
                break text;
            }
        };
    }
}

/// Applies a text as `weir apply` does, and returns the new version.
fn apply(path: &Path, change: Change, request_sender: &RequestSender) -> anyhow::Result<u64> {
    let file = LimitsFile::check(path, change.map_err(anyhow::Error::msg)?).map_err(|errors| {
        anyhow!("{}:{}", path.display(), Problem::summary(&errors)).context("it has errors")
    })?;
    let request = v1::ApplyRequest {
        document: file.text,
        ..v1::ApplyRequest::default()
    };
    let (reply_to, reply) = oneshot::channel();
    // If the daemon has ended, there is no reply either.
    let _ = request_sender.blocking_send(DaemonRequest::Apply(request, reply_to));
    match reply.blocking_recv() {
        Ok(Reply::Complete(reply)) => Ok(reply.version),
        Ok(Reply::Refused(status)) => bail!("{}", status.message()),
        _ => bail!("the daemon is stopping"),
    }
}

fn report_failure(path: &Path, error: &anyhow::Error) {
    error!(
        "{} cannot be used: {error}; the previous limits stay in force",
        path.display()
    );
}

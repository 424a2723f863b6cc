//! A lock that the daemon holds for this process. After a restart the next daemon takes it over.

use std::{error::Error as _, iter::successors, time::Duration};

use nix::time::{ClockId, clock_gettime};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming, TimeoutExpired};
use weir_model::time::millis;
use weir_proto::locks::v1::{HoldReply, HoldRequest, Take};

use crate::{
    cli::{Cli, LockArguments},
    client::{ClientError, connect_to_locks},
};

/// The pause between two attempts to reach a daemon that restarts.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// The shortest time for an answer of ZooKeeper, however short `--wait` is.
const MIN_ANSWER_TIME: Duration = Duration::from_secs(1);
/// Time limit for the release. Without it the lock ends with the daemon's session.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the time since the boot, which also counts while the host sleeps.
pub(super) fn now() -> Duration {
    // The call fails only for unknown clocks.
    clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(Duration::ZERO, Duration::from)
}

/// The reason why the daemon did not perform a request.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    NoDaemon(#[from] ClientError),
    #[error("the daemon has closed the connection")]
    Closed,
    #[error("the daemon does not answer")]
    Silent,
    #[error("{}", .0.message())]
    Refused(Status),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        let mut causes = successors(status.source(), |&cause| cause.source());
        if causes.any(|cause| cause.is::<TimeoutExpired>()) {
            Self::Silent
        } else if status.source().is_some() {
            Self::Closed
        } else {
            // Only a status that the daemon has sent has no source.
            Self::Refused(status)
        }
    }
}

/// Limits the time for an answer of the daemon, which may hang.
pub(super) async fn within<T>(
    time: Duration,
    answer: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    timeout(time, answer).await.unwrap_or(Err(Failure::Silent))
}

/// The stream to one daemon.
struct Stream {
    requests: mpsc::Sender<HoldRequest>,
    replies: Streaming<HoldReply>,
}

pub(super) struct Session<'c> {
    cli: &'c Cli,
    /// The first request of a stream.
    take: Take,
    stream: Option<Stream>,
    /// The process group of the command, once it runs.
    pub(super) process_group: Option<i32>,
    /// The latest reply.
    pub(super) reply: HoldReply,
    /// The time until which nobody else can hold the lock, by [`now`].
    pub(super) held_until: Duration,
}

impl<'c> Session<'c> {
    /// Waits for the lock. If the daemon restarts meanwhile, this joins the queue again.
    pub(super) async fn take(cli: &'c Cli, arguments: &LockArguments) -> Result<Self, Failure> {
        let wait = arguments.wait.filter(|wait| !wait.is_zero());
        let answer_within = wait.map_or(cli.timeout, |wait| {
            wait.max(MIN_ANSWER_TIME).min(cli.timeout)
        });
        let mut session = Self {
            cli,
            take: Take {
                name: arguments.name.clone(),
                answer_within_ms: millis(answer_within),
                once: arguments.once.clone(),
                slots: arguments.slots,
                will_keep: arguments.keep,
                ..Take::default()
            },
            stream: None,
            process_group: None,
            reply: HoldReply::default(),
            held_until: Duration::ZERO,
        };
        let deadline = arguments.patience().map(|patience| now() + patience);
        let mut reconnect_by = Duration::ZERO;
        loop {
            let wait = deadline.map(|deadline| deadline.saturating_sub(now()));
            session.take.wait_ms = wait.map(millis);
            // The daemon reports a silent ZooKeeper first.
            let limit = wait.map_or(Duration::MAX, |wait| wait + cli.timeout + RELEASE_TIMEOUT);
            match within(limit, session.exchange(HoldRequest::default())).await {
                Ok(()) => break,
                Err(Failure::Closed) => reconnect_by = now() + answer_within,
                Err(Failure::NoDaemon(_)) if now() < reconnect_by => {}
                Err(failure) => return Err(failure),
            }
            sleep(RECONNECT_PAUSE).await;
        }
        session.take.wait_ms = Some(0);
        Ok(session)
    }

    /// Sends a request, and learns how long the lock is held. Retries until a daemon answers.
    pub(super) async fn ask(&mut self, request: HoldRequest) -> Result<(), Failure> {
        loop {
            let failure = match self.exchange(request.clone()).await {
                Ok(()) => return Ok(()),
                Err(failure) => failure,
            };
            // Only a holder has a place.
            let can_resume = !self.reply.place.is_empty();
            match failure {
                Failure::Closed | Failure::NoDaemon(_) if can_resume => {
                    sleep(RECONNECT_PAUSE).await
                }
                Failure::Refused(status) if status.code() == Code::NotFound && can_resume => {
                    self.held_until = Duration::ZERO;
                    return Err(Failure::Refused(status));
                }
                failure => return Err(failure),
            }
        }
    }

    /// Tells the daemon that no process of the command is left, and waits for the release. The command's
    /// process group may have other processes.
    pub(super) async fn release(mut self, gives_back: bool) {
        self.process_group = Some(0);
        let released = async {
            let last = HoldRequest {
                gives_back,
                ..HoldRequest::default()
            };
            self.ask(last).await?;
            if let Some(Stream {
                requests,
                mut replies,
            }) = self.stream.take()
            {
                drop(requests);
                while replies.message().await?.is_some() {}
            }
            Ok(())
        };
        // The command's result matters more, and the lock ends by itself.
        let _ = within(RELEASE_TIMEOUT, released).await;
    }

    /// Sends one request and stores its reply. The time counts from before the question.
    async fn exchange(&mut self, mut request: HoldRequest) -> Result<(), Failure> {
        let sent_at = now();
        request.sent_at_ns = u64::try_from(sent_at.as_nanos()).unwrap_or(u64::MAX);
        request.process_group = self.process_group;
        // Only the daemon that has stored `--at-most` counts it.
        let has_fixed_end = self.reply.is_kept && request.keep.is_none();
        let reply = self.reply_to(request).await;
        self.reply = reply.inspect_err(|_| self.stream = None)?;
        let until = sent_at + Duration::from_millis(self.reply.left_ms);
        self.held_until = if has_fixed_end && self.reply.left_ms > 0 {
            self.held_until
        } else {
            until
        };
        Ok(())
    }

    async fn reply_to(&mut self, mut request: HoldRequest) -> Result<HoldReply, Failure> {
        let sent_at_ns = request.sent_at_ns;
        let stream = match &mut self.stream {
            Some(stream) => {
                stream
                    .requests
                    .send(request)
                    .await
                    .map_err(|_| Failure::Closed)?;
                stream
            }
            None if self.held_until > Duration::ZERO && self.reply.place.is_empty() => {
                return Err(Failure::Closed);
            }
            None => {
                request.take = Some(Take {
                    resume: Some(self.reply.place.clone()).filter(|place| !place.is_empty()),
                    ..self.take.clone()
                });
                let mut client = connect_to_locks(&self.cli.address, self.cli.timeout).await?;
                let (requests, sent) = mpsc::channel(1);
                requests.send(request).await.map_err(|_| Failure::Closed)?;
                let replies = client.hold(ReceiverStream::new(sent)).await?;
                self.stream.insert(Stream {
                    requests,
                    replies: replies.into_inner(),
                })
            }
        };
        // Replies to questions that were given up come first.
        loop {
            let reply = stream.replies.message().await?.ok_or(Failure::Closed)?;
            if reply.sent_at_ns == sent_at_ns {
                return Ok(reply);
            }
        }
    }
}

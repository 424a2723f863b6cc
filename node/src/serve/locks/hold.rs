//! The conversation with one `weir lock`: takes the lock, answers while the command runs, and releases it.

use std::time::Duration;

use nix::{errno::Errno, sys::signal::kill, unistd::Pid};
use tokio::{sync::mpsc, time::sleep};
use tonic::{Status, Streaming};
use weir_coord::locks::{Held, Keep, LockFailure};
use weir_model::time::millis;
use weir_proto::locks::v1::{HoldReply, HoldRequest, Take};

use super::host::{LocksService, status};

/// Pause between two checks whether the processes of a command are gone.
const PROCESS_POLL: Duration = Duration::from_millis(100);

/// One stream of requests. The client sees the end of `replies` after the release.
pub(super) struct Hold {
    pub(super) service: LocksService,
    pub(super) take: Take,
    pub(super) requests: Streaming<HoldRequest>,
    pub(super) replies: mpsc::Sender<Result<HoldReply, Status>>,
}

impl Hold {
    /// Serves the stream, whose first request has arrived.
    pub(super) async fn run(mut self, first: HoldRequest) {
        let mut held = match self.take_lock().await {
            Some(Ok(held)) => held,
            Some(Err(failure)) => return self.refuse(failure, &first).await,
            None => return,
        };
        let mut process_group = None;
        let mut asks_for_job = self.take.resume.is_none();
        let mut next = Some(first);
        while let Some(request) = next {
            process_group = request.process_group.or(process_group);
            let reply = self.answer(&mut held, &request, asks_for_job).await;
            asks_for_job = false;
            let is_answered = reply.is_ok();
            if self.replies.send(reply.map_err(status)).await.is_err() || !is_answered {
                break;
            }
            next = self.requests.message().await.unwrap_or_default();
        }
        // If `weir` was killed, its command may still run.
        while process_group.is_some_and(is_running) {
            sleep(PROCESS_POLL).await;
        }
        held.release().await;
    }

    /// Returns `None` if the client has stopped waiting.
    async fn take_lock(&mut self) -> Option<Result<Held, LockFailure>> {
        let (locks, take) = (self.service.locks(), &self.take);
        if let Some(place) = &take.resume {
            return Some(locks.resume(&take.name, place).await);
        }
        let wanted = locks
            .lock(&take.name)
            .wait(take.wait_ms.map(Duration::from_millis))
            .answer_within(Duration::from_millis(take.answer_within_ms))
            .slots(take.slots)
            .for_keeper(take.will_keep.then_some(self.service.host.node));
        tokio::select! {
            taken = wanted => Some(taken),
            () = self.replies.closed() => None,
        }
    }

    /// Says why the lock was not taken. A busy lock does not matter to a job that is done.
    async fn refuse(self, failure: LockFailure, first: &HoldRequest) {
        let Take { name, once, .. } = &self.take;
        let reply = match once.as_ref().filter(|_| failure == LockFailure::Busy) {
            Some(key) if self.service.locks().is_done(name, key).await == Ok(true) => {
                Ok(HoldReply {
                    sent_at_ns: first.sent_at_ns,
                    is_done: true,
                    ..HoldReply::default()
                })
            }
            _ => Err(status(failure)),
        };
        // The client may have gone.
        let _ = self.replies.send(reply).await;
    }

    /// Performs a request. With `asks_for_job` the reply says whether another run has done the job.
    async fn answer(
        &mut self,
        held: &mut Held,
        request: &HoldRequest,
        asks_for_job: bool,
    ) -> Result<HoldReply, LockFailure> {
        let host = &self.service.host;
        let is_done = match &self.take.once {
            Some(key) if request.is_done => held.record_done(key).await.map(|()| true)?,
            Some(key) if asks_for_job => held.is_done(key).await?,
            _ => false,
        };
        if let Some(keep) = &request.keep {
            let terms = Keep {
                keeper: host.node,
                holder: host.name.clone(),
                at_most: keep.at_most_ms.map(Duration::from_millis),
                has_drained: keep.has_drained,
            };
            held.keep(&terms).await?;
        }
        if !request.left_behind.is_empty() {
            held.note_left_behind(&request.left_behind);
        }
        if request.gives_back {
            self.service
                .locks()
                .give_back(&self.take.name, host.node)
                .await?;
        }
        Ok(HoldReply {
            sent_at_ns: request.sent_at_ns,
            left_ms: millis(held.left()),
            fence: held.fence(),
            is_revoked: held.is_revoked(),
            is_done,
            slots: held.slots(),
            place: held.place().to_owned(),
            is_kept: held.is_kept(),
            term_ms: millis(held.term()),
        })
    }
}

/// Returns true if the process group has processes. Those of other users count too.
fn is_running(process_group: i32) -> bool {
    process_group > 1 && kill(Pid::from_raw(-process_group), None) != Err(Errno::ESRCH)
}

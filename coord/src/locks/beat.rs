//! The beat of a lock: every second it proves that the holder's znode exists.
//!
//! The question is a transaction, which needs a majority of the servers. A follower that is cut off still
//! answers reads, and a leader without a majority still answers `sync`.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{task::JoinHandle, time::sleep};
use weir_model::Nanos;
use zookeeper_client::{Client, Error};

use super::lock::{Lock, REVOKED, commit};
use crate::{broken, zookeeper::leader_term::ANY_VERSION};

/// The pause between two questions.
const PERIOD: Duration = Duration::from_secs(1);

/// The answered questions of a session, and the time for which they prove that it lasts.
///
/// ZooKeeper's leader ends a session one timeout after the last request that was *reported* to it. Followers
/// report every half tick, and a timeout has at least two ticks. So an answer proves that all requests were
/// reported that are a quarter of the timeout older than its question.
#[derive(Debug)]
struct Anchors {
    timeout: Duration,
    /// Times before the questions, oldest first. Only the first may be known to be reported.
    asked: VecDeque<Nanos>,
}

impl Anchors {
    /// Returns the time for which an answer holds the lock while questions follow each other without a gap.
    fn term(&self) -> Duration {
        (self.timeout / 4 * 3).saturating_sub(PERIOD)
    }

    /// Records an answer. Returns the time until which nobody else can hold the lock.
    fn record(&mut self, asked: Nanos) -> Nanos {
        let is_reported = |earlier: &Nanos| *earlier + self.timeout / 4 <= asked;
        self.asked.push_back(asked);
        while self.asked.get(1).is_some_and(is_reported) {
            self.asked.pop_front();
        }
        // After a gap, such as a pause of this process, the last reported request is older than usual.
        let oldest = self.asked.front().copied().unwrap_or(asked);
        (asked + self.term()).min(oldest + self.timeout)
    }
}

/// The lifetime of a place.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lifetime {
    /// It ends with the session. A transaction that was sent after `proved_at` has found it.
    Session {
        /// The time before that transaction.
        proved_at: Nanos,
    },
    /// It is persistent, and no node deletes it before this time.
    Until(Nanos),
}

/// The results of the questions.
#[derive(Debug, Default)]
struct Results {
    /// The time until which nobody else can hold the lock; 0 once the znode is gone.
    held_until: AtomicU64,
    is_revoked: AtomicBool,
}

/// The questions about one znode. They end when this is dropped.
#[derive(Debug)]
pub(super) struct Beat {
    clock: fn() -> Nanos,
    term: Duration,
    results: Arc<Results>,
    task: JoinHandle<()>,
}

impl Drop for Beat {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Beat {
    pub(super) fn start(lock: &Lock, place: &str, lifetime: Lifetime, is_revoked: bool) -> Self {
        let mut anchors = Anchors {
            timeout: lock.client.session_timeout(),
            asked: VecDeque::new(),
        };
        let term = anchors.term();
        let (held_until, anchors) = match lifetime {
            Lifetime::Session { proved_at } => (anchors.record(proved_at), Some(anchors)),
            Lifetime::Until(end) => (end, None),
        };
        let results = Arc::new(Results {
            held_until: AtomicU64::new(held_until.0),
            is_revoked: AtomicBool::new(is_revoked),
        });
        let questions = ask(lock.clone(), place.to_owned(), anchors, results.clone());
        Self {
            clock: lock.clock,
            term,
            results,
            task: tokio::spawn(questions),
        }
    }

    pub(super) const fn term(&self) -> Duration {
        self.term
    }

    pub(super) fn is_revoked(&self) -> bool {
        self.results.is_revoked.load(Ordering::Relaxed)
    }

    pub(super) fn left(&self) -> Duration {
        Nanos(self.results.held_until.load(Ordering::Relaxed)) - (self.clock)()
    }

    /// Waits until the lock may be lost.
    pub(super) async fn lost(&self) {
        while let left = self.left()
            && !left.is_zero()
        {
            sleep(left.min(PERIOD / 4)).await;
        }
    }
}

/// Asks until the znode or the session is gone. A persistent znode has no anchors.
async fn ask(lock: Lock, place: String, mut anchors: Option<Anchors>, results: Arc<Results>) {
    loop {
        sleep(PERIOD).await;
        // The time counts from before the question.
        let asked = (lock.clock)();
        match prove(&lock.client, &place).await {
            Ok(()) => {
                if let Some(anchors) = &mut anchors {
                    let until = anchors.record(asked);
                    results.held_until.store(until.0, Ordering::Relaxed);
                }
                let data = lock.client.get_data(&place).await;
                if data.is_ok_and(|(data, _)| data == REVOKED) {
                    results.is_revoked.store(true, Ordering::Relaxed);
                }
            }
            Err(Error::SessionExpired) if anchors.is_none() => return,
            Err(Error::NoNode | Error::SessionExpired) => {
                return results.held_until.store(0, Ordering::Relaxed);
            }
            // The lock remains held until the time is over.
            Err(error) => tracing::debug!(%error, place, "no answer about a lock"),
        }
    }
}

/// Proves that a znode exists.
pub(super) async fn prove(client: &Client, place: &str) -> Result<(), Error> {
    if broken::locks_beat_by_reads() {
        return client.get_data(place).await.map(drop);
    }
    let mut writer = client.new_multi_writer();
    writer.add_check_version(place, ANY_VERSION)?;
    commit(writer).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the end of the lock after each answer, for questions at these times; all in milliseconds.
    fn ends(asked: &[u64]) -> Vec<u64> {
        let mut anchors = Anchors {
            timeout: Duration::from_secs(15),
            asked: VecDeque::new(),
        };
        let end = |asked: &u64| anchors.record(Nanos(asked * 1_000_000)).0 / 1_000_000;
        asked.iter().map(end).collect()
    }

    #[test]
    fn regular_answers_hold_for_three_quarters_of_the_timeout_less_a_period() {
        let asked: Vec<u64> = (0..20).map(|second| second * 1_000).collect();
        let expected: Vec<u64> = asked.iter().map(|asked| asked + 10_250).collect();
        assert_eq!(ends(&asked), expected);
    }

    #[test]
    fn answers_after_a_gap_count_once_their_questions_are_reported() {
        assert_eq!(
            ends(&[0, 9_000, 10_000, 12_000, 13_000]),
            [10_250, 15_000, 15_000, 15_000, 23_250]
        );
    }
}

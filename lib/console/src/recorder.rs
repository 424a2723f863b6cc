//! The history of a host, with the wall clock that drives it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use tokio::time::sleep;
use weir_proto::gate::v1::FiguresQuestion;
use weir_system::{in_background, unix_time};
use weir_traffic::history::{
    Excerpt, History, RECORDING_DELAY, STEP, Tally, shown_from, until_next,
};

/// A handle to the history. Clones share it. Only background threads take its lock.
#[derive(Clone, Debug, Default)]
pub struct Recorder(Arc<Mutex<History>>);

impl Recorder {
    /// Returns the question for a gate's traffic during the last step.
    #[must_use]
    pub fn question() -> FiguresQuestion {
        FiguresQuestion {
            with_routes: true,
            of_last_step: true,
            ..FiguresQuestion::default()
        }
    }

    /// Waits until the next step can be recorded.
    pub async fn next_step() {
        sleep(until_next(STEP, unix_time()) + RECORDING_DELAY).await;
    }

    /// Records the last step.
    pub async fn record(&self, tallies: impl FnOnce() -> BTreeMap<String, Tally> + Send + 'static) {
        self.with(|history, now| history.record(now, tallies()))
            .await;
    }

    /// Notes the present value of something, as [`History::note`] does.
    pub async fn note(&self, what: &'static str, value: String) {
        self.with(move |history, now| history.note(now, what, value))
            .await;
    }

    /// Returns the past traffic of a subject on this host.
    pub async fn excerpt(&self, subject: String) -> Excerpt {
        self.with(move |history, now| history.excerpt(&subject, shown_from(&subject, now)))
            .await
    }

    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut History, u64) -> T + Send + 'static,
    ) -> T {
        let history = self.0.clone();
        let now = unix_time().as_secs();
        in_background(move || {
            work(
                &mut history.lock().unwrap_or_else(PoisonError::into_inner),
                now,
            )
        })
        .await
    }
}

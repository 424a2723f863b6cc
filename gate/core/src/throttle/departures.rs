//! The meaning of clients that leave before their response.
//!
//! If all clients leave early, an overloaded service yields no latencies, and departures are the only
//! sign. But a client can leave whenever it likes. A series of departures of one customer therefore
//! counts only once, as long as prompt responses show that the service has room.

use core::time::Duration;

use super::request::Ended;

/// A prompt response to another customer excuses departures for this time.
const LONG_EXCUSE: Duration = Duration::from_secs(10);
/// A prompt response to the same customer does so for this time, if it overtook an abandoned request.
const SHORT_EXCUSE: Duration = Duration::from_secs(1);
/// The patience is a moving average of about this number of departures.
const PATIENCE_SAMPLES: u32 = 4;
/// The patience is forgotten after this time in which few clients have left.
const PATIENCE_MEMORY: Duration = Duration::from_secs(30);

/// The last prompt response.
#[derive(Clone, Copy, Debug)]
struct Prompt {
    customer: u64,
    begun: Duration,
    ended: Duration,
    /// The customer of the last slow response since then, which may be the start of an overload.
    delayed: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Departures {
    /// The customer that left last, and the time of that.
    last: Option<(u64, Duration)>,
    prompt: Option<Prompt>,
    /// The end of the [`SHORT_EXCUSE`].
    overtaken_until: Duration,
    /// The departures that count in the present window.
    count: u32,
    mean_wait: Option<Duration>,
    /// The mean wait at the end of the last window with many departures, and the time of that.
    patience: Option<(Duration, Duration)>,
}

impl Departures {
    /// Returns the time after which clients leave, if many have done so recently.
    pub(super) fn patience(&self) -> Option<Duration> {
        Some(self.patience?.0)
    }

    pub(super) fn note_prompt_answer(&mut self, ended: &Ended, now: Duration) {
        self.prompt = Some(Prompt {
            customer: ended.customer,
            begun: now.saturating_sub(ended.latency),
            ended: now,
            delayed: None,
        });
    }

    pub(super) fn note_slow_answer(&mut self, ended: &Ended) {
        if let Some(prompt) = &mut self.prompt {
            prompt.delayed = Some(ended.customer);
        }
    }

    /// Records a departure after more than the usual latency. Returns true if it is a sign of overload.
    pub(super) fn note_departure(&mut self, ended: &Ended, now: Duration) -> bool {
        if self.is_excused(ended, now) {
            return false;
        }
        let former = self.mean_wait.unwrap_or(ended.total());
        self.mean_wait = Some((former * (PATIENCE_SAMPLES - 1) + ended.total()) / PATIENCE_SAMPLES);
        self.count = self.count.saturating_add(1);
        true
    }

    /// Ends a window, in which many or few requests have failed.
    pub(super) fn close_window(&mut self, has_many_failures: bool, now: Duration) {
        if has_many_failures && self.count > 1 {
            self.patience = self.mean_wait.map(|wait| (wait, now));
        }
        self.patience
            .take_if(|(_, measured)| now > *measured + PATIENCE_MEMORY);
        self.count = 0;
    }

    fn is_excused(&mut self, ended: &Ended, now: Duration) -> bool {
        let last = self.last.replace((ended.customer, now));
        let Some(((customer, left), prompt)) = last.zip(self.prompt) else {
            return false;
        };
        if customer != ended.customer {
            // A response proves nothing once two customers have left after it.
            self.prompt.take_if(|prompt| prompt.ended < left);
            return false;
        }
        if prompt.customer != customer {
            return prompt.delayed != Some(customer) && now < prompt.ended + LONG_EXCUSE;
        }
        // While clients leave from an overload, requests of similar length overtake each other by chance.
        let is_clear = self.patience.is_none() || 3 * (prompt.ended - prompt.begun) < ended.latency;
        if is_clear && prompt.begun + ended.latency > now {
            self.overtaken_until = now + SHORT_EXCUSE;
        }
        now < self.overtaken_until
    }
}

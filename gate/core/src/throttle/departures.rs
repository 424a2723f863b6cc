//! The meaning of clients that leave before their response.
//!
//! If all clients leave early, an overloaded service yields no latencies, and departures are the only
//! sign. But a client can leave whenever it likes. A series of departures of one customer therefore
//! counts only once, as long as prompt responses show that the service has room.

use core::time::Duration;

use super::request::Ended;

/// A prompt response to another customer excuses departures for this time.
const LONG_EXCUSE: Duration = Duration::from_secs(10);
/// Any prompt response does so for this time, if it overtook an abandoned request.
const SHORT_EXCUSE: Duration = Duration::from_secs(1);
/// The patience is a moving average of about this number of departures.
const PATIENCE_SAMPLES: u32 = 4;
/// The patience is forgotten after this time in which few clients have left.
const PATIENCE_MEMORY: Duration = Duration::from_secs(30);
/// A service has no queue while its recent latency is below this multiple of the usual one.
const UNLOADED: f32 = 1.05;
/// Without a queue, a request is slow by its nature if it takes this multiple of the usual latency.
const SLOWER: f32 = 1.3;
/// With a queue, it must take this multiple of the request that overtook it.
const FAR_SLOWER: u32 = 3;

/// Mean latencies of the service. They are zero until it has responded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Latencies {
    pub(super) usual: Duration,
    pub(super) recent: Duration,
}

/// The last prompt response.
#[derive(Clone, Copy, Debug)]
struct Prompt {
    customer: u64,
    begun: Duration,
    ended: Duration,
    /// The customer of the last slow response since then, which may be the start of an overload.
    delayed: Option<u64>,
    /// True once two customers have left after it.
    is_refuted: bool,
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
            is_refuted: false,
        });
    }

    pub(super) fn note_slow_answer(&mut self, ended: &Ended) {
        if let Some(prompt) = &mut self.prompt {
            prompt.delayed = Some(ended.customer);
        }
    }

    /// Records a departure after more than the usual latency. Returns true if it is a sign of overload.
    pub(super) fn note_departure(
        &mut self,
        ended: &Ended,
        latencies: Latencies,
        now: Duration,
    ) -> bool {
        if self.is_excused(ended, latencies, now) {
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

    fn is_excused(&mut self, ended: &Ended, latencies: Latencies, now: Duration) -> bool {
        if self
            .prompt
            .is_some_and(|prompt| prompt.has_overtaken(ended, latencies, now))
        {
            self.overtaken_until = now + SHORT_EXCUSE;
        }
        let is_overtaken = now < self.overtaken_until;
        let Some((customer, left)) = self.last.replace((ended.customer, now)) else {
            return false;
        };
        if customer == ended.customer {
            return is_overtaken
                || self
                    .prompt
                    .is_some_and(|prompt| prompt.excuses(customer, now));
        }
        if let Some(prompt) = &mut self.prompt {
            prompt.is_refuted |= prompt.ended < left;
        }
        // Responses from a cache overtake a queue too, so they do not excuse the long waits of many.
        is_overtaken && ended.total() < 2 * latencies.usual
    }
}

impl Prompt {
    /// Returns true if it shows that only this customer gets no responses.
    fn excuses(&self, customer: u64, now: Duration) -> bool {
        let is_other = self.customer != customer && self.delayed != Some(customer);
        is_other && !self.is_refuted && now < self.ended + LONG_EXCUSE
    }

    /// Returns true if it has overtaken an abandoned request, by more than chance does in a short queue.
    fn has_overtaken(&self, ended: &Ended, latencies: Latencies, now: Duration) -> bool {
        let has_no_queue = latencies.recent < latencies.usual.mul_f32(UNLOADED);
        let is_clear = ended.latency > FAR_SLOWER * (self.ended - self.begun)
            || (has_no_queue && ended.latency > latencies.usual.mul_f32(SLOWER));
        is_clear && self.begun + ended.latency > now
    }
}

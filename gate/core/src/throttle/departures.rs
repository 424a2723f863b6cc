//! The meaning of clients that leave before their response.
//!
//! If all clients leave early, an overloaded service yields no latencies, and departures are the only
//! sign. But a client can leave whenever it likes. A series of departures of one customer therefore
//! counts only once, unless the responses to it or the departures of others show an overload.
//!
//! Such a customer may still have overloaded the service. If no prompt response shows that the
//! service has room, the customer is held back: it gets one request at a time, and the limit stays
//! as it is for the others.

use core::time::Duration;

use super::request::Ended;

/// A prompt response excuses departures for this time, if it overtook an abandoned request.
const EXCUSE: Duration = Duration::from_secs(1);
/// A customer is held back after this number of suspicious departures in a row.
const HOLD_DEPARTURES: u32 = 4;
/// A customer is no longer held back if it leaves its turn unused for this time.
const HOLD_MEMORY: Duration = Duration::from_secs(1);
/// This number of departures without a response between them shows that the service has collapsed.
const COLLAPSE_DEPARTURES: u32 = 3;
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

/// The latest departures of one customer, with none of another customer between them.
#[derive(Clone, Copy, Debug)]
struct Series {
    customer: u64,
    /// The time of the last departure.
    left: Duration,
    /// The departures in a row that were excused without proof that the service has room.
    suspicious: u32,
    /// The time from the arrival of the last abandoned request until its slot is free.
    slot_time: Duration,
    /// The time from which the next request may pass, if the customer is held back.
    turn: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Departures {
    series: Option<Series>,
    prompt: Option<Prompt>,
    /// The end of the [`EXCUSE`].
    overtaken_until: Duration,
    /// The departures that count in the present window.
    count: u32,
    /// The departures since the last response that count, and that a queue may have caused.
    unanswered: u32,
    mean_wait: Option<Duration>,
    /// The mean wait at the end of the last window with many departures, and the time of that.
    patience: Option<(Duration, Duration)>,
}

impl Departures {
    /// Returns the time after which clients leave, if many have done so recently.
    pub(super) fn patience(&self) -> Option<Duration> {
        Some(self.patience?.0)
    }

    /// Returns true if a customer is held back, and its turn has not come.
    pub(super) fn holds_back(&self, customer: u64, now: Duration) -> bool {
        self.series.is_some_and(|series| {
            series.customer == customer && series.is_held_back() && now < series.turn
        })
    }

    /// Records a request that was not refused on arrival.
    pub(super) fn note_request(&mut self, customer: u64, now: Duration) {
        if let Some(series) = self.series_of(customer) {
            if now > series.turn + HOLD_MEMORY {
                series.suspicious = 0;
            }
            series.turn = now + series.slot_time;
        }
    }

    /// Records a request whose client has waited until its end.
    pub(super) fn note_completion(&mut self, customer: u64) {
        self.unanswered = 0;
        if let Some(series) = self.series_of(customer) {
            series.suspicious = 0;
        }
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
        if self.may_be_queued(ended, now) {
            self.unanswered = self.unanswered.saturating_add(1);
        }
        true
    }

    /// Returns true, and sets the patience, if the service has just stopped responding to clients that
    /// leave before twice the `usual` latency, and such clients were unknown. Call it once a tick.
    pub(super) fn detect_first_collapse(&mut self, usual: Duration, now: Duration) -> bool {
        if self.unanswered < COLLAPSE_DEPARTURES {
            return false;
        }
        self.unanswered = 0;
        let is_short = |wait: Duration| wait < 2 * usual;
        let is_first =
            self.mean_wait.is_some_and(is_short) && !self.patience().is_some_and(is_short);
        if is_first {
            self.patience = self.mean_wait.map(|wait| (wait, now));
        }
        is_first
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

    fn series_of(&mut self, customer: u64) -> Option<&mut Series> {
        self.series
            .as_mut()
            .filter(|series| series.customer == customer)
    }

    /// Returns true if no request that began after this one has got a prompt response.
    fn may_be_queued(&self, ended: &Ended, now: Duration) -> bool {
        !self
            .prompt
            .is_some_and(|prompt| prompt.began_after(ended, now))
    }

    fn is_excused(&mut self, ended: &Ended, latencies: Latencies, now: Duration) -> bool {
        if self
            .prompt
            .is_some_and(|prompt| prompt.has_overtaken(ended, latencies, now))
        {
            self.overtaken_until = now + EXCUSE;
        }
        let is_overtaken = now < self.overtaken_until;
        let is_suspicious = !is_overtaken && self.may_be_queued(ended, now);
        let former = self.series;
        let series = self.series.insert(Series {
            customer: ended.customer,
            left: now,
            suspicious: 0,
            slot_time: ended.total() + latencies.usual,
            turn: now + latencies.usual,
        });
        let Some(former) = former else {
            return false;
        };
        if former.customer == ended.customer {
            let is_alone = self
                .prompt
                .is_none_or(|prompt| prompt.excuses(ended.customer));
            // Once the customer is held back, that may be the only reason why the service has room.
            if is_alone && (is_suspicious || former.is_held_back()) {
                series.suspicious = former.suspicious.saturating_add(1);
            }
            return is_overtaken || is_alone;
        }
        if let Some(prompt) = &mut self.prompt {
            prompt.is_refuted |= prompt.ended < former.left;
        }
        // Responses from a cache overtake a queue too, so they do not excuse the long waits of many.
        is_overtaken && ended.total() < 2 * latencies.usual
    }
}

impl Series {
    const fn is_held_back(&self) -> bool {
        self.suspicious >= HOLD_DEPARTURES
    }
}

impl Prompt {
    /// Returns true if it shows that only this customer gets no responses.
    fn excuses(&self, customer: u64) -> bool {
        let is_other = self.customer != customer && self.delayed != Some(customer);
        is_other && !self.is_refuted
    }

    /// Returns true if it has overtaken an abandoned request, by more than chance does in a short queue.
    fn has_overtaken(&self, ended: &Ended, latencies: Latencies, now: Duration) -> bool {
        let has_no_queue = latencies.recent < latencies.usual.mul_f32(UNLOADED);
        let is_clear = ended.latency > FAR_SLOWER * (self.ended - self.begun)
            || (has_no_queue && ended.latency > latencies.usual.mul_f32(SLOWER));
        is_clear && self.began_after(ended, now)
    }

    /// Returns true if its request reached the service later than one that ends now.
    fn began_after(&self, ended: &Ended, now: Duration) -> bool {
        self.begun + ended.latency > now
    }
}

#[cfg(test)]
mod tests {
    use super::{super::request::Completion, *};

    const USUAL: Duration = Duration::from_millis(300);
    const WAIT: Duration = Duration::from_millis(500);
    const LEFT: Duration = Duration::from_secs(10);

    fn leave(departures: &mut Departures, customer: u64) {
        let ended = Ended {
            outcome: Completion::Abandoned,
            customer,
            waited: Duration::ZERO,
            latency: WAIT,
        };
        let latencies = Latencies {
            usual: USUAL,
            recent: USUAL,
        };
        departures.note_departure(&ended, latencies, LEFT);
    }

    /// Returns a state in which customer 1 is held back.
    fn holding() -> Departures {
        let mut departures = Departures::default();
        for _ in 0..=HOLD_DEPARTURES {
            assert!(!departures.holds_back(1, LEFT));
            leave(&mut departures, 1);
        }
        assert!(departures.holds_back(1, LEFT));
        departures
    }

    #[test]
    fn a_held_back_customer_gets_one_request_at_a_time() {
        let mut departures = holding();
        let turn = LEFT + USUAL;
        assert!(!departures.holds_back(2, LEFT));
        assert!(!departures.holds_back(1, turn));
        departures.note_request(1, turn);
        assert!(departures.holds_back(1, turn + WAIT));
        assert!(!departures.holds_back(1, turn + WAIT + USUAL));
    }

    #[test]
    fn a_hold_ends_with_a_response_to_the_customer() {
        let mut departures = holding();
        departures.note_completion(2);
        assert!(departures.holds_back(1, LEFT));
        departures.note_completion(1);
        assert!(!departures.holds_back(1, LEFT));
    }

    #[test]
    fn a_hold_ends_with_a_pause() {
        let mut departures = holding();
        let later = LEFT + WAIT + HOLD_MEMORY;
        departures.note_request(1, later);
        assert!(!departures.holds_back(1, later));
    }
}

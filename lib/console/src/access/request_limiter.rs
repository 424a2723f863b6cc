//! A token bucket that limits the rate of requests.

use std::time::{Duration, Instant};

/// Allows this many requests a second, and the same number at once.
#[derive(Debug)]
pub struct RequestLimiter {
    per_second: f64,
    left: f64,
    at: Instant,
}

impl RequestLimiter {
    /// Creates a full bucket.
    #[must_use]
    pub fn new(per_second: u32) -> Self {
        let per_second = f64::from(per_second);
        Self {
            per_second,
            left: per_second,
            at: Instant::now(),
        }
    }

    /// Takes a token. Returns false if there is none.
    pub(super) fn try_take(&mut self, now: Instant) -> bool {
        self.refill(now);
        let is_due = self.left >= 1.0;
        if is_due {
            self.left -= 1.0;
        }
        is_due
    }

    /// Takes a token, and returns the time until it is available. Later callers get longer times.
    pub fn take(&mut self, now: Instant) -> Duration {
        self.refill(now);
        self.left -= 1.0;
        Duration::from_secs_f64((-self.left).max(0.0) / self.per_second)
    }

    fn refill(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.at).as_secs_f64();
        self.at = now;
        self.left = (self.left + elapsed * self.per_second).min(self.per_second);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_of_one_second_and_then_the_rate() {
        let mut request_limiter = RequestLimiter::new(10);
        let begin = request_limiter.at;
        assert!((0..10).all(|_| request_limiter.take(begin).is_zero()));
        let waits: Vec<Duration> = (0..3).map(|_| request_limiter.take(begin)).collect();
        assert_eq!(waits, [100, 200, 300].map(Duration::from_millis));
        assert!(!request_limiter.try_take(begin + Duration::from_millis(300)));
        assert!(request_limiter.try_take(begin + Duration::from_millis(401)));
    }
}

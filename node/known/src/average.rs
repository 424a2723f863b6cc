//! Calm time, and average rates over it.

use core::time::Duration;

/// The time for which a limit has been calm, in tenths of a second. It stands still under pressure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CalmTime(pub(crate) u32);

impl CalmTime {
    /// The unit.
    const UNIT: Duration = Duration::from_millis(100);

    /// Returns this time, rounded down. It stays at its largest value after 13 years.
    pub(crate) fn of(calm: Duration) -> Self {
        let units = calm.as_millis() / Self::UNIT.as_millis();
        Self(u32::try_from(units).unwrap_or(u32::MAX))
    }

    pub(crate) fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(
            u64::from(self.0.saturating_sub(earlier.0)) * Self::UNIT.as_millis() as u64,
        )
    }
}

/// Time over which rates are averaged: ten minutes, in the units of [`CalmTime`].
const WINDOW: u32 = 6_000;

/// The average rate since the first sample, or in about the last ten calm minutes. Older tokens fade, and ten
/// minutes without a sample leave none.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Average {
    /// Tokens in the window that ended with the last sample.
    pub(crate) tokens: f32,
    /// Time of the first sample.
    pub(crate) first: CalmTime,
    /// Time of the last sample.
    pub(crate) last: CalmTime,
}

impl Average {
    /// Returns the average of one sample.
    pub(crate) const fn new(tokens: f32, now: CalmTime) -> Self {
        Self {
            tokens,
            first: now,
            last: now,
        }
    }

    pub(crate) fn add(&mut self, tokens: f32, now: CalmTime) {
        self.tokens = self.tokens_at(now) + tokens;
        self.last = now;
    }

    /// Returns the tokens per second.
    pub(crate) fn rate(&self, now: CalmTime) -> f64 {
        let seconds = f64::from(self.window_at(now)) * CalmTime::UNIT.as_secs_f64();
        f64::from(self.tokens_at(now)) / seconds
    }

    /// Returns the length of the window, which includes the tick of the first sample.
    fn window_at(&self, now: CalmTime) -> u32 {
        now.0.saturating_sub(self.first.0).min(WINDOW - 1) + 1
    }

    fn tokens_at(&self, now: CalmTime) -> f32 {
        let silence = now.0.saturating_sub(self.last.0);
        let overlap = self.window_at(now).saturating_sub(silence);
        self.tokens * (overlap as f32 / self.window_at(self.last) as f32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_exact_before_and_after_the_window_is_full() {
        let mut average = Average::new(5.0, CalmTime(7));
        for tick in 8..3 * WINDOW {
            average.add(5.0, CalmTime(tick));
            let rate = average.rate(CalmTime(tick));
            assert!((rate - 50.0).abs() < 0.05, "{rate} in tick {tick}");
        }
    }

    #[test]
    fn silence_lowers_the_rate_to_nothing_in_ten_minutes() {
        let mut average = Average::new(1.0, CalmTime(0));
        (1..WINDOW).for_each(|tick| average.add(1.0, CalmTime(tick)));
        let after = |silence| average.rate(CalmTime(WINDOW - 1 + silence));
        assert!((after(WINDOW / 2) - 5.0).abs() < 0.01);
        assert_eq!(after(WINDOW), 0.0);
    }
}

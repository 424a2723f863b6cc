//! Pauses that double.

use core::time::Duration;

/// A sequence of pauses, which double from the first to the longest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    /// The number of pauses so far.
    taken: u32,
}

impl Backoff {
    /// Creates the sequence before its first pause.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self {
            first,
            longest,
            taken: 0,
        }
    }

    /// Returns the pause after this number of failures in a row, for a caller that counts them itself.
    #[must_use]
    pub fn after(self, failures: u32) -> Duration {
        let growth = 2_u32.saturating_pow(failures.saturating_sub(1));
        self.first.saturating_mul(growth).min(self.longest)
    }

    /// Returns the next pause, and doubles the one after it.
    pub fn next_pause(&mut self) -> Duration {
        self.taken = self.taken.saturating_add(1);
        self.after(self.taken)
    }

    /// Begins with the first pause again.
    pub const fn reset(&mut self) {
        self.taken = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_until_a_reset() {
        let mut pauses = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));
        assert_eq!(
            [(); 6].map(|()| pauses.next_pause().as_secs()),
            [1, 2, 4, 8, 10, 10]
        );
        assert_eq!(
            [0, 3, u32::MAX].map(|failures| pauses.after(failures).as_secs()),
            [1, 4, 10]
        );
        pauses.reset();
        assert_eq!(pauses.next_pause().as_secs(), 1);
    }
}

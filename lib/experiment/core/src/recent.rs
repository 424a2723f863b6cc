//! The counts of the last seconds. Guards judge them too, since hours without harm dilute one that begins late.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::tally::Tally;

/// The time for which counts are recent. A longer one finds smaller harm, and a shorter one finds it sooner.
pub(crate) const WINDOW: Duration = Duration::from_secs(45);
/// The time by which a look may be older, since looks are not exactly regular.
const SLACK: Duration = Duration::from_secs(2);
/// Maximum number of looks that are kept. With more in the window, it gets shorter.
const MAX_LOOKS: usize = 16;

/// The counters at the looks within the window, oldest first, each with its time. A new leader begins without any.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recent(VecDeque<(Duration, Tally)>);

impl Recent {
    /// Notes the counts at a look. Returns those since the oldest look in the window, or else since the last one.
    pub(crate) fn look(&mut self, tally: &Tally, elapsed: Duration) -> Option<Tally> {
        let is_old = |(at, _): &(Duration, Tally)| elapsed.saturating_sub(*at) > WINDOW + SLACK;
        while self.0.len() >= MAX_LOOKS || (self.0.len() > 1 && is_old(&self.0[0])) {
            self.0.pop_front();
        }
        let recent = self.0.front().map(|(_, earlier)| tally.since(earlier));
        self.0.push_back((elapsed, tally.counters()));
        recent
    }
}

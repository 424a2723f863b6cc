//! Addresses that a limit with `drop_for` refuses without a pause.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

/// The time of refusals that makes an address an offender.
const PERSISTENCE: Duration = Duration::from_secs(10);
/// The longest time between two refusals that is not a pause.
const MAX_GAP: Duration = Duration::from_secs(1);
/// Maximum number of addresses that are watched. Others are only refused until there is room.
const MAX_WATCHED: usize = 100_000;
/// Maximum number of offenders that wait to be taken. Others are reported after that.
const MAX_FOUND: usize = 4_096;

/// An address whose packets are to be dropped.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Offender {
    /// The address; for IPv6 the first of its /64.
    pub address: IpAddr,
    /// The name of the limit that refused it.
    pub limit: Arc<str>,
    /// The time for which its packets are dropped.
    pub drop_for: Duration,
}

/// The first and the last refusal of a series without a pause.
struct Series {
    first: Instant,
    last: Instant,
}

#[derive(Default)]
pub(crate) struct Offenders {
    watched: HashMap<Offender, Series>,
    swept_at: Option<Instant>,
    found: Vec<Offender>,
}

impl Offenders {
    /// Records a refusal.
    pub(crate) fn record(&mut self, suspect: Offender, now: Instant) {
        let is_paused = |since: Instant| now.saturating_duration_since(since) > MAX_GAP;
        if self.swept_at.is_none_or(is_paused) {
            self.watched.retain(|_, series| !is_paused(series.last));
            self.swept_at = Some(now);
        }
        let has_room = self.watched.len() < MAX_WATCHED;
        match self.watched.get_mut(&suspect) {
            Some(series) if !is_paused(series.last) => {
                series.last = now;
                let is_persistent = now.saturating_duration_since(series.first) >= PERSISTENCE;
                if is_persistent && self.found.len() < MAX_FOUND {
                    self.watched.remove(&suspect);
                    self.found.push(suspect);
                }
            }
            _ if has_room => {
                let (first, last) = (now, now);
                self.watched.insert(suspect, Series { first, last });
            }
            _ => {}
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Offender> {
        std::mem::take(&mut self.found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suspect(number: u32) -> Offender {
        Offender {
            address: IpAddr::V4(number.into()),
            limit: "address".into(),
            drop_for: Duration::from_secs(60),
        }
    }

    /// Returns the times of the refusals at which the address was reported.
    fn reported_at(refusals_ms: impl Iterator<Item = u64>) -> Vec<u64> {
        let (mut offenders, start) = (Offenders::default(), Instant::now());
        let is_reported = |&ms: &u64| {
            offenders.record(suspect(1), start + Duration::from_millis(ms));
            offenders.take() == [suspect(1)]
        };
        refusals_ms.filter(is_reported).collect()
    }

    #[test]
    fn ten_seconds_without_a_pause_make_an_offender() {
        assert_eq!(reported_at((0..15_000).step_by(500)), [10_000]);
        let with_pause = (0..9_000).step_by(500).chain((9_600..20_000).step_by(500));
        assert_eq!(reported_at(with_pause), [19_600]);
        assert_eq!(reported_at((0..60_000).step_by(1_001)), [0; 0]);
    }

    #[test]
    fn watched_addresses_are_bounded_and_expire() {
        let (mut offenders, start) = (Offenders::default(), Instant::now());
        for number in 0..=MAX_WATCHED as u32 {
            offenders.record(suspect(number), start);
        }
        assert_eq!(offenders.watched.len(), MAX_WATCHED);
        offenders.record(suspect(0), start + 2 * MAX_GAP);
        assert_eq!(offenders.watched.len(), 1);
    }
}

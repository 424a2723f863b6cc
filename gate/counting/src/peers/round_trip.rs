//! The round trip of a link. Each status returns the timestamp of the last one that arrived, as TCP does (RFC 7323).

use std::time::Duration;

use weir_proto::gate::v1::{Frame, Status, frame::Kind};

use crate::clock::now;

/// The most that one status adds to the estimate. A pause of either process delays only a few of them.
const MAX_GROWTH_US: u64 = 100_000;

/// The estimate of one link.
#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    /// The other server's latest timestamp, and the time of its arrival, both in microseconds.
    received: Option<(u64, u64)>,
    estimate_us: u64,
}

impl RoundTrip {
    /// Adds the timestamps to a status.
    pub(super) fn stamp(&self, mut frame: Frame) -> Frame {
        if let Some(Kind::Status(status)) = &mut frame.kind {
            self.fill(status, now().monotonic);
        }
        frame
    }

    fn fill(&self, status: &mut Status, now: Duration) {
        status.sent_us = now.as_micros() as u64;
        let echo = |(sent, arrived): (u64, u64)| {
            sent.saturating_add(status.sent_us.saturating_sub(arrived))
        };
        status.echo_us = self.received.map_or(0, echo);
    }

    /// Follows a status. Zero stands for no timestamp.
    pub(super) fn record(&mut self, status: &Status, now: Duration) {
        let now_us = now.as_micros() as u64;
        self.received = (status.sent_us > 0).then_some((status.sent_us, now_us));
        if status.echo_us > 0 {
            self.estimate_us = now_us
                .saturating_sub(status.echo_us)
                .min(self.estimate_us + MAX_GROWTH_US);
        }
    }

    pub(super) const fn micros(&self) -> u64 {
        self.estimate_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_is_the_delay_of_both_directions_without_the_time_between_statuses() {
        let (mut near, mut far) = (RoundTrip::default(), RoundTrip::default());
        let ms = Duration::from_millis;
        for round in 1..=4 {
            let mut status = Status::default();
            near.fill(&mut status, ms(round * 1_000));
            // The other server has another clock.
            far.record(&status, ms(round * 1_000 + 70_125));
            far.fill(&mut status, ms(round * 1_000 + 70_200));
            near.record(&status, ms(round * 1_000 + 325));
        }
        assert_eq!(near.micros(), 250_000);
    }
}

//! Pacing of packets, without I/O.

/// Maximum time to catch up after a late wake-up. Older packets are not sent, since they would add a burst.
pub(super) const CATCH_UP_NS: u64 = 20_000_000;

/// Converts rates to due packets. Call it regularly.
#[derive(Clone, Debug)]
pub(super) struct Pace {
    last_ns: u64,
    /// Due packets of each flow, with fractions.
    due: Vec<f64>,
}

impl Pace {
    /// Returns a pace for `flows` flows without due packets.
    pub(super) fn new(now_ns: u64, flows: usize) -> Self {
        Self {
            last_ns: now_ns,
            due: vec![0.0; flows],
        }
    }

    /// Adds the packets since the last call, at `rates` in packets per second. Returns the nanoseconds that
    /// were too late to catch up.
    pub(super) fn advance(&mut self, now_ns: u64, rates: &[f64]) -> u64 {
        let elapsed = now_ns.saturating_sub(self.last_ns);
        self.last_ns = now_ns;
        let made_up = elapsed.min(CATCH_UP_NS);
        for (due, rate) in self.due.iter_mut().zip(rates) {
            *due += rate * made_up as f64 / 1e9;
        }
        elapsed - made_up
    }

    /// Removes all whole packets of a flow that are due, and returns their number.
    pub(super) fn take_due(&mut self, flow: usize) -> usize {
        let whole = self.due[flow].floor();
        self.due[flow] -= whole;
        whole as usize
    }

    /// Returns the flow with the most due packets, so that flows are mixed evenly; `None` if no flow has a
    /// whole packet.
    pub(super) fn next_flow(&mut self) -> Option<usize> {
        let (flow, due) = self
            .due
            .iter_mut()
            .enumerate()
            .max_by(|(_, a), (_, b)| a.total_cmp(b))?;
        (*due >= 1.0).then(|| {
            *due -= 1.0;
            flow
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(pace: &mut Pace, now_ns: u64, rates: &[f64]) -> Vec<usize> {
        pace.advance(now_ns, rates);
        std::iter::from_fn(|| pace.next_flow()).collect()
    }

    #[test]
    fn keeps_the_rate_exactly_in_the_long_run() {
        let mut pace = Pace::new(0, 2);
        let mut packets = [0, 0];
        for millisecond in 1..=10_000 {
            for flow in sent(&mut pace, millisecond * 1_000_000, &[12_345.0, 0.5]) {
                packets[flow] += 1;
            }
        }
        assert!((123_449..=123_450).contains(&packets[0]), "{packets:?}");
        assert!((4..=5).contains(&packets[1]), "{packets:?}");
    }

    #[test]
    fn mixes_flows() {
        let mut pace = Pace::new(0, 2);
        let order = sent(&mut pace, 1_000_000, &[4_000.0, 2_000.0]);
        assert_eq!(order.len(), 6);
        assert_eq!(order.iter().filter(|&&flow| flow == 1).count(), 2);
        assert!(order[..5].contains(&1), "{order:?}");
    }

    #[test]
    fn long_pauses_are_not_caught_up() {
        let mut pace = Pace::new(0, 1);
        assert_eq!(
            pace.advance(1_000_000_000, &[1_000.0]),
            1_000_000_000 - CATCH_UP_NS
        );
        assert_eq!(std::iter::from_fn(|| pace.next_flow()).count(), 20);
        // A clock that steps back adds no packets.
        assert_eq!(pace.advance(0, &[1_000.0]), 0);
        assert_eq!(pace.next_flow(), None);
    }
}

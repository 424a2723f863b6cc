//! Time until shares follow the traffic.

use std::ops::Range;

use crate::series::{Bin, Series};

/// Maximum distance of a share from its optimum, as a part of the limit's rate.
pub(crate) const TOLERANCE: f64 = 0.05;
/// Number of ticks for which shares must stay near the optimum.
const HOLD_TICKS: u64 = 3;
/// Part of the change of rate at which traffic counts as moved.
const MOVED: f64 = 0.5;

/// A requested change of the traffic.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Shift {
    /// Time of the request to the generator.
    pub asked: Bin,
    /// Earlier rate for each host, in packets per second.
    pub before: Vec<f64>,
    /// New rate for each host, in packets per second.
    pub after: Vec<f64>,
}

/// Returns the first bin in which the receiver sees the new traffic: the host with the largest change has
/// crossed the middle between the old and the new rate. Returns `None` if that does not happen before `end`.
pub(crate) fn shift_seen(shift: &Shift, offered: &[Series], end: Bin) -> Option<Bin> {
    let change = |host: &usize| (shift.after[*host] - shift.before[*host]).abs();
    let host = (0..offered.len()).max_by(|a, b| change(a).total_cmp(&change(b)))?;
    let (before, after) = (shift.before[host], shift.after[host]);
    let middle = before + (after - before) * MOVED;
    // A window of a few bins smooths the generator's pace.
    (shift.asked..end).find(|&bin| {
        let rate = offered[host].rate(bin..bin + 4);
        if after > before {
            rate >= middle
        } else {
            rate <= middle
        }
    })
}

/// Returns the ticks from `shift` until every host's share is within [`TOLERANCE`] of `rate` of its optimum,
/// and stays there for three more ticks. Returns `None` if that does not happen before `end`.
///
/// A share's distance is that between the host's admitted and [possible](super::possible_by_host) packets, as a part
/// of all possible packets, scaled to the sum of the optimum. It is measured over the following tick, so smoothing
/// adds no delay. `optimum` and `rate` are in packets per second, `tick` in bins.
pub(crate) fn convergence_ticks(
    admitted: &[Series],
    possible: &[Series],
    optimum: &[f64],
    rate: f64,
    tick: u64,
    shift: Bin,
    end: Bin,
) -> Option<f64> {
    let whole: f64 = optimum.iter().sum();
    let settled = |bin: Bin| {
        let packets = |host: &Series| host.sum(bin..bin + tick) as f64;
        let all: f64 = possible.iter().map(packets).sum();
        let near = |(admitted, possible): (&Series, &Series)| {
            whole * (packets(admitted) - packets(possible)).abs() / all <= TOLERANCE * rate
        };
        all > 0.0 && admitted.iter().zip(possible).all(near)
    };
    first_run(shift..end.saturating_sub(tick), HOLD_TICKS * tick, settled)
        .map(|bin| (bin - shift) as f64 / tick as f64)
}

/// Returns the bins from `from` until the budget is fully in use. From that moment on, every interval of at
/// least a tick that starts there and ends by `end` must admit the part `wanted` of the
/// possible packets. Returns `None` if there is no such moment at least three ticks
/// before `end`.
///
/// So a later gap is accepted only if it is small relative to the time since that moment.
pub(crate) fn recovery_bins(
    admitted: &Series,
    possible: &Series,
    wanted: f64,
    tick: u64,
    from: Bin,
    end: Bin,
) -> Option<u64> {
    let tick = usize::try_from(tick).ok()?;
    // Surplus over `wanted` in the interval from `from` to each bin.
    let mut ahead = vec![0.0];
    for bin in from..end {
        let gain = f64::from(admitted.at(bin)) - wanted * f64::from(possible.at(bin));
        ahead.push(ahead.last().copied().unwrap_or(0.0) + gain);
    }
    // Lowest later surplus, from each bin on.
    let mut lowest = ahead.clone();
    for index in (0..lowest.len().saturating_sub(1)).rev() {
        lowest[index] = lowest[index].min(lowest[index + 1]);
    }
    let last = ahead
        .len()
        .checked_sub(1 + (1 + HOLD_TICKS as usize) * tick)?;
    let recovered = (0..=last).find(|&index| lowest[index + tick] >= ahead[index])?;
    Some(recovered as u64)
}

/// Returns the first bin of a range that starts `length` consecutive bins with this condition.
fn first_run(bins: Range<Bin>, length: u64, condition: impl Fn(Bin) -> bool) -> Option<Bin> {
    let mut begun = None;
    for bin in bins {
        match (condition(bin), begun) {
            (false, _) => begun = None,
            (true, None) => begun = Some(bin),
            (true, Some(first)) if bin - first >= length => return begun,
            (true, Some(_)) => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::{Budget, possible_by_host};

    const RATE: f64 = 30_000.0;
    const TICK: u64 = 100;

    /// Returns the traffic of 30 packets a bin that moves from the first host to the second at `moved`.
    fn handover(moved: usize) -> [Series; 2] {
        let part = |packets: [u32; 2]| {
            let mut counts = vec![packets[0]; 2_000];
            counts[moved..].fill(packets[1]);
            Series::new(0, counts)
        };
        [part([30, 0]), part([0, 30])]
    }

    fn full(length: usize) -> Series {
        Series::new(0, vec![30; length])
    }

    fn ticks(admitted: &[Series], shift: Bin) -> Option<f64> {
        convergence_ticks(
            admitted,
            &[Series::default(), full(2_000)],
            &[0.0, RATE],
            RATE,
            TICK,
            shift,
            2_000,
        )
    }

    #[test]
    fn counts_ticks_from_the_shift() {
        // The following window may contain 5 % of the old division.
        let measured = ticks(&handover(750), 500).unwrap();
        assert!((2.4..=2.5).contains(&measured), "{measured}");
        assert_eq!(ticks(&handover(400), 500), Some(0.0));
    }

    #[test]
    fn never_reached_is_none() {
        assert_eq!(ticks(&handover(2_000), 500), None);
        // The share is reached too late to hold for three ticks.
        assert_eq!(ticks(&handover(1_700), 500), None);
    }

    #[test]
    fn a_share_must_stay_near_its_optimum() {
        let mut hosts = handover(700);
        let counts = (0..2_000).map(|bin| match bin {
            700..850 | 1_000.. => 30,
            _ => 0,
        });
        hosts[1] = Series::new(0, counts.collect());
        let measured = ticks(&hosts, 500).unwrap();
        assert!((4.9..=5.0).contains(&measured), "{measured}");
    }

    #[test]
    fn a_stall_of_the_whole_machine_does_not_count() {
        let mut counts = vec![30; 2_000];
        counts[600..650].fill(0);
        let stalled = Series::new(0, counts);
        let nothing = Series::new(0, vec![0; 2_000]);
        let hosts = [nothing, stalled.clone()];
        let optimum = [0.0, RATE];
        let ticks = |possible: &Series| {
            let possible = [Series::default(), possible.clone()];
            convergence_ticks(&hosts, &possible, &optimum, RATE, TICK, 500, 2_000)
        };
        assert_eq!(ticks(&stalled), Some(0.0));
        assert!(ticks(&full(2_000)).unwrap() > 1.0);
        let recovery = |possible| recovery_bins(&stalled, possible, 0.97, TICK, 500, 2_000);
        assert_eq!(recovery(&stalled), Some(0));
        assert!(recovery(&full(2_000)).unwrap() > 100);
    }

    #[test]
    fn a_sender_that_catches_up_does_not_count() {
        // The sender is 20 ms late, and sends the packets of that time within 5 ms.
        let offered = [63, 18, 9].map(|packets| {
            let mut counts = vec![packets; 2_000];
            counts[700..720].fill(0);
            counts[720..725].fill(5 * packets);
            Series::new(0, counts)
        });
        let budget = Budget {
            rate: RATE,
            burst: RATE / 10.0,
            drift: 0.0,
        };
        let admitted = |shares: &[f64]| possible_by_host(&offered, 0..2_000, shares, &budget);
        let optimum = [10_500.0, 10_500.0, 9_000.0];
        let possible = admitted(&optimum);
        let ticks = |admitted: &[Series]| {
            convergence_ticks(admitted, &possible, &optimum, RATE, TICK, 500, 2_000)
        };
        // The third host admits all that it is offered.
        let mut hosts = admitted(&[10_400.0, 10_400.0, 9_200.0]);
        hosts[2] = offered[2].clone();
        assert_eq!(ticks(&hosts), Some(0.0));
        assert_eq!(ticks(&admitted(&[12_600.0, 8_400.0, 9_000.0])), None);
    }

    #[test]
    fn the_shift_starts_when_offered_traffic_moves() {
        let shift = Shift {
            asked: 500,
            before: vec![RATE, 0.0],
            after: vec![0.0, RATE],
        };
        let seen = shift_seen(&shift, &handover(520), 2_000).unwrap();
        assert!((517..=520).contains(&seen), "{seen}");
        assert_eq!(shift_seen(&shift, &handover(2_000), 2_000), None);
    }

    #[test]
    fn recovery_is_the_end_of_the_last_dip() {
        let mut counts = vec![30; 3_000];
        counts[1_100..1_300].fill(10);
        counts[1_500..1_600].fill(20);
        let admitted = Series::new(0, counts);
        let possible = full(3_000);
        let recovery = |from, end| recovery_bins(&admitted, &possible, 0.97, TICK, from, end);
        // Right after a dip, 3 % of a tick may still be missing.
        let measured = recovery(1_000, 3_000).unwrap();
        assert!((580..=600).contains(&measured), "{measured}");
        assert_eq!(recovery(2_000, 3_000), Some(0));
        assert_eq!(recovery(1_000, 1_700), None);
        assert_eq!(recovery(1_000, 1_001), None);
    }

    #[test]
    fn a_late_dip_counts_and_a_hole_does_not() {
        let recovery = |hole: std::ops::Range<usize>| {
            let mut counts = vec![30; 4_000];
            counts[hole].fill(5);
            let admitted = Series::new(0, counts);
            recovery_bins(&admitted, &full(4_000), 0.97, TICK, 0, 4_000)
        };
        assert_eq!(recovery(1_800..1_810), Some(0));
        let measured = recovery(1_800..2_200).unwrap();
        assert!((2_180..=2_200).contains(&measured), "{measured}");
    }
}

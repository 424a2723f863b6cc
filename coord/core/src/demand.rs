//! A node's demand for a limit, derived from its cumulative counters.

use core::time::Duration;

use weir_model::{Nanos, Scale, UnitsPerSecond, amount::Amount, message::LimitReport};

/// The number of tokens in a tick from which the rate of that tick is used as it is, so that a
/// shift takes effect at once. With fewer tokens, the rate of one tick is mostly noise and is
/// averaged over several ticks.
const SIGNIFICANT_TOKENS: u64 = 16;
/// The newest tick has this fraction of the weight in the average.
const AVERAGED_TICKS: u64 = 8;
/// A node that dropped packets is assumed to need a quarter more than it holds, since traffic that
/// backs off hides its demand. Repeated each tick, this doubles the demand in about three ticks.
const PROBE_DIVISOR: u64 = 4;
/// The part of the traffic between two reports by which counters may differ from the prediction.
const TOLERANCE_DIVISOR: u64 = 64;
/// The number of tokens by which they may differ in addition.
const TOLERATED_TOKENS: u64 = 2;

/// The time after which traffic that another limit drops is no demand any more.
const UNUSABLE_AFTER: Duration = Duration::from_secs(1);

/// A part of the admitted rate stays demand beyond it. With equal shares, this limit would begin to drop that traffic.
const SPARE_DIVISOR: u64 = 8;

/// The measured use of one limit by one node.
#[derive(Clone, Debug, Default, Hash)]
pub struct Meter {
    last: Option<Reading>,
    /// True if `rates` come from two readings. After a single reading, nothing can be predicted.
    is_measured: bool,
    /// The number of times that the counters were reset.
    restarts: u32,
    /// The rate that other limits have kept dropping, for which this limit needs no share.
    unusable: u64,
    rates: Rates,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Reading {
    at: Nanos,
    offered: u64,
    admitted: u64,
    dropped: u64,
}

/// The rates between the two latest reports, in units per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Rates {
    /// Traffic that arrived, averaged over several reports while it is light.
    pub offered: UnitsPerSecond,
    /// The same without the average, so that `admitted` and `dropped` are parts of it.
    pub arrived: UnitsPerSecond,
    /// Traffic that was admitted.
    pub admitted: UnitsPerSecond,
    /// Traffic that this limit dropped.
    pub dropped: UnitsPerSecond,
    /// The estimated demand of the node.
    pub demand: UnitsPerSecond,
}

impl Meter {
    /// Records the counters of a report made at `at` on the node's clock. A report that is not
    /// newer than the last one is ignored. After a reset of the counters (a reboot of the host) the
    /// measurement starts again.
    pub fn observe(&mut self, at: Nanos, report: &LimitReport, scale: Scale) {
        self.observe_after(None, at, report, scale);
    }

    /// Records counters like [`Meter::observe`] if earlier reports may have left out
    /// [predictable](Self::predicts) rows. `previous_report` is the time of the latest such report since the
    /// last recorded row. An unpredicted change is attributed to the time after `previous_report`; if it is
    /// small, to the whole time since the last row.
    pub fn observe_after(
        &mut self,
        previous_report: Option<Nanos>,
        at: Nanos,
        report: &LimitReport,
        scale: Scale,
    ) {
        let now = Reading {
            at,
            offered: report.offered,
            admitted: report.admitted,
            dropped: report.dropped,
        };
        let Some(last) = self.last.replace(now) else {
            // The held rate is the only available estimate; a lower one would take budget away on a
            // guess. A limit that has never had traffic needs no estimate.
            if report.offered > 0 {
                self.rates.demand = report.held.rate;
            }
            return;
        };
        let restarted = now.offered < last.offered || now.admitted < last.admitted;
        if restarted {
            self.is_measured = false;
            self.restarts = self.restarts.saturating_add(1);
            return;
        }
        if now.at <= last.at {
            self.last = Some(last);
            return;
        }
        let has_drops_elsewhere = now.dropped_elsewhere() != last.dropped_elsewhere();
        let last = previous_report
            .filter(|previous_report| {
                self.is_measured && last.at < *previous_report && *previous_report < now.at
            })
            .map(|previous_report| self.expected(last, previous_report, scale))
            .filter(|expected| {
                let rest = self.expected(*expected, now.at, scale);
                let tolerance = self.tolerance(now.at - expected.at, scale);
                // If the prediction exceeds the counters, a row was lost.
                expected.offered <= now.offered.saturating_add(tolerance)
                    && !now.is_within(rest, tolerance.saturating_mul(2))
            })
            .unwrap_or(last);
        let elapsed = now.at - last.at;
        let rate = |from: u64, to: u64| measured(to.saturating_sub(from), elapsed, scale);
        let offered = rate(last.offered, now.offered);
        let dropped = rate(last.dropped, now.dropped);
        self.is_measured = true;
        // Less traffic than predicted may have arrived.
        let arrived = now.offered.saturating_sub(last.offered);
        let significant = arrived >= SIGNIFICANT_TOKENS
            || self.expected_tokens(elapsed, scale) >= SIGNIFICANT_TOKENS;
        let steady = if significant {
            offered
        } else {
            // A rate over several reports without a row has the weight of all of them, so an
            // outdated average does not persist after a lost row.
            let since = previous_report
                .filter(|previous_report| last.at < *previous_report && *previous_report < now.at);
            let reports = since.map_or(1, |previous_report| {
                let reports = elapsed.as_nanos() / (now.at - previous_report).as_nanos();
                u64::try_from(reports).unwrap_or(AVERAGED_TICKS)
            });
            self.averaged(offered, reports.clamp(1, AVERAGED_TICKS))
        };
        let admitted = rate(last.admitted, now.admitted);
        let needed = admitted
            .0
            .saturating_add(admitted.0 / SPARE_DIVISOR)
            .saturating_add(dropped.0);
        self.follow_unusable(offered.0.saturating_sub(needed), elapsed);
        let usable = UnitsPerSecond(steady.0.saturating_sub(self.unusable));
        self.rates = Rates {
            offered: steady, // Each counter has its own prediction, whose errors must not look like drops by other limits.
            arrived: if has_drops_elsewhere {
                offered
            } else {
                UnitsPerSecond(admitted.0.saturating_add(dropped.0))
            },
            admitted,
            dropped,
            demand: if dropped.0 > 0 {
                usable.max(probe(report.held))
            } else {
                usable
            },
        };
    }

    /// Follows the rate that other limits drop: slowly upwards, and at once downwards. Two limits that both wait
    /// for a share would otherwise take turns, each dropping the traffic for which the other asks.
    fn follow_unusable(&mut self, dropped_elsewhere: u64, elapsed: Duration) {
        let growth = u128::from(dropped_elsewhere) * elapsed.min(UNUSABLE_AFTER).as_millis()
            / UNUSABLE_AFTER.as_millis();
        self.unusable = self
            .unusable
            .saturating_add(growth as u64)
            .min(dropped_elsewhere);
    }

    /// Converts the rates to the units of another policy.
    pub fn rescale(&mut self, from: Scale, to: Scale) {
        let rates = &mut self.rates;
        for rate in [
            &mut rates.offered.0,
            &mut rates.arrived.0,
            &mut rates.admitted.0,
            &mut rates.dropped.0,
            &mut rates.demand.0,
            &mut self.unusable,
        ] {
            *rate = from.convert(*rate, to);
        }
    }

    /// Returns the rates between the two latest reports. Before the second report, only `demand` is
    /// set, to the rate that the node holds.
    #[must_use]
    pub const fn rates(&self) -> Rates {
        self.rates
    }

    /// Returns true if the counters at `at`, `elapsed` after the previous report, match the
    /// prediction from the latest rates. If such rows are left out, the error of this meter stays
    /// within a sixty-fourth of the traffic in that time, and a few tokens. False if there is no
    /// prediction.
    #[must_use]
    pub fn predicts(
        &self,
        at: Nanos,
        elapsed: Duration,
        report: &LimitReport,
        scale: Scale,
    ) -> bool {
        self.is_measured
            && self.last.is_some_and(|last| {
                let now = Reading {
                    at,
                    offered: report.offered,
                    admitted: report.admitted,
                    dropped: report.dropped,
                };
                last.at < at
                    && now.offered >= last.offered
                    && now.admitted >= last.admitted
                    && now.is_within(
                        self.expected(last, at, scale),
                        self.tolerance(elapsed, scale),
                    )
            })
    }

    /// Returns the number of times that the counters were reset.
    #[must_use]
    pub const fn restarts(&self) -> u32 {
        self.restarts
    }

    /// Returns the time of the latest recorded counters.
    #[must_use]
    pub fn last_at(&self) -> Option<Nanos> {
        self.last.map(|last| last.at)
    }

    /// Returns the tokens that were offered and admitted up to `at`. After the latest counters they
    /// are extrapolated with the latest rates. `None` if there are no counters.
    #[must_use]
    pub fn counted_until(&self, at: Nanos, scale: Scale) -> Option<(u64, u64)> {
        let last = self.last?;
        let known = if last.at < at {
            self.expected(last, at, scale)
        } else {
            last
        };
        Some((known.offered, known.admitted))
    }

    /// Returns the counters at `at` that follow from the latest rates.
    fn expected(&self, last: Reading, at: Nanos, scale: Scale) -> Reading {
        let elapsed = at - last.at;
        let more = |rate| tokens_in(rate, elapsed, scale);
        Reading {
            at,
            offered: last.offered.saturating_add(more(self.rates.offered)),
            admitted: last.admitted.saturating_add(more(self.rates.admitted)),
            dropped: last.dropped.saturating_add(more(self.rates.dropped)),
        }
    }

    /// Returns the number of tokens by which counters may differ from the prediction.
    fn tolerance(&self, elapsed: Duration, scale: Scale) -> u64 {
        self.expected_tokens(elapsed, scale) / TOLERANCE_DIVISOR + TOLERATED_TOKENS
    }

    /// Returns the number of tokens that the latest rate yields in `elapsed`.
    fn expected_tokens(&self, elapsed: Duration, scale: Scale) -> u64 {
        tokens_in(self.rates.offered, elapsed, scale)
    }

    fn averaged(&self, offered: UnitsPerSecond, reports: u64) -> UnitsPerSecond {
        let before = self.rates.offered.0;
        let parts = |rate: u64| rate / AVERAGED_TICKS * reports;
        let rest = before.saturating_sub(before.div_ceil(AVERAGED_TICKS).saturating_mul(reports));
        UnitsPerSecond(if reports == AVERAGED_TICKS {
            offered.0
        } else {
            rest + parts(offered.0)
        })
    }
}

impl Reading {
    const fn dropped_elsewhere(self) -> u64 {
        self.offered
            .wrapping_sub(self.admitted)
            .wrapping_sub(self.dropped)
    }

    fn is_within(&self, other: Self, tolerance: u64) -> bool {
        self.offered.abs_diff(other.offered) <= tolerance
            && self.admitted.abs_diff(other.admitted) <= tolerance
            && self.dropped.abs_diff(other.dropped) <= tolerance
    }
}

fn tokens_in(rate: UnitsPerSecond, elapsed: Duration, scale: Scale) -> u64 {
    let units = divided(u128::from(rate.0) * elapsed.as_nanos(), NANOS_PER_SECOND);
    u64::try_from(units >> scale.fraction_bits).unwrap_or(u64::MAX)
}

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// Divides; 0 for a division by zero. Nearly all values fit 64 bits, whose division is many times
/// faster.
fn divided(dividend: u128, divisor: u128) -> u128 {
    match (u64::try_from(dividend), u64::try_from(divisor)) {
        (Ok(dividend), Ok(divisor)) => dividend.checked_div(divisor).unwrap_or(0).into(),
        _ => dividend.checked_div(divisor).unwrap_or(0),
    }
}

/// Converts counted tokens to a rate, saturating. Unlike the rate of a grant it has no upper bound.
/// If the product saturates, the rate is above the largest valid one for any duration.
fn measured(tokens: u64, elapsed: Duration, scale: Scale) -> UnitsPerSecond {
    let units = u128::from(tokens) << scale.fraction_bits;
    let per_second = divided(units.saturating_mul(NANOS_PER_SECOND), elapsed.as_nanos());
    UnitsPerSecond(u64::try_from(per_second).unwrap_or(u64::MAX))
}

fn probe(held: Amount) -> UnitsPerSecond {
    let more = held.rate.0.saturating_add(held.rate.0 / PROBE_DIVISOR);
    UnitsPerSecond(more.min(UnitsPerSecond::MAX.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCALE: Scale = Scale { fraction_bits: 10 };

    fn report(offered: u64, admitted: u64, held: u64) -> LimitReport {
        LimitReport {
            offered,
            admitted,
            dropped: offered - admitted,
            held: Amount {
                rate: UnitsPerSecond(held << 10),
                ..Amount::ZERO
            },
            ..LimitReport::default()
        }
    }

    const fn ms(ms: u64) -> Nanos {
        Nanos(ms * 1_000_000)
    }

    #[test]
    fn a_large_shift_takes_effect_in_one_tick() {
        let mut meter = Meter::default();
        meter.observe(ms(0), &report(0, 0, 0), SCALE);
        meter.observe(ms(100), &report(9_000, 9_000, 0), SCALE);
        assert_eq!(meter.rates().demand.0 >> 10, 90_000);
        meter.observe(ms(200), &report(9_000, 9_000, 0), SCALE);
        assert_eq!(meter.rates().demand.0, 0);
    }

    #[test]
    fn low_rates_are_averaged() {
        let mut meter = Meter::default();
        meter.observe(ms(0), &report(0, 0, 0), SCALE);
        for tick in 1..200_u64 {
            meter.observe(ms(tick * 100), &report(tick / 5, tick / 5, 0), SCALE);
        }
        let rate = meter.rates().demand.0 >> 10;
        assert!((1..=3).contains(&rate), "two a second, measured {rate}");
    }

    #[test]
    fn light_and_uneven_traffic_is_the_sum_of_its_parts() {
        let mut meter = Meter::default();
        for (at, offered) in [(100, 0), (200, 5), (300, 5), (900, 19), (1_000, 20)] {
            meter.observe_after(
                Some(ms(at - 100)),
                ms(at),
                &report(offered, offered / 2, 0),
                SCALE,
            );
            let rates = meter.rates();
            assert_eq!(rates.arrived.0, rates.admitted.0 + rates.dropped.0, "{at}");
        }
        meter.observe(
            ms(1_100),
            &LimitReport {
                offered: 23,
                ..report(20, 10, 0)
            },
            SCALE,
        );
        assert_eq!(meter.rates().arrived.0 >> 10, 30);
    }

    /// Two meters with different histories agree after one row that follows a long gap.
    #[test]
    fn a_row_after_a_long_gap_replaces_the_average() {
        let (mut one, mut other) = (Meter::default(), Meter::default());
        one.observe(ms(0), &report(0, 0, 0), SCALE);
        other.observe(ms(0), &report(0, 0, 0), SCALE);
        for tick in 1..=8_u64 {
            one.observe(ms(tick * 100), &report(tick * 9, tick * 9, 0), SCALE);
        }
        other.observe(ms(800), &report(72, 72, 0), SCALE);
        let (last, now) = (report(75, 75, 0), ms(1_600));
        for meter in [&mut one, &mut other] {
            meter.observe_after(Some(ms(1_500)), now, &last, SCALE);
        }
        assert_eq!(one.rates(), other.rates());
        assert_eq!(one.rates().offered.0, 3_840, "3 in 0.8 s");
    }

    #[test]
    fn rates_above_every_grant_are_measured_exactly() {
        let fine = Scale { fraction_bits: 30 };
        let mut meter = Meter::default();
        meter.observe(ms(0), &report(0, 0, 0), fine);
        meter.observe(ms(100), &report(5_000_000, 0, 0), fine);
        assert_eq!(meter.rates().offered.0 >> 30, 50_000_000);
    }

    #[test]
    fn the_largest_counters_saturate_the_rate() {
        let finest = Scale {
            fraction_bits: Scale::MAX_FRACTION_BITS,
        };
        let mut meter = Meter::default();
        meter.observe(ms(0), &report(0, 0, 0), finest);
        meter.observe(ms(100), &report(u64::MAX, 0, 0), finest);
        assert_eq!(meter.rates().offered.0, u64::MAX);
        let expected = meter.counted_until(Nanos::NEVER, finest).unwrap();
        assert_eq!(expected, (u64::MAX, 0));
    }

    #[test]
    fn drops_raise_the_demand() {
        let mut meter = Meter::default();
        meter.observe(ms(0), &report(0, 0, 1_000), SCALE);
        meter.observe(ms(100), &report(101, 100, 1_000), SCALE);
        assert_eq!(meter.rates().demand.0 >> 10, 1_250);
    }

    #[test]
    fn repeated_and_reset_reports_are_harmless() {
        let mut meter = Meter::default();
        meter.observe(ms(0), &report(0, 0, 0), SCALE);
        meter.observe(ms(100), &report(1_000, 1_000, 0), SCALE);
        let before = meter.rates();
        meter.observe(ms(100), &report(1_000, 1_000, 0), SCALE);
        meter.observe(ms(50), &report(1_000, 1_000, 0), SCALE);
        assert_eq!(meter.rates(), before);
        meter.observe(ms(200), &report(7, 7, 0), SCALE);
        assert_eq!(meter.rates(), before, "a reboot gives no rate");
        meter.observe(ms(300), &report(1_007, 1_007, 0), SCALE);
        assert_eq!(meter.rates().offered.0 >> 10, 10_000);
    }
}

//! This host's traffic for each limit over the last minutes, for analysis and replays.
//!
//! The counters of a limit are read once a second, and some limits with each tick. While the rate stays the
//! same, only the span grows, so a limit without traffic costs almost nothing.

use std::collections::{BTreeMap, VecDeque};

use weir_abi::{LimitCounters, TokenTally};
use weir_loader::LimitCount;
use weir_model::{Limit, LimitId, Nanos, PolicyDocument, Revision};
use weir_proto::admin::v1;
use weir_traffic::history::Tally;

use super::enforcement::Enforcement;

/// Maximum number of limits with a history: the first ones of the policy.
pub(super) const MAX_LIMITS: usize = 1_024;
/// Maximum number of limits that are read in one tick. It has to be enough for all of them within a second.
const MAX_LIMITS_PER_TICK: usize = 128;
/// Minimum time between two rounds through all limits.
const MIN_ROUND_NANOS: u64 = 1_000_000_000;
/// Maximum number of spans for a limit, 16 bytes each: ten minutes if the rate changes every second, longer
/// otherwise. The oldest one is dropped.
const MAX_SPANS: usize = 600;
/// Maximum number of whole minutes for a limit. The oldest one is dropped.
const MAX_MINUTES: usize = 10;
const MINUTE_NANOS: u64 = 60_000_000_000;

const _: () = assert!(MAX_LIMITS_PER_TICK * 10 >= MAX_LIMITS);

/// The history of all limits.
#[derive(Debug, Default)]
pub(super) struct TrafficHistory {
    pub(super) limits: BTreeMap<LimitId, LimitHistory>,
    next: usize,
    began: Option<Nanos>,
}

/// The history of one limit.
#[derive(Debug, Default)]
pub(super) struct LimitHistory {
    revision: Revision,
    last: Option<(Nanos, LimitCounters)>,
    pub(super) spans: VecDeque<Span>,
    minutes: VecDeque<Minute>,
    /// The traffic since the recorder's last step.
    pub(super) step: Step,
    /// The traffic between the last two readings.
    pub(super) latest: Step,
}

/// The tokens of some seconds.
#[derive(Debug, Default)]
pub(super) struct Step {
    seconds: f64,
    offered: u64,
    admitted: u64,
    dropped: u64,
}

impl Step {
    /// Returns the offered, the admitted and the dropped tokens per second.
    pub(super) fn rates(&self) -> [f64; 3] {
        [self.offered, self.admitted, self.dropped].map(|tokens| self.per_second(tokens))
    }

    fn per_second(&self, tokens: u64) -> f64 {
        tokens as f64 / self.seconds.max(f64::MIN_POSITIVE)
    }

    pub(super) fn tally(&self) -> Tally {
        let elsewhere = self.offered.saturating_sub(self.admitted + self.dropped);
        let columns = [
            ("offered", self.offered),
            ("admitted", self.admitted),
            ("dropped", self.dropped),
            ("dropped_elsewhere", elsewhere),
        ];
        Tally::of(columns.map(|(name, tokens)| (name, self.per_second(tokens))))
    }
}

/// A time during which the rate stayed the same.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Span {
    pub(super) seconds: f32,
    /// Tokens per second.
    pub(super) offered: f32,
}

/// One minute, by the boot clock.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Minute {
    number: u64,
    seconds: f64,
    offered: u64,
    admitted: u64,
    share_least: f64,
    share_most: f64,
    /// Dropped packets, by index into [`REASONS`].
    dropped: [u64; REASONS.len()],
}

/// Returns a limit's counter for one reason.
type Count = fn(&LimitCounters) -> TokenTally;

/// The reasons for which a limit drops packets, or would drop them.
const REASONS: [(&str, Count); 5] = [
    ("over_limit", |counters| counters.over_limit),
    ("closed", |counters| counters.closed),
    ("contended", |counters| counters.contended),
    ("refused_elsewhere", |counters| counters.refused_elsewhere),
    ("would_drop", |counters| counters.would_drop),
];

impl TrafficHistory {
    /// Reads the limits whose turn it is in this tick.
    pub(super) fn tick(&mut self, enforcement: &Enforcement, now: Nanos) {
        let Some(PolicyDocument { policy, .. }) = enforcement.policy() else {
            return;
        };
        let followed = &policy.limits[..policy.limits.len().min(MAX_LIMITS)];
        let turn = self.next_limits(followed.len(), now);
        if turn.start == 0 && !turn.is_empty() {
            self.limits.retain(|id, _| policy.limit(*id).is_some());
        }
        let ids: Vec<LimitId> = followed[turn.clone()]
            .iter()
            .map(|limit| limit.id)
            .collect();
        // Errors of this call are logged elsewhere.
        let counted = enforcement
            .dataplane()
            .and_then(|maps| maps.count_all(&ids).ok());
        for (limit, counted) in followed[turn].iter().zip(counted.unwrap_or_default()) {
            let Some(counted) = counted else {
                continue;
            };
            let share = if limit.is_leased() {
                enforcement.held_of(limit).effective(now).rate
            } else {
                limit.floor.rate
            };
            let share = limit.scale.tokens_per_second(share);
            self.observe(limit, &counted, share, now);
        }
    }

    pub(super) fn begin_step(&mut self) {
        self.limits
            .values_mut()
            .for_each(|past| past.step = Step::default());
    }

    fn next_limits(&mut self, length: usize, now: Nanos) -> std::ops::Range<usize> {
        if self.next >= length {
            let is_over = |began: Nanos| now.0.saturating_sub(began.0) >= MIN_ROUND_NANOS;
            if !self.began.is_none_or(is_over) {
                return 0..0;
            }
            self.next = 0;
        }
        if self.next == 0 {
            self.began = Some(now);
        }
        let from = self.next;
        self.next = length.min(from + MAX_LIMITS_PER_TICK);
        from..self.next
    }

    fn observe(&mut self, limit: &Limit, counted: &LimitCount, share: f64, now: Nanos) {
        let past = self.limits.entry(limit.id).or_default();
        if past.revision != limit.revision {
            *past = LimitHistory {
                revision: limit.revision,
                ..LimitHistory::default()
            };
        }
        past.observe(counted, share, now);
    }
}

impl LimitHistory {
    fn observe(&mut self, counted: &LimitCount, share: f64, now: Nanos) {
        let counters = counted.counters;
        let Some((at, before)) = self.last.replace((now, counters)) else {
            return;
        };
        let before = LimitCount {
            counters: before,
            ..*counted
        };
        // Counters that went back belong to a new bucket.
        let offered = counted
            .offered_tokens()
            .checked_sub(before.offered_tokens());
        let (Some(offered), true) = (offered, now > at) else {
            return;
        };
        let seconds = (now.0 - at.0) as f64 / 1e9;
        self.push(Span {
            seconds: seconds as f32,
            offered: (offered as f64 / seconds) as f32,
        });
        let admitted = counted
            .admitted_tokens()
            .saturating_sub(before.admitted_tokens());
        let dropped = counted
            .dropped_tokens()
            .saturating_sub(before.dropped_tokens());
        self.latest = Step {
            seconds,
            offered,
            admitted,
            dropped,
        };
        self.step.seconds += seconds;
        self.step.offered += offered;
        self.step.admitted += admitted;
        self.step.dropped += dropped;
        let minute = self.minute(now.0 / MINUTE_NANOS, share);
        minute.seconds += seconds;
        minute.offered += offered;
        minute.admitted += admitted;
        minute.share_least = minute.share_least.min(share);
        minute.share_most = minute.share_most.max(share);
        for (dropped, (_, of)) in minute.dropped.iter_mut().zip(REASONS) {
            let since = of(&counters)
                .packets
                .saturating_sub(of(&before.counters).packets);
            *dropped += since;
        }
    }

    fn push(&mut self, span: Span) {
        if let Some(last) = self.spans.back_mut()
            && last.offered == span.offered
        {
            last.seconds += span.seconds;
            return;
        }
        if self.spans.len() == MAX_SPANS {
            self.spans.pop_front();
        }
        self.spans.push_back(span);
    }

    fn minute(&mut self, number: u64, share: f64) -> &mut Minute {
        if self.minutes.back().is_none_or(|last| last.number != number) {
            if self.minutes.len() == MAX_MINUTES {
                self.minutes.pop_front();
            }
            self.minutes.push_back(Minute {
                number,
                share_least: share,
                share_most: share,
                ..Minute::default()
            });
        }
        self.minutes.back_mut().expect("a minute was added above")
    }

    /// Returns the minutes up to `now`, latest first.
    pub(super) fn to_reply(&self, now: Nanos) -> Vec<v1::PastMinute> {
        let this = now.0 / MINUTE_NANOS;
        let minutes = self.minutes.iter().rev();
        minutes.map(|minute| minute.reply(this)).collect()
    }
}

impl Minute {
    fn reply(&self, this: u64) -> v1::PastMinute {
        let per_second = |tokens: u64| tokens as f64 / self.seconds.max(f64::MIN_POSITIVE);
        let dropped = self.dropped.iter().zip(REASONS);
        let dropped = dropped.filter(|(packets, _)| **packets > 0);
        v1::PastMinute {
            minutes_ago: this
                .saturating_sub(self.number)
                .try_into()
                .unwrap_or(u32::MAX),
            share_least: self.share_least,
            share_most: self.share_most,
            offered: per_second(self.offered),
            admitted: per_second(self.admitted),
            dropped: dropped
                .map(|(packets, (reason, _))| v1::DroppedFor {
                    reason: reason.to_owned(),
                    packets: *packets,
                })
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn counted(admitted: u64, over: u64) -> LimitCount {
        let mut counters = LimitCounters::default();
        counters.passed.tokens = admitted;
        counters.passed.packets = admitted;
        counters.over_limit.tokens = over;
        counters.over_limit.packets = over;
        LimitCount {
            limit: LimitId::of("a"),
            counters,
        }
    }

    #[test]
    fn minutes_count_drops_by_reason() {
        let mut past = LimitHistory::default();
        for second in 0..=90_u64 {
            let share = if second < 30 { 5.0 } else { 8.0 };
            past.observe(
                &counted(10 * second, 3 * second),
                share,
                Nanos(second * SECOND),
            );
        }
        let told = past.to_reply(Nanos(90 * SECOND));
        let ago: Vec<u32> = told.iter().map(|minute| minute.minutes_ago).collect();
        assert_eq!(ago, [0, 1]);
        assert_eq!((told[1].share_least, told[1].share_most), (5.0, 8.0));
        assert!((told[1].offered - 13.0).abs() < 1e-9 && (told[1].admitted - 10.0).abs() < 1e-9);
        let dropped = |reason: &str, packets| v1::DroppedFor {
            reason: reason.to_owned(),
            packets,
        };
        assert_eq!(told[1].dropped, [dropped("over_limit", 59 * 3)]);
        assert_eq!(told[0].dropped, [dropped("over_limit", 31 * 3)]);
    }

    #[test]
    fn the_rates_of_the_first_second_of_traffic_add_up() {
        let mut past = LimitHistory::default();
        for (second, (admitted, over)) in (0..).zip([(0, 0), (0, 0), (10, 40)]) {
            past.observe(&counted(admitted, over), 10.0, Nanos(second * SECOND));
        }
        assert_eq!(past.latest.rates(), [50.0, 10.0, 40.0]);
    }

    #[test]
    fn history_is_bounded_and_merges_equal_rates() {
        let mut past = LimitHistory::default();
        for second in 0..10_000_u64 {
            past.observe(&counted(7 * second, 0), 5.0, Nanos(second * SECOND));
        }
        assert_eq!(past.spans.len(), 1);
        assert_eq!(past.minutes.len(), MAX_MINUTES);
        let mut admitted = 0;
        for second in 10_000..20_000_u64 {
            admitted += second;
            past.observe(&counted(70_000 + admitted, 0), 5.0, Nanos(second * SECOND));
        }
        assert_eq!(past.spans.len(), MAX_SPANS);
        let last = past.spans.back().expect("there are spans");
        assert_eq!((last.seconds, last.offered), (1.0, 19_999.0));
    }

    #[test]
    fn counters_that_go_back_are_ignored() {
        let mut past = LimitHistory::default();
        past.observe(&counted(1_000, 0), 5.0, Nanos(SECOND));
        past.observe(&counted(10, 0), 5.0, Nanos(2 * SECOND));
        assert!(past.spans.is_empty());
        past.observe(&counted(20, 0), 5.0, Nanos(3 * SECOND));
        assert_eq!(past.spans.len(), 1);
    }

    #[test]
    fn all_limits_are_read_within_a_second() {
        let mut past = TrafficHistory::default();
        let tick = |number: u64| Nanos(number * SECOND / 10);
        let turns: Vec<_> = (0..10)
            .map(|number| past.next_limits(300, tick(number)))
            .collect();
        assert_eq!(turns[..3], [0..128, 128..256, 256..300]);
        assert!(turns[3..].iter().all(std::ops::Range::is_empty));
        assert_eq!(past.next_limits(300, tick(10)), 0..128);
        let mut past = TrafficHistory::default();
        let read: usize = (0..10)
            .map(|number| past.next_limits(MAX_LIMITS, tick(number)).len())
            .sum();
        assert_eq!(read, MAX_LIMITS);
        assert_eq!(TrafficHistory::default().next_limits(0, tick(0)), 0..0);
    }
}

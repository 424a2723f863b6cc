//! Rule 24, *health*: the leader compares its members, to find a host that works badly without failing.
//!
//! Safety does not depend on any verdict. They decide which gates own partitions, and what `weir status` shows.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::{
    Nanos, NodeId,
    health::{HostHealth, MAX_CLOCK_SKEW, MIN_COMPARED_CLOCKS},
    message::Report,
    partition::HostVerdict,
};

use super::{
    member::MemberState,
    state::{Leader, StepDown},
};
use crate::{partitions::HostFacts, rules::Mutation};

/// The delay beyond the usual one from which a response is late. TCP repeats a lost packet after at least 200 ms.
const LATE_AFTER: Duration = Duration::from_millis(200);
/// The delay from which a response is late if the member has reported twice meanwhile, and so has not paused.
const LATE_WHILE_RUNNING_AFTER: Duration = Duration::from_millis(100);
/// The delay on its way from which a report is late. A pause of the leader that causes it also delays a tick.
const HELD_UP_AFTER: Duration = Duration::from_millis(120);
/// The further delay from which a response counts twice. One long wait counts no more, since a pause looks the same.
const VERY_LATE_AFTER: Duration = Duration::from_secs(1);
/// The time after which a wait counts once more, while the member's reports show that it has not paused.
const LATE_AGAIN_AFTER: Duration = Duration::from_millis(400);
/// The number of late responses that a healthy member may have.
pub(crate) const CHANCE_DELAYS: usize = 1;
/// The number of recent late responses that make a host lossy.
const MAX_LATE_RESPONSES: usize = 5;
/// The number of late responses that make a former leader lossy if it has doubted its link. One pause causes fewer.
const LATE_RESPONSES_AFTER_DOUBT: usize = 3;
/// The time for which the quickest report sets the difference of two boot clocks. Slower ones were delayed.
const LAG_PERIOD: Duration = Duration::from_secs(5);

/// See the [module](self).
#[derive(Clone, Debug, Default)]
pub(crate) struct Condition {
    /// The health in its latest report.
    pub(crate) health: HostHealth,
    /// The time of the first proposal since its last response, and the number of times that this wait has counted.
    awaited: Option<(Nanos, u8)>,
    /// The arrival of its latest report.
    reported_at: Nanos,
    /// True from enough recent late responses until chance explains those that remain.
    pub(crate) is_often_late: bool,
    /// The shortest time that it has taken to respond.
    quickest: Option<Duration>,
    /// The times at which its latest late responses were due, oldest first.
    late: [Option<Nanos>; MAX_LATE_RESPONSES],
    /// The least lead of the leader's clock over its timestamps in milliseconds, in the previous and in this period.
    lags: [Option<i64>; 2],
    lag_period_start: Nanos,
}

impl Condition {
    /// Records a report. The leader has run without a pause for the time `attentive`.
    pub(crate) fn record_report(&mut self, report: &Report, attentive: Duration, now: Nanos) {
        let previous = core::mem::replace(&mut self.reported_at, now);
        self.health = report.health;
        if now - self.lag_period_start >= LAG_PERIOD {
            (self.lags, self.lag_period_start) = ([self.lags[1], None], now);
        }
        let lag = (now.0 / 1_000_000) as i64 - (report.timestamp.at.0 / 1_000_000) as i64;
        self.lags[1] = Some(self.lags[1].map_or(lag, |least| least.min(lag)));
        let delay_ms = self.lag_ms().map_or(0, |least| lag.abs_diff(least));
        if Duration::from_millis(delay_ms).min(attentive) > HELD_UP_AFTER {
            self.count_once(now);
        }
        if let Some(((since, counted @ 0), quickest)) = self.awaited.as_mut().zip(self.quickest)
            && previous > *since + quickest
            && (now - (*since + quickest)).min(attentive) >= LATE_WHILE_RUNNING_AFTER
        {
            *counted = 1;
            self.count_once(now);
        }
    }

    /// Counts a late message, unless the same lost packet may have counted already.
    fn count_once(&mut self, now: Nanos) {
        if self.late[MAX_LATE_RESPONSES - 1].is_none_or(|last| now - last > HELD_UP_AFTER) {
            self.count(now);
        }
    }

    fn count(&mut self, now: Nanos) {
        self.late.rotate_left(1);
        self.late[MAX_LATE_RESPONSES - 1] = Some(now);
    }

    pub(crate) fn record_proposal(&mut self, now: Nanos) {
        self.awaited.get_or_insert((now, 0));
    }

    pub(crate) fn record_response(&mut self, now: Nanos) {
        if let Some((since, _)) = self.awaited.take() {
            self.quickest = Some(
                self.quickest
                    .map_or(now - since, |least| least.min(now - since)),
            );
        }
    }

    /// Counts a response that is overdue. With `is_excused` the leader itself was held up, and it does not count.
    pub(crate) fn check_response(&mut self, is_excused: bool, now: Nanos) {
        let Some(((since, counted), quickest)) = self.awaited.as_mut().zip(self.quickest) else {
            return;
        };
        let delay = (now - *since).saturating_sub(quickest);
        let while_running = (self.reported_at - *since)
            .saturating_sub(quickest)
            .as_millis()
            / LATE_AGAIN_AFTER.as_millis();
        let due = u8::from(delay > LATE_AFTER)
            + u8::from(delay > VERY_LATE_AFTER)
            + while_running.min(MAX_LATE_RESPONSES as u128) as u8;
        if is_excused {
            *counted = u8::MAX;
        } else if *counted < due {
            *counted += 1;
            self.count(now);
        }
    }

    /// Judges the late responses within a time, and returns their number.
    pub(crate) fn judge(&mut self, within: Duration, now: Nanos) -> usize {
        let late = self.late_responses(within, now);
        self.is_often_late = late == MAX_LATE_RESPONSES
            || (self.health.has_doubted_its_link && late >= LATE_RESPONSES_AFTER_DOUBT)
            || (self.is_often_late && late > CHANCE_DELAYS);
        late
    }

    /// Returns the number of late responses within a time, at most [`MAX_LATE_RESPONSES`].
    pub(crate) fn late_responses(&self, within: Duration, now: Nanos) -> usize {
        self.late
            .iter()
            .flatten()
            .filter(|at| now - **at <= within)
            .count()
    }

    /// Returns the time for which a proposal has been without a response.
    pub(crate) fn wait(&self, now: Nanos) -> Duration {
        self.awaited
            .map_or(Duration::ZERO, |(since, _)| now - since)
    }

    /// Returns the lead of the leader's clock over the member's boot clock, in milliseconds.
    pub(crate) fn lag_ms(&self) -> Option<i64> {
        self.lags.into_iter().flatten().min()
    }

    /// Returns the member's wall clock at the zero of the leader's clock, in milliseconds since 1970.
    pub(crate) fn wall_clock_ms(&self) -> Option<i64> {
        Some(self.health.boot_unix_ms?.saturating_sub(self.lag_ms()?))
    }
}

/// The time for which a late response counts, in leases. Proposals come ten times in a lease.
const LATE_FOR_LEASES: u32 = 4;
/// The delay of the leader's own tick from which it blames no member for a late response.
const MAX_TICK_DELAY: Duration = Duration::from_millis(100);
/// The delay of that tick from which it blames the network for no short delay.
const MAX_TICK_JITTER: Duration = Duration::from_millis(20);
/// The error with which the leader measures a clock. A host within [`MAX_CLOCK_SKEW`] is never named.
const CLOCK_ERROR: Duration = Duration::from_millis(200);

/// The result of the latest comparison.
#[derive(Clone, Debug, Default)]
pub(super) struct Comparison {
    at: Nanos,
    /// The latest comparison that was not on time.
    paused_at: Nanos,
    /// The median of the wall clocks at the zero of the leader's clock, in milliseconds since 1970.
    median_ms: Option<i64>,
    /// True if most other members respond in time, so that the leader's own link is not the cause of late responses.
    is_own_link_sound: bool,
}

/// The condition of a member, for operators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberHealth {
    /// The facts in its latest report.
    pub reported: HostHealth,
    /// True if this leader has waited longer than a lease for the next one.
    pub is_silent: bool,
    /// True if its latest report said that its daemon is stopping.
    pub is_stopping: bool,
    /// True if it has not responded to proposals for a lease.
    pub is_deaf: bool,
    /// The result of its comparison with other members.
    pub verdict: HostVerdict,
    /// The difference of its wall clock from the median, in milliseconds.
    pub clock_offset_ms: Option<i64>,
}

/// Returns true if clocks with this difference, in milliseconds, cannot both be right.
fn is_wrong(offset_ms: i64) -> bool {
    Duration::from_millis(offset_ms.unsigned_abs()) > MAX_CLOCK_SKEW + CLOCK_ERROR
}

/// Returns the median of the clocks. Two are enough if they agree, since the median with any third lies between them.
fn median_ms(clocks: &mut [i64]) -> Option<i64> {
    match *clocks {
        [] | [_] => None,
        [one, other] => (!is_wrong(one.saturating_sub(other))).then(|| one.midpoint(other)),
        _ => Some(*clocks.select_nth_unstable(clocks.len() / 2).1),
    }
}

impl Leader {
    /// Counts overdue responses and finds the median clock. Steps down if most members respond late, since another
    /// host may have a better link to them.
    pub(super) fn compare_members(&mut self, now: Nanos) {
        if self.attentive_for(now).is_zero() {
            self.comparison.paused_at = now;
        }
        let before = core::mem::replace(&mut self.comparison.at, now);
        let is_excused = self.period.is_long() || now - before > self.timing.tick + MAX_TICK_DELAY;
        let (lease, within) = (self.timing.lease, self.timing.lease * LATE_FOR_LEASES);
        let (mut others, mut punctual, mut lossy) = (0, 0, 0);
        let mut clocks = Vec::new();
        for (node, member) in &mut self.roster.members {
            let condition = &mut *member.condition;
            condition.check_response(is_excused, now);
            let late = condition.judge(within, now);
            if member.last_report.is_none_or(|last| now - last.at > lease) {
                continue;
            }
            clocks.extend(condition.wall_clock_ms());
            if *node != self.node {
                others += 1;
                punctual += usize::from(late <= CHANCE_DELAYS);
                lossy += usize::from(condition.is_often_late);
            }
        }
        self.comparison.median_ms = median_ms(&mut clocks)
            .filter(|_| clocks.len() > 2 || !self.rules.breaks(Mutation::TwoClocksIgnored));
        self.comparison.is_own_link_sound = punctual > 0 && 2 * punctual >= others;
        if lossy > 1 && 2 * lossy > others {
            self.step_down(StepDown::Isolated);
        }
    }

    /// Returns the time for which this leader has handled messages as they arrived.
    pub(super) fn attentive_for(&self, now: Nanos) -> Duration {
        let Comparison { at, paused_at, .. } = *self.comparison;
        match self.period.is_long() || now - at > self.timing.tick + MAX_TICK_JITTER {
            true => Duration::ZERO,
            false => now - paused_at,
        }
    }

    /// Records that a member has responded to a proposal.
    pub(super) fn record_response(&mut self, node: NodeId, now: Nanos) {
        if let Some(member) = self.roster.members.get_mut(&node) {
            member.condition.record_response(now);
        }
    }

    /// Returns the median of the wall clocks at the zero of a member's boot clock.
    pub(super) fn median_for(&self, member: &MemberState) -> Option<i64> {
        Some(
            self.comparison
                .median_ms?
                .saturating_add(member.condition.lag_ms()?),
        )
    }

    pub(super) fn health_of(&self, member: &MemberState, now: Nanos) -> MemberHealth {
        let condition = &*member.condition;
        let silence = now - member.heard_at;
        let is_silent = silence > self.timing.lease;
        let clocks = condition
            .wall_clock_ms()
            .zip(self.comparison.median_ms)
            .filter(|_| !is_silent && self.roster.members.len() >= MIN_COMPARED_CLOCKS);
        let clock_offset_ms = clocks.map(|(own, median)| own.saturating_sub(median));
        MemberHealth {
            reported: condition.health,
            is_silent,
            is_stopping: member.last_report.is_some_and(|last| last.is_stopping),
            is_deaf: !is_silent && condition.wait(now) > self.timing.lease + silence,
            verdict: HostVerdict {
                is_lossy: self.comparison.is_own_link_sound
                    && condition.is_often_late
                    && member.record.node != self.node,
                has_wrong_clock: clock_offset_ms.is_some_and(is_wrong),
            },
            clock_offset_ms,
        }
    }

    /// Returns the facts that decide about the partitions of a member's gates.
    pub(super) fn facts_of(&self, member: &MemberState, now: Nanos) -> HostFacts {
        HostFacts {
            is_drained: member.record.is_drained,
            zone: self.roster.zones.get(&member.record.node).copied(),
            verdict: self.health_of(member, now).verdict,
            is_suspect: self.late_responses(member, now) > CHANCE_DELAYS,
        }
    }

    fn late_responses(&self, member: &MemberState, now: Nanos) -> usize {
        member
            .condition
            .late_responses(self.timing.lease * LATE_FOR_LEASES, now)
    }
}

//! The durations of the protocol, and the relations between them.

use core::time::Duration;

/// The assumed bound on the difference of two hosts' clock *rates*, in parts per thousand (ρ).
pub const DRIFT_PER_MILLE: u32 = 1;
/// The margin that is added to each wait for a lease on another clock, for the granularity of
/// clocks and timers.
const MARGIN: Duration = Duration::from_millis(20);
/// The number of renewals within a lease. So a lost renewal does no harm. With the default times, nodes still
/// have about 85 % of a lease at worst after their leader fails.
const RENEWALS_PER_LEASE: u32 = 10;

/// The durations of one fleet. Nodes may differ while the configuration is changed one node after
/// another: each proposal carries its lease, and `term` records the longest lease so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timing {
    /// The period of report, reallocation and grant: 10 ms to 10 s. A busy leader lengthens it.
    pub tick: Duration,
    /// The length of a lease (L): at least five ticks.
    pub lease: Duration,
}

impl Timing {
    /// 100 ms ticks, 2 s leases.
    pub const DEFAULT: Self = Self {
        tick: Duration::from_millis(100),
        lease: Duration::from_secs(2),
    };

    /// Returns the wait (W), on one clock, after which a lease that ran from an earlier instant on
    /// another clock has certainly ended: `L(1 + 2ρ) + 20 ms`.
    #[must_use]
    pub const fn lease_expiry_wait(self) -> Duration {
        lease_expiry_wait_for(self.lease)
    }

    /// Returns the interval between commits if nothing changes: at least a tick, or a short lease
    /// would be renewed again as soon as a renewal is acknowledged.
    #[must_use]
    pub fn renewal_period(self) -> Duration {
        (self.lease / RENEWALS_PER_LEASE).max(self.tick)
    }

    /// Returns the time after which an unanswered proposal is replaced by another: a round trip
    /// between continents, and a quarter of the time that a lost answer may cost.
    #[must_use]
    pub fn proposal_timeout(self) -> Duration {
        self.lease / 4
    }

    /// Returns [`max_period_for`] this lease, in ticks.
    #[must_use]
    pub fn max_period_ticks(self) -> u32 {
        self.ticks_in(max_period_for(self.lease)).max(1)
    }

    /// Returns the number of whole ticks in a duration.
    #[must_use]
    pub fn ticks_in(self, duration: Duration) -> u32 {
        let ticks = duration.as_nanos() / self.tick.as_nanos().max(1);
        u32::try_from(ticks).unwrap_or(u32::MAX)
    }

    /// Returns the time without a leader's message after which a voter reports it as lost. Leaders
    /// send a message in every tick, and a take-over has to end before leases do.
    #[must_use]
    pub fn leader_timeout(self) -> Duration {
        self.lease / 4
    }

    /// Returns the time without a commit after which a leader steps down (rule 9, *step-down*).
    #[must_use]
    pub fn step_down_timeout(self) -> Duration {
        self.lease / 2
    }

    /// Returns the time for which a new leader asks for promises. It covers the time for which
    /// voters abstain after their start.
    #[must_use]
    pub fn campaign_timeout(self, longest_lease: Duration) -> Duration {
        self.abstention(longest_lease) + self.step_down_timeout()
    }

    /// Returns the time for which a voter abstains after its start: W of the longest lease that any
    /// leader has used, since the lost register may cover such a lease.
    #[must_use]
    pub fn abstention(self, longest_lease: Duration) -> Duration {
        lease_expiry_wait_for(self.lease.max(longest_lease))
    }

    /// Returns the time without an answer after which a node gets no further leases until it
    /// answers.
    #[must_use]
    pub fn member_timeout(self) -> Duration {
        self.lease / 2
    }

    /// Returns the age from which an answer to a proposal no longer shows that a member lives. An idle fleet answers
    /// only once in a renewal period.
    #[must_use]
    pub fn max_answer_age(self) -> Duration {
        (self.renewal_period() + self.tick * 3).max(self.max_report_age())
    }

    /// Returns the age from which a report is ignored in the allocation.
    #[must_use]
    pub fn max_report_age(self) -> Duration {
        self.max_report_gap(None)
    }

    /// Returns the longest gap between two reports of a node after which its counters continue.
    /// `period` is the node's period if it is longer than a tick.
    #[must_use]
    pub fn max_report_gap(self, period: Option<Duration>) -> Duration {
        period.unwrap_or(self.tick).saturating_mul(5)
    }
}

/// Returns [`Timing::lease_expiry_wait`] for the lease of another leader.
#[must_use]
pub const fn lease_expiry_wait_for(lease: Duration) -> Duration {
    let drift = Duration::from_nanos(lease.as_nanos() as u64 / 1_000 * 2 * DRIFT_PER_MILLE as u64);
    lease.saturating_add(drift).saturating_add(MARGIN)
}

/// Returns the longest period of reports and plans. A lease is renewed once in a period, so it could end
/// between two reports with a longer one.
#[must_use]
pub fn max_period_for(lease: Duration) -> Duration {
    lease / 5
}

const _: () = {
    assert!(
        lease_expiry_wait_for(Timing::DEFAULT.lease).as_nanos() > Timing::DEFAULT.lease.as_nanos()
    );
    assert!(RENEWALS_PER_LEASE >= 2, "one renewal may be lost");
};

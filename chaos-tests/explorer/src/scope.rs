//! Bounds of an exploration: numbers of hosts, leaders and faults.

use std::{fmt, time::Duration};

use weir_coord_core::{rules::Rules, timing::Timing};
use weir_model::{
    Amount, Limit, LimitId, Nanos, NodeId, Policy, PolicyDocument, PolicyVersion, Revision, Scale,
    Units, UnitsPerSecond, policy::FleetSettings,
};

/// Steps until a fleet has settled; demand is known after two reports.
pub const SETTLING: u8 = 3;
/// Steps without a report in [`InitialState::Silent`]: one less than `forget_after`. Random steps are hardly ever
/// silent for so long.
pub const SILENT_STEPS: u8 = 5;
/// Maximum number of hosts in a scope.
pub const MAX_HOSTS: usize = 4;
/// Maximum number of terms in a scope.
pub const MAX_LEADERS: usize = 4;

/// Returns the version of the policy at an index of [`Scope::policies`].
#[must_use]
pub const fn version(index: u8) -> PolicyVersion {
    PolicyVersion(index as u64 + 1)
}

/// Returns the index of a version in [`Scope::policies`].
#[must_use]
pub const fn index_of_version(version: PolicyVersion) -> u8 {
    version.0.saturating_sub(1) as u8
}

/// Initial state of a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    /// The first leader has divided the budget, and no message is in flight.
    Settled,
    /// Like `Settled`, and every host has prepared the second policy.
    PolicyReady,
    /// Like `PolicyReady`, and all hosts have acknowledged it, but ZooKeeper does not have it yet.
    PolicyUnwritten,
    /// All but the last host have answered a proposal of the first leader. Then they have promised the second
    /// leader's term, which has started.
    Deposed,
    /// The last host has been silent for [`SILENT_STEPS`]. It has missed the second policy, if there is one.
    Silent,
}

/// Settings of the limit in one policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Rate and burst of the whole limit, in tokens.
    pub budget: u64,
    /// Rate and burst of each member's floor, in tokens.
    pub floor: u64,
    /// Units, at most as fine as [`FINEST`]. A limit whose units change gets a new bucket.
    pub scale: Scale,
}

/// The finest units of all policies; amounts of different policies are compared in them.
pub const FINEST: Scale = Scale { fraction_bits: 4 };

/// Bounds of one exploration.
#[derive(Clone, Debug)]
pub struct Scope {
    /// Name.
    pub name: &'static str,
    /// Description.
    pub about: &'static str,
    /// Initial state.
    pub initial_state: InitialState,
    /// Number of hosts.
    pub hosts: u8,
    /// Number of initial members, which are the first hosts.
    pub members: u8,
    /// Voters of the first term, and choices for later terms, as indices of hosts.
    pub voters: &'static [&'static [u8]],
    /// Maximum number of terms, including the first. Each has a leader that never stops.
    pub leaders: u8,
    /// Duration in steps of the clock.
    pub steps: u8,
    /// Length of a step.
    pub pace: Pace,
    /// Maximum number of restarted daemons. Their kernels keep running.
    pub restarts: u8,
    /// Maximum number of reboots. The kernel's leases are lost, its floors are on disk.
    pub reboots: u8,
    /// Maximum number of sessions that expire while the daemon runs on. It starts a new incarnation.
    pub sessions: u8,
    /// Maximum number of repeated messages.
    pub duplicates: u8,
    /// Maximum number of messages in flight from one leader to one host, and back. A further message replaces
    /// the oldest.
    pub capacity: u8,
    /// True if a daemon may pause between decision and installation.
    pub pauses: bool,
    /// True if reports may be late.
    pub late_reports: bool,
    /// True if answers may be late. Otherwise they arrive at once or never.
    pub late_answers: bool,
    /// True if hosts may read `term`, which fences older leaders.
    pub reads_term: bool,
    /// Maximum number of moves of demand to another host.
    pub shifts: u8,
    /// The limit in the first policy and in its successors.
    pub policies: &'static [Terms],
    /// Indices of the policies with `forget_after`, which is two leases.
    pub forgets_in: &'static [u8],
    /// Maximum number of members that are removed, running or powered off for good.
    pub removals: u8,
    /// True if writes to ZooKeeper may have unknown outcomes.
    pub unknown_outcomes: bool,
    /// True if non-members ask to join.
    pub joins: bool,
    /// True if a cut is complete once all hosts have acknowledged it, before ZooKeeper has it too. This holds
    /// if voters never lose their state.
    pub promises_early: bool,
    /// True to check only the budget (I1), and not the invariants behind it.
    pub budget_only: bool,
    /// Rules in force.
    pub rules: Rules,
}

/// Timing of the protocol in every scope.
pub const TIMING: Timing = Timing::DEFAULT;
/// Start of a scope.
const EPOCH: Nanos = Nanos(100_000_000_000);

/// Value of a host's boot clock right after a reboot.
const BOOT: Nanos = Nanos(1_000_000_000);

/// Number of steps in a lease. A leader stops after half a lease without a commit, so in longer steps no old
/// leader would survive. It repeats a proposal after a quarter of a lease, so reminders need shorter steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pace {
    /// Number of steps in a lease.
    pub steps_per_lease: u8,
}

impl Pace {
    /// The coarsest useful pace; most faults need few steps.
    pub const THIRDS: Self = Self { steps_per_lease: 3 };
    /// Fine enough for reminders.
    pub const SIXTHS: Self = Self { steps_per_lease: 6 };

    /// Returns the value of a host's clock.
    #[must_use]
    pub fn host_clock(self, step: u8) -> Nanos {
        EPOCH + self.passed(TIMING.lease, step)
    }

    /// Returns the value of a host's clock `steps` after its boot.
    #[must_use]
    pub fn boot_clock(self, steps: u8) -> Nanos {
        BOOT + self.passed(TIMING.lease, steps)
    }

    /// Returns the value of a leader's clock. It is as fast as the protocol allows, so W on this clock is
    /// exactly one lease on the hosts' clocks.
    #[must_use]
    pub fn leader_clock(self, step: u8) -> Nanos {
        EPOCH + self.passed(TIMING.lease_expiry_wait(), step)
    }

    fn passed(self, lease: Duration, steps: u8) -> Duration {
        lease * u32::from(steps) / u32::from(self.steps_per_lease)
    }
}

/// Returns the identity of a host.
#[must_use]
pub const fn node(index: u8) -> NodeId {
    NodeId::from_u128(index as u128 + 1)
}

/// Returns the index of a host.
#[must_use]
pub fn index_of(node: NodeId) -> u8 {
    u8::try_from(node.0.as_u128() - 1).expect("identities are made from indices")
}

impl Scope {
    /// Three voters, two leaders and one indivisible token. The only faults are delay, loss and reordering.
    pub const SMALL: Self = Self {
        name: "small",
        about: "one indivisible token, no floors",
        initial_state: InitialState::Settled,
        hosts: 3,
        members: 3,
        voters: &[&[0, 1, 2]],
        leaders: 2,
        steps: 3,
        pace: Pace::THIRDS,
        restarts: 0,
        reboots: 0,
        sessions: 0,
        duplicates: 0,
        capacity: 1,
        pauses: false,
        late_reports: false,
        late_answers: false,
        reads_term: false,
        shifts: 0,
        policies: &[Terms {
            budget: 1,
            floor: 0,
            scale: Scale { fraction_bits: 0 },
        }],
        forgets_in: &[],
        removals: 0,
        unknown_outcomes: false,
        joins: false,
        promises_early: false,
        budget_only: false,
        rules: Rules::ALL,
    };

    /// Returns the voters of a choice.
    #[must_use]
    pub fn voter_set(&self, choice: u8) -> Vec<NodeId> {
        let set = self.voters[usize::from(choice)];
        set.iter().copied().map(node).collect()
    }

    /// Returns the policy at an index.
    #[must_use]
    pub fn policy(&self, index: u8) -> Policy {
        Policy {
            fleet: FleetSettings {
                max_members: self.hosts.into(),
                forget_after: self.forgets_in.contains(&index).then_some(2 * TIMING.lease),
                ..FleetSettings::default()
            },
            limits: vec![self.limit(self.policies[usize::from(index)])].into(),
        }
    }

    /// Returns a policy with its version.
    #[must_use]
    pub fn document(&self, version: PolicyVersion) -> PolicyDocument {
        PolicyDocument {
            version,
            text: "".into(),
            policy: self.policy(index_of_version(version)),
        }
    }

    /// Returns the limit with these terms.
    #[must_use]
    pub fn limit(&self, terms: Terms) -> Limit {
        Limit {
            id: LIMIT,
            revision: Revision(terms.scale.fraction_bits.into()),
            floor: amount(terms.floor, terms.scale),
            ..Limit::strict("", terms.scale, amount(terms.budget, terms.scale))
        }
    }

    /// Returns the limit in a policy.
    #[must_use]
    pub fn limit_of(&self, version: PolicyVersion) -> Limit {
        self.limit(self.policies[usize::from(index_of_version(version))])
    }

    /// Returns the largest budget of these policies, in the [`FINEST`] units.
    #[must_use]
    pub fn largest_budget(&self, policies: std::ops::RangeInclusive<u8>) -> Amount {
        let budgets = policies.map(|index| self.policies[usize::from(index)].budget);
        amount(budgets.max().unwrap_or(0), FINEST)
    }

    /// Returns the maximum rounding error of a ledger above its budget, in the [`FINEST`] units. A leader
    /// that takes over from coarser units rounds up the holdings of each host.
    #[must_use]
    pub fn rounding(&self) -> Amount {
        let bits = self.policies.iter().map(|terms| terms.scale.fraction_bits);
        let coarsest = bits.clone().min().unwrap_or(0);
        let unit = 1 << (FINEST.fraction_bits - coarsest);
        let all = if bits.max() == Some(coarsest) {
            0
        } else {
            u64::from(self.hosts) * (unit - 1)
        };
        Amount {
            rate: UnitsPerSecond(all),
            burst: Units(all),
        }
    }
}

/// Identity of the only limit.
pub const LIMIT: LimitId = LimitId(1);

/// Returns an amount with `tokens` a second and a burst of `tokens`.
#[must_use]
pub const fn amount(tokens: u64, scale: Scale) -> Amount {
    let units = tokens << scale.fraction_bits;
    Amount {
        rate: UnitsPerSecond(units),
        burst: Units(units),
    }
}

/// Returns the rate and burst in tokens of an amount in the [`FINEST`] units.
#[must_use]
pub fn tokens(amount: Amount) -> String {
    let (rate, burst) = (
        FINEST.tokens_per_second(amount.rate),
        FINEST.tokens(amount.burst),
    );
    format!("{rate}/{burst}")
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: {} hosts, {} of them members, {} leaders, {} steps of a {}th of a lease, {} restarts, {} \
             reboots, {} new sessions, {} duplicates, {} moves of demand, {} policies, {} \
             removals, {} messages in flight each way",
            self.about,
            self.hosts,
            self.members,
            self.leaders,
            self.steps,
            self.pace.steps_per_lease,
            self.restarts,
            self.reboots,
            self.sessions,
            self.duplicates,
            self.shifts,
            self.policies.len(),
            self.removals,
            self.capacity,
        )?;
        let perhaps = [
            (self.pauses, "pauses"),
            (self.late_reports, "late reports"),
            (self.late_answers, "late answers"),
            (self.reads_term, "reads of `term`"),
            (self.joins, "joins"),
            (!self.forgets_in.is_empty(), "members that are forgotten"),
            (self.unknown_outcomes, "unknown outcomes of writes"),
        ];
        perhaps
            .iter()
            .filter(|(is_so, _)| *is_so)
            .try_for_each(|(_, what)| write!(f, ", {what}"))
    }
}

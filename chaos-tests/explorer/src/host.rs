//! A host: the core's decisions about its limits, a machine that holds grants, and a daemon that may pause between
//! decision and installation. Leases run on and other hosts continue meanwhile. One task of the daemon does all its work,
//! so it performs queued commands before it reads anything else.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use weir_coord_core::{
    follower::{Command, Follower, Grant},
    host::{HostConfig, HostLimits},
    member::HostUpdate,
    record::{MemberRecord, ReservedFloor},
};
use weir_model::{
    Amount, Generation, Incarnation, Nanos, PolicyVersion, Term,
    message::{FromNode, LimitReport, ProposalId, ToNode},
};

use crate::{
    leader::record,
    machine::{Machine, Running},
    scope::{FINEST, LIMIT, Pace, Scope, node},
};

/// One host.
#[derive(Clone, Debug, Hash)]
pub struct Host {
    /// Index.
    pub index: u8,
    /// The daemon's decisions.
    limits: HostLimits,
    /// Pace of its clock.
    pace: Pace,
    /// True if the host is powered off for good.
    pub is_off: bool,
    /// Kernel and disk, which outlive the daemon.
    machine: Machine,
    /// Queued commands, with the leader that receives the answer.
    stalled: VecDeque<(Command, u8)>,
    /// Step of the last boot, if it was recent. The boot clock restarted then.
    booted: Option<u8>,
    /// For the invariants: term of the last lease in the kernel.
    pub lease_term: Term,
    /// For the invariants: latest register of each term that any incarnation recorded.
    pub recorded: BTreeMap<Term, Generation>,
}

/// An event of a host.
#[derive(Clone, Debug)]
pub enum Event<'a> {
    /// A leader's message arrives.
    Arrives(&'a ToNode, u8),
    /// The daemon continues after a pause.
    Resumes,
    /// The daemon restarts.
    Restarts(NewIncarnation),
    /// The host reboots.
    Reboots(NewIncarnation),
    /// The daemon starts a new incarnation.
    StartsIncarnation(NewIncarnation),
    /// The host reads `term`.
    Reads(Term),
    /// The host prepares a policy.
    Prepares(PolicyVersion),
    /// The host reads which policy is active.
    ReadsPolicy(PolicyVersion),
    /// The host is powered off for good.
    PowersOffForGood,
}

/// State at the start of an incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NewIncarnation {
    /// Identity of the incarnation.
    pub incarnation: Incarnation,
    /// Current term.
    pub term: Term,
    /// Floor that the roster reserves for the host, in the [`FINEST`] units; `None` if it is not a member.
    pub reserved: Option<Amount>,
}

impl NewIncarnation {
    const fn update(self, abstention: Duration) -> HostUpdate {
        HostUpdate::StartIncarnation {
            incarnation: self.incarnation,
            term: self.term,
            abstention,
        }
    }
}

/// Starts a daemon. The roster covers the floors that its machine has saved.
fn start_daemon(index: u8, machine: &mut Machine, now: Nanos, scope: &Scope) -> HostLimits {
    let config = HostConfig {
        is_alone: false,
        node: node(index),
        rules: scope.rules,
        continues_as_member: true,
    };
    let active = machine.active.clone();
    let machine = &mut Running(machine, now);
    let mut limits = HostLimits::new(config, Some(active), machine, now);
    limits.set_alone(machine, now);
    limits
}

impl Host {
    /// Returns a host without any contact to a leader.
    #[must_use]
    pub fn new(index: u8, scope: &Scope) -> Self {
        let mut machine = Machine::new(scope);
        let pace = scope.pace;
        let now = pace.host_clock(0);
        let limits = start_daemon(index, &mut machine, now, scope);
        let mut host = Self {
            index,
            limits,
            pace,
            is_off: false,
            machine,
            stalled: VecDeque::new(),
            booted: None,
            lease_term: Term(0),
            recorded: BTreeMap::new(),
        };
        let first = HostUpdate::StartIncarnation {
            incarnation: Incarnation(u64::from(index) + 1),
            term: Term(0),
            abstention: Duration::ZERO,
        };
        host.update(first, now);
        host
    }

    fn update(&mut self, update: HostUpdate, now: Nanos) {
        let machine = &mut Running(&mut self.machine, now);
        self.limits.update(update, machine, now);
    }

    /// Returns the protocol core's follower.
    #[must_use]
    pub fn follower(&self) -> &Follower {
        let follower = self.limits.follower();
        follower.expect("every daemon has registered")
    }

    /// Returns the policy that the kernel enforces.
    #[must_use]
    pub const fn policy(&self) -> PolicyVersion {
        self.machine.active.version
    }

    /// Returns the value of the host's boot clock.
    #[must_use]
    pub fn clock(&self, step: u8) -> Nanos {
        self.booted.map_or_else(
            || self.pace.host_clock(step),
            |booted| self.pace.boot_clock(step.saturating_sub(booted)),
        )
    }

    /// Returns the amount that the host may spend now, in the [`FINEST`] units.
    #[must_use]
    pub fn effective(&self, step: u8) -> Amount {
        let now = self.clock(step);
        if now >= self.machine.membership_end {
            return Amount::ZERO;
        }
        let effective = self.machine.grant.effective(now);
        effective.rescaled_up(self.machine.limit().scale, FINEST)
    }

    /// Returns whether the host has a lease.
    #[must_use]
    pub fn is_leased(&self, step: u8) -> bool {
        let now = self.clock(step);
        let grant = self.machine.grant;
        now < grant.expires && grant.effective(now) != grant.floor
    }

    /// Returns whether commands are queued.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        !self.stalled.is_empty()
    }

    /// Handles an event. Returns messages, each with the leader that receives it.
    pub fn step(&mut self, event: &Event<'_>, step: u8, scope: &Scope) -> Vec<(u8, FromNode)> {
        let now = self.clock(step);
        let mut sent = Vec::new();
        match event {
            Event::Arrives(message, from) => {
                self.limits.handle((*message).clone(), now);
                self.remember();
                self.queue(*from);
                self.resume(!scope.pauses, now, &mut sent);
            }
            Event::Resumes => {
                self.perform_first(now, &mut sent);
                self.resume(!scope.pauses, now, &mut sent);
            }
            Event::Restarts(new_incarnation) => self.restart(*new_incarnation, step, scope),
            Event::Reboots(new_incarnation) => {
                self.machine.grant = Grant::floor(LIMIT, Amount::ZERO);
                if self.machine.membership_end != Nanos::NEVER {
                    self.machine.membership_end = Nanos::ZERO;
                }
                self.lease_term = Term(0);
                self.booted = Some(step);
                self.restart(*new_incarnation, step, scope);
                let member = new_incarnation.reserved.map(|reserved| MemberRecord {
                    floors: vec![ReservedFloor {
                        limit: LIMIT,
                        scale: FINEST,
                        amount: reserved,
                    }],
                    ..record(node(self.index))
                });
                self.update(HostUpdate::Member(member), self.clock(step));
            }
            Event::StartsIncarnation(new_incarnation) => {
                self.update(new_incarnation.update(Duration::ZERO), now);
            }
            Event::Reads(term) => self.update(HostUpdate::Promise(*term), now),
            Event::Prepares(policy) => {
                let machine = &mut Running(&mut self.machine, now);
                self.limits.prepare_policy(scope.document(*policy), machine);
            }
            Event::ReadsPolicy(policy) => {
                let machine = &mut Running(&mut self.machine, now);
                self.limits
                    .follow_policy(scope.document(*policy), machine, now);
            }
            Event::PowersOffForGood => {
                self.is_off = true;
                self.stalled.clear();
                self.machine.grant = Grant::floor(LIMIT, Amount::ZERO);
            }
        }
        sent
    }

    fn restart(&mut self, new_incarnation: NewIncarnation, step: u8, scope: &Scope) {
        self.stalled.clear();
        let now = self.clock(step);
        self.limits = start_daemon(self.index, &mut self.machine, now, scope);
        let lease = self.clock(step + self.pace.steps_per_lease) - now;
        self.update(new_incarnation.update(lease), now);
    }

    fn remember(&mut self) {
        if let Some(ProposalId { term, generation }) = self.follower().recorded() {
            let latest = self.recorded.entry(term).or_default();
            *latest = generation.max(*latest);
        }
    }

    fn queue(&mut self, reply_to: u8) {
        while let Some(command) = self.limits.poll_command() {
            self.stalled.push_back((command, reply_to));
        }
    }

    fn resume(&mut self, installs: bool, now: Nanos, sent: &mut Vec<(u8, FromNode)>) {
        while let Some((command, _)) = self.stalled.front() {
            let is_slow = !matches!(command, Command::Send(_));
            if is_slow && !installs {
                break;
            }
            self.perform_first(now, sent);
        }
    }

    fn perform_first(&mut self, now: Nanos, sent: &mut Vec<(u8, FromNode)>) {
        let Some((command, reply_to)) = self.stalled.pop_front() else {
            return;
        };
        let committed = match &command {
            Command::Install {
                grants,
                acknowledge: None,
            } => grants.last().copied(),
            _ => None,
        };
        let machine = &mut Running(&mut self.machine, now);
        let message = self.limits.perform(command, machine, now);
        sent.extend(message.map(|message| (reply_to, message)));
        if committed == Some(self.machine.grant) {
            self.lease_term = self.follower().seen().term;
        }
        let later = std::mem::take(&mut self.stalled);
        self.queue(reply_to);
        self.stalled.extend(later);
    }

    /// Returns the host's report. Demand is far above any budget or zero, and counters restart as after a
    /// reboot. Values that leaders only display are left out, since they would multiply equivalent states.
    #[must_use]
    pub fn report(&self, has_demand: bool, step: u8, scope: &Scope) -> FromNode {
        let mut report = self.follower().report(self.clock(step), &[]);
        report.seen = ProposalId::default();
        if scope.shifts > 0 {
            let offered = if has_demand {
                1_000 * u64::from(step)
            } else {
                0
            };
            report.limits = vec![LimitReport {
                limit: LIMIT,
                offered,
                admitted: offered,
                ..LimitReport::default()
            }];
        }
        FromNode::Report(report)
    }
}

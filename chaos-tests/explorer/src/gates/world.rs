//! The states of the scope, and the steps between them.

use std::{fmt, time::Duration};

use weir_coord_core::{partitions::Partitions, timing::Timing};
use weir_gate_core::GateId;
use weir_model::{
    Nanos, Term,
    partition::{HostGates, Row},
    time::nanos_of,
};
use weir_sim::Defect;

use super::engines::{Engines, Input, node};
use crate::fingerprint::{Numbered, fingerprint};

const TIMING: Timing = Timing::DEFAULT;
/// After one such step a gate is silent but has its lease. After two the lease has ended on every clock.
const CLOCK_STEP: Duration = Duration::from_millis(1_100);
const HOSTS: usize = 3;
/// Maximum number of commits until the first move.
const MAX_FORMING_COMMITS: usize = 10;

/// The numbers of steps that may follow the commit that begins a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HandOverScope {
    /// Commits, each after reports of any of owner and backup.
    pub commits: u8,
    /// Steps of all clocks.
    pub clock_steps: u8,
    /// Take-overs by the second leader.
    pub take_overs: u8,
    /// Restarts of owner or backup.
    pub restarts: u8,
}

impl HandOverScope {
    /// The name for command lines and reports.
    pub const NAME: &str = "hand-over";
    /// The bounds of `cargo xtask model`.
    pub const FULL: Self = Self {
        commits: 2,
        clock_steps: 2,
        take_overs: 1,
        restarts: 1,
    };
}

impl fmt::Display for HandOverScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            commits,
            clock_steps,
            take_overs,
            restarts,
        } = self;
        write!(
            f,
            "1 moving row, {HOSTS} gates, {commits} commits, {clock_steps} clock steps, {take_overs} take-over, {restarts} restart"
        )
    }
}

/// A step. A lease or a message that is never delivered is lost.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    /// The leader receives reports from the hosts that are not silent, and commits.
    Commit {
        is_silent: [bool; HOSTS],
    },
    /// The second leader begins, with the last committed table or with a later proposal.
    TakeOver {
        proposal: Option<[bool; HOSTS]>,
    },
    DeliverLease(usize),
    DeliverMessage {
        from: usize,
        to: usize,
    },
    Restart {
        host: usize,
        is_reported: bool,
    },
    AdvanceClocks,
}

/// The parts of states, by number.
pub(super) struct Parts {
    engines: Engines,
    leaders: Numbered<Partitions>,
    broken: Option<Defect>,
    /// The host that is neither owner nor backup at first. It reports always, its leases arrive at once, and its
    /// copies never do.
    spare: usize,
}

/// One state.
#[derive(Clone, Debug, Hash)]
pub(super) struct World {
    left: HandOverScope,
    now: Duration,
    leader: usize,
    gates: [usize; HOSTS],
    /// The gate whose end a host's node reports.
    ended: [Option<GateId>; HOSTS],
    /// Leases on their way, with their hosts.
    leases: Vec<(usize, usize)>,
    /// Messages on their way from one host's first gate to another's; `None` is the end of the link.
    links: [[Vec<Option<usize>>; HOSTS]; HOSTS],
}

/// Returns the first gate of a host.
const fn first_gate(host: usize) -> GateId {
    GateId(host as u64)
}

impl World {
    /// Returns the state in which the leases of a moving row are on their way.
    pub(super) fn moving(scope: HandOverScope, broken: Option<Defect>) -> (Self, Parts) {
        let engines = Engines::new(match broken {
            Some(Defect::Gate(mutation)) => Some(mutation),
            _ => None,
        });
        let mut parts = Parts {
            engines,
            leaders: Numbered::new(),
            broken,
            spare: HOSTS,
        };
        let mut leader = Partitions::new(Term(1), Defect::rules(broken));
        leader.set_row_count(1);
        let mut world = Self {
            left: scope,
            now: CLOCK_STEP,
            leader: parts.leaders.number(fingerprint(&leader), leader),
            gates: std::array::from_fn(|host| parts.engines.start(host, first_gate(host))),
            ended: [None; HOSTS],
            leases: Vec::new(),
            links: Default::default(),
        };
        for (host, peer) in pairs() {
            world.input(host, Input::Link(first_gate(peer)), &mut parts);
        }
        for _ in 0..MAX_FORMING_COMMITS {
            world.commit([false; HOSTS], &mut parts);
            let row = world.row(&parts);
            if row.is_moving {
                let is_spare = |&host: &usize| row.gates().all(|gate| gate.node != node(host));
                parts.spare = (0..HOSTS).find(is_spare).expect("a row names two hosts");
                world.deliver_spare_leases(&mut parts);
                return (world, parts);
            }
            while let Some(action) = { world.deliveries().next() } {
                world.apply(action, &mut parts);
            }
            if row.backup.is_some() {
                world.input(row.owner.id.0 as usize, Input::Leave, &mut parts);
            }
        }
        panic!("the row does not move: {:?}", world.row(&parts));
    }

    fn row(&self, parts: &Parts) -> Row {
        let table = parts.leaders.values[self.leader].proposed();
        table.expect("gates have reported").rows[0].1.clone()
    }

    /// Returns the hosts whose gates count the partition.
    pub(super) fn owners(&self, parts: &mut Parts) -> Vec<usize> {
        let is_owner = |&host: &usize| {
            parts
                .engines
                .step(self.gates[host], self.now, Input::Nothing)
                .is_owner
        };
        (0..HOSTS).filter(is_owner).collect()
    }

    fn deliveries(&self) -> impl Iterator<Item = Action> {
        let busy = pairs().filter(|&(from, to)| !self.links[from][to].is_empty());
        let messages = busy.map(|(from, to)| Action::DeliverMessage { from, to });
        (0..self.leases.len())
            .map(Action::DeliverLease)
            .chain(messages)
    }

    pub(super) fn actions(&self, parts: &Parts) -> Vec<Action> {
        let mut actions: Vec<_> = self.deliveries().collect();
        // After the last commit, time and restarts only end what gates hold.
        if self.left.commits == 0 {
            return actions;
        }
        let sets = (0..1 << HOSTS).map(|bits| std::array::from_fn(|host| bits >> host & 1 == 1));
        let silent = sets.filter(|is_silent: &[bool; HOSTS]| !is_silent[parts.spare]);
        actions.extend(silent.clone().map(|is_silent| Action::Commit { is_silent }));
        if self.left.take_overs > 0 {
            let proposals = silent.map(Some).chain([None]);
            actions.extend(proposals.map(|proposal| Action::TakeOver { proposal }));
        }
        for host in (0..HOSTS).filter(|&host| host != parts.spare && self.left.restarts > 0) {
            actions.extend([false, true].map(|is_reported| Action::Restart { host, is_reported }));
        }
        if self.left.clock_steps > 0 {
            actions.push(Action::AdvanceClocks);
        }
        actions
    }

    pub(super) fn apply(&mut self, action: Action, parts: &mut Parts) {
        match action {
            Action::Commit { is_silent } => {
                self.left.commits -= 1;
                self.commit(is_silent, parts);
            }
            Action::TakeOver { proposal } => {
                self.left.take_overs -= 1;
                let mut leader = Partitions::new(Term(2), Defect::rules(parts.broken));
                let last = match proposal {
                    Some(is_silent) => self.propose(is_silent, parts),
                    None => parts.leaders.values[self.leader].clone(),
                };
                leader.adopt(last.proposed().expect("gates have reported"));
                leader.begin(TIMING.lease, Nanos(nanos_of(self.now)));
                self.leader = parts.leaders.number(fingerprint(&leader), leader);
            }
            Action::DeliverLease(index) => {
                let (host, lease) = self.leases.remove(index);
                self.input(host, Input::Lease(lease), parts);
            }
            Action::DeliverMessage { from, to } => {
                let (peer, message) = (first_gate(from), self.links[from][to].remove(0));
                let input = message.map_or(Input::Unlink(peer), |one| Input::Receive(peer, one));
                self.input(to, input, parts);
            }
            Action::Restart { host, is_reported } => {
                self.left.restarts -= 1;
                self.ended[host] = is_reported.then(|| first_gate(host));
                self.gates[host] = parts.engines.start(host, first_gate(host + HOSTS));
                self.leases.retain(|&(to, _)| to != host);
                for other in (0..HOSTS).filter(|&other| other != host) {
                    self.links[other][host].clear();
                    self.links[host][other].extend((other != parts.spare).then_some(None));
                }
            }
            Action::AdvanceClocks => {
                self.left.clock_steps -= 1;
                self.now += CLOCK_STEP;
                (0..HOSTS).for_each(|host| self.input(host, Input::Tick, parts));
            }
        }
    }

    /// Returns the leader after reports and its next proposal.
    fn propose(&self, is_silent: [bool; HOSTS], parts: &mut Parts) -> Partitions {
        let mut leader = parts.leaders.values[self.leader].clone();
        let now = Nanos(nanos_of(self.now));
        for host in (0..HOSTS).filter(|&host| !is_silent[host]) {
            let step = parts
                .engines
                .step(self.gates[host], self.now, Input::Nothing);
            let gates = HostGates {
                reports: vec![step.report.clone()],
                ended: self.ended[host].into_iter().collect(),
            };
            leader.record(node(host), Default::default(), &gates, TIMING, now);
        }
        leader.update(|_| true, TIMING, now);
        leader.propose(TIMING, now);
        leader
    }

    fn commit(&mut self, is_silent: [bool; HOSTS], parts: &mut Parts) {
        let mut leader = self.propose(is_silent, parts);
        leader.commit(|_, lease| {
            let host = (0..HOSTS).find(|&host| parts.engines.gate(self.gates[host]) == lease.gate);
            let lease = parts.engines.leases.number(fingerprint(&lease), lease);
            self.leases.extend(host.map(|host| (host, lease)));
        });
        self.leases.sort_unstable();
        self.leases.dedup();
        self.deliver_spare_leases(parts);
        if self.left.commits > 0 {
            self.leader = parts.leaders.number(fingerprint(&leader), leader);
        } else {
            // States that differ only in these have the same future.
            (self.leader, self.ended) = (0, [None; HOSTS]);
            (self.left.take_overs, self.left.restarts) = (0, 0);
        }
    }

    fn deliver_spare_leases(&mut self, parts: &mut Parts) {
        while let Some(index) = self
            .leases
            .iter()
            .position(|&(host, _)| host == parts.spare)
        {
            self.apply(Action::DeliverLease(index), parts);
        }
    }

    fn input(&mut self, host: usize, input: Input, parts: &mut Parts) {
        let step = parts.engines.step(self.gates[host], self.now, input);
        self.gates[host] = step.state;
        for &(gate, message) in &step.sent {
            let to = gate.0 as usize;
            // A repeated request asks for nothing new.
            let is_repeated = self.links[host][to].contains(&Some(message));
            let is_linked =
                parts.engines.gate(self.gates[to]) == gate && ![host, to].contains(&parts.spare);
            if is_linked && !is_repeated {
                self.links[host][to].push(Some(message));
            }
        }
    }
}

/// Returns all ordered pairs of different hosts.
fn pairs() -> impl Iterator<Item = (usize, usize)> {
    let all = (0..HOSTS).flat_map(|one| (0..HOSTS).map(move |other| (one, other)));
    all.filter(|(one, other)| one != other)
}

//! A leader and its nodes: the protocol's real core and its wire format, without a network.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, bail};
use weir_coord_core::{
    follower::{Command as NodeCommand, Follower},
    leader::{Command, Input, Leader},
    timing::Timing,
};
use weir_model::{
    Amount, LimitId, Nanos, NodeId, Policy,
    message::{FromNode, ToNode},
    partition::PARTITIONS,
};
use weir_sim::rng::Rng;

use crate::{
    gates::SimulatedGate, load::Load, processor::thread_time, start::InitialFleet, wire::Wire,
};

const TICK: Duration = Timing::DEFAULT.tick;
/// Maximum number of message rounds in a tick; more indicate an endless exchange.
const MAX_ROUNDS: usize = 50;

pub(crate) struct Fleet {
    policy: Policy,
    leader: Leader,
    followers: Vec<Follower>,
    wires: Vec<Wire>,
    /// The gate of each node, or none.
    gates: Vec<SimulatedGate>,
    index_of: BTreeMap<NodeId, usize>,
    voters: Vec<NodeId>,
    pub(crate) load: Load,
    now: Nanos,
    /// The leader's work in the previous tick.
    work: Duration,
}

/// CPU time of the leader in one tick.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaderTime {
    /// Time from encoded reports to encoded proposals; `None` in a tick without reports, if the leader has
    /// lengthened the period.
    pub(crate) tick: Option<Duration>,
    /// Time for everything later in the tick: acknowledgements, commits and further proposals.
    pub(crate) answers: Duration,
}

impl Fleet {
    pub(crate) fn new(nodes: usize, limits: usize, changing: u32) -> Self {
        let start = InitialFleet::new(nodes, limits);
        let now = Nanos(1_000_000_000_000);
        let ids = &start.nodes;
        Self {
            leader: Leader::new(start.term_start(), Timing::DEFAULT, now),
            followers: start.followers().collect(),
            wires: ids.iter().map(|_| Wire::default()).collect(),
            gates: Vec::new(),
            index_of: ids.iter().copied().zip(0..).collect(),
            voters: start.voters,
            load: Load::new(&start.policy, nodes, changing),
            policy: start.policy,
            now,
            work: Duration::ZERO,
        }
    }

    pub(crate) fn start_gates(&mut self) {
        let mut rng = Rng::new(1);
        let gate = |&node| SimulatedGate::new(node, rng.below(u64::MAX));
        self.gates = self.index_of.keys().map(gate).collect();
    }

    /// Returns true if no gate has more than twice its part of the partitions, and each of these has a backup.
    pub(crate) fn has_spread_partitions(&self) -> bool {
        let gates = self.leader.gates(self.now);
        let most = 2 * PARTITIONS.div_ceil(self.gates.len());
        let backups: usize = gates.iter().map(|gate| gate.backups as usize).sum();
        gates.iter().all(|gate| gate.partitions as usize <= most)
            && (backups == PARTITIONS || gates.len() == 1)
    }

    /// Returns the bytes of each voter except the leader's own node, and of each other node.
    pub(crate) fn bytes(&self) -> (Vec<u64>, Vec<u64>) {
        let (mut voters, mut others) = (Vec::new(), Vec::new());
        for (node, index) in self.index_of.iter().skip(1) {
            let bytes = self.wires[*index].bytes;
            if self.voters.contains(node) {
                voters.push(bytes);
            } else {
                others.push(bytes);
            }
        }
        (voters, others)
    }

    /// Returns the largest distance of a node's share from its optimum for a limit, as a part of the rate.
    pub(crate) fn distance(&self, limit: usize) -> f64 {
        let limit_of = &self.policy.limits[limit];
        let share = |node: usize| {
            self.granted(node, limit_of.id).rate.0 as f64 / limit_of.budget.rate.0 as f64
        };
        (0..self.followers.len())
            .map(|node| (share(node) - self.load.best(limit, node)).abs())
            .fold(0.0, f64::max)
    }

    fn granted(&self, node: usize, limit: LimitId) -> Amount {
        let held = self.followers[node].held().find(|held| held.limit == limit);
        held.map_or(Amount::ZERO, |held| held.effective(self.now))
    }

    /// Returns the time between two reports.
    pub(crate) fn period(&self) -> Duration {
        self.followers[0].report_period().unwrap_or(TICK)
    }

    /// Performs one tick of the leader and all nodes.
    pub(crate) fn tick(&mut self) -> Result<LeaderTime> {
        self.now = self.now + TICK;
        let mut up = Vec::with_capacity(self.followers.len());
        for (node, follower) in self.followers.iter_mut().enumerate() {
            if !follower.begin_report(self.now) {
                continue;
            }
            let held: BTreeMap<LimitId, Amount> = follower
                .held()
                .map(|held| (held.limit, held.effective(self.now)))
                .collect();
            let granted = |limit| held.get(&limit).copied().unwrap_or(Amount::ZERO);
            let period = follower.report_period().unwrap_or(TICK);
            let mut report = follower.report(self.now, self.load.pass(node, period, granted));
            if let Some(gate) = self.gates.get_mut(node) {
                report.gates = gate.report(self.now);
            }
            up.push((node, self.wires[node].up(FromNode::Report(report))));
        }
        let mut taken = LeaderTime::default();
        let work = std::mem::take(&mut self.work);
        let has_reports = !up.is_empty();
        let mut is_tick = true;
        for _ in 0..MAX_ROUNDS {
            let begun = thread_time()?;
            for (node, wire) in &up {
                let message = self.wires[*node].hear(wire)?;
                self.leader.handle(Input::FromNode(message), self.now);
            }
            if is_tick {
                self.leader.handle(Input::Tick(work), self.now);
            }
            let mut down = Vec::new();
            while let Some(command) = self.leader.poll_command() {
                match command {
                    Command::Send { to, message } => {
                        let node = self.index_of[&to];
                        down.push((node, self.wires[node].down(message)));
                    }
                    Command::StepDown(why) => bail!("the leader steps down: {why:?}"),
                    _ => {}
                }
            }
            let part = thread_time()? - begun;
            self.work += part;
            if is_tick {
                taken.tick = has_reports.then_some(part);
            } else {
                taken.answers += part;
            }
            is_tick = false;
            if down.is_empty() {
                return Ok(taken);
            }
            up.clear();
            for (node, wire) in down {
                let message = self.wires[node].listen(&wire)?;
                self.deliver(node, message, &mut up);
            }
        }
        bail!("the messages of a tick do not stop")
    }

    /// Delivers a message to a node, and appends its answers to `up`.
    fn deliver(&mut self, node: usize, message: ToNode, up: &mut Vec<(usize, Vec<u8>)>) {
        if let ToNode::Lease(lease) = &message {
            return self.gates[node].accept(lease);
        }
        let follower = &mut self.followers[node];
        follower.handle(message, self.now);
        while let Some(command) = follower.poll_command() {
            match command {
                NodeCommand::Install {
                    grants,
                    acknowledge,
                } => follower.installed(&grants, acknowledge, self.now),
                NodeCommand::Send(message) => up.push((node, self.wires[node].up(message))),
                NodeCommand::ActivatePolicy(_)
                | NodeCommand::SetHotKeys(_)
                | NodeCommand::SetUnleasedShare(_)
                | NodeCommand::SetMembershipEnd(_) => {}
            }
        }
    }
}

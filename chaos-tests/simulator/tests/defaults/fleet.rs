//! A leader and its hosts with real buckets, which receive single packets. Messages arrive at once.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use weir_coord_core::{
    host::{HostConfig, HostLimits},
    leader::{Command, Input, Leader, TermStart},
    member::HostUpdate,
    record::{MemberRecord, PolicyRecord, StoreOutcome, TermRecord},
    report_filter::ReportFilter,
    rules::Rules,
    timing::Timing,
};
use weir_model::{
    Incarnation, Limit, LimitId, Nanos, NodeId, Policy, PolicyDocument, PolicyVersion, Term,
    message::{FromNode, LimitReport},
};
use weir_sim::{machine::Machine, rng::Rng};

const TICK: Duration = Timing::DEFAULT.tick;

struct Host {
    limits: HostLimits,
    machine: Machine,
    filter: ReportFilter,
    counters: BTreeMap<LimitId, LimitReport>,
    incarnation: Incarnation,
}

/// See the [module](self).
pub(super) struct Fleet {
    pub(super) leader: Leader,
    hosts: Vec<Host>,
    policy: PolicyDocument,
    /// The hosts that neither send nor receive messages.
    pub(super) cut_off: BTreeSet<usize>,
    /// True if hosts receive proposals, but their acknowledgements are lost.
    pub(super) loses_acks: bool,
    pub(super) now: Nanos,
    rng: Rng,
}

fn node(host: usize) -> NodeId {
    NodeId::from_u128(host as u128 + 1)
}

fn member(host: usize) -> MemberRecord {
    MemberRecord {
        node: node(host),
        name: host.to_string(),
        weight: 1,
        floors: Vec::new(),
        is_drained: false,
        is_powered_off: false,
        membership_lease: None,
    }
}

fn document(version: PolicyVersion, limits: &[Limit]) -> PolicyDocument {
    PolicyDocument {
        version,
        text: "".into(),
        policy: Policy {
            limits: limits.to_vec().into(),
            ..Policy::default()
        },
    }
}

impl Fleet {
    /// Returns a formed fleet without limits.
    pub(super) fn new(hosts: usize, seed: u64) -> Self {
        let now = Nanos(1 << 40);
        let policy = document(PolicyVersion(1), &[]);
        let term_start = TermStart {
            node: node(0),
            record: TermRecord {
                term: Term(1),
                ..TermRecord::NO_LEADER
            },
            members: Vec::new(),
            policy: (policy.version, policy.policy.clone()),
            in_force: PolicyRecord::settled(policy.version),
        };
        let mut fleet = Self {
            leader: Leader::new(term_start, Timing::DEFAULT, now),
            hosts: Vec::new(),
            policy,
            cut_off: BTreeSet::new(),
            loses_acks: false,
            now,
            rng: Rng::new(seed),
        };
        fleet.add_hosts(hosts);
        fleet
    }

    /// Lets further hosts join.
    pub(super) fn add_hosts(&mut self, count: usize) {
        for host in self.hosts.len()..self.hosts.len() + count {
            let mut machine = Machine::new(self.policy.clone());
            self.hosts.push(Host {
                limits: self.start_limits(host, &mut machine),
                machine,
                filter: ReportFilter::default(),
                counters: BTreeMap::new(),
                incarnation: Incarnation(0),
            });
            self.register(host);
            self.tell(Input::Join(member(host)));
        }
        self.idle(5);
        for host in 0..self.hosts.len() {
            self.read_roster(host);
        }
    }

    /// Restarts the daemon of a host, and perhaps its kernel.
    pub(super) fn restart(&mut self, host: usize, reboots: bool) {
        let fresh = Machine::new(self.policy.clone());
        let mut machine = std::mem::replace(&mut self.hosts[host].machine, fresh);
        if reboots {
            machine.lose_power();
        }
        self.hosts[host].limits = self.start_limits(host, &mut machine);
        self.hosts[host].machine = machine;
        self.register(host);
        self.read_roster(host);
    }

    fn start_limits(&self, host: usize, machine: &mut Machine) -> HostLimits {
        machine.now = self.now;
        let config = HostConfig {
            is_alone: false,
            node: node(host),
            rules: Rules::ALL,
            continues_as_member: machine.start_daemon(),
        };
        HostLimits::new(config, machine.saved().0.cloned(), machine, self.now)
    }

    fn register(&mut self, host: usize) {
        self.hosts[host].incarnation.0 += 1;
        let update = HostUpdate::StartIncarnation {
            incarnation: self.hosts[host].incarnation,
            term: Term(1),
            abstention: Duration::ZERO,
        };
        self.update(host, update);
    }

    fn read_roster(&mut self, host: usize) {
        let roster = self.leader.roster_records();
        self.update(host, HostUpdate::Member(Some(roster[host].clone())));
        self.update(host, HostUpdate::RosterSize(roster.len() as u32));
    }

    /// Passes a change to a host, as its member does.
    pub(super) fn update(&mut self, host: usize, update: HostUpdate) {
        let Host {
            limits, machine, ..
        } = &mut self.hosts[host];
        machine.now = self.now;
        limits.update(update, machine, self.now);
    }

    /// Stores the next policy. Hosts that are cut off prepare it too.
    pub(super) fn store(&mut self, limits: &[Limit]) {
        self.policy = document(self.policy.version.next(), limits);
        for host in &mut self.hosts {
            (host.limits).prepare_policy(self.policy.clone(), &mut host.machine);
        }
        self.tell(Input::Prepare(
            self.policy.version,
            self.policy.policy.clone(),
        ));
    }

    /// Stores the next policy, and runs until the leader has proposed it.
    pub(super) fn apply(&mut self, limits: &[Limit]) {
        self.store(limits);
        while self.hosts[0].limits.policy_version() != self.policy.version {
            self.tick();
        }
    }

    /// Takes up to this many packets from a host's bucket, and returns their number. No report shows them, so they
    /// move no share.
    pub(super) fn spend(&mut self, host: usize, limit: LimitId, packets: u64) -> u64 {
        let machine = &mut self.hosts[host].machine;
        let Some(active) = machine.active.policy.limit(limit) else {
            return packets;
        };
        let bits = active.scale.fraction_bits;
        machine.kernel.admit(limit, packets, bits, self.now)
    }

    /// Counts a packet. Returns 1 if it passes.
    fn receive(&mut self, host: usize, limit: LimitId) -> u64 {
        let passed = self.spend(host, limit, 1);
        let counted = self.hosts[host].counters.entry(limit).or_default();
        counted.offered += 1;
        counted.admitted += passed;
        counted.dropped += 1 - passed;
        passed
    }

    /// Empties the buckets of a limit, and returns the packets that each host had.
    pub(super) fn drain(&mut self, limit: LimitId) -> Vec<u64> {
        let hosts = 0..self.hosts.len();
        hosts.map(|host| self.spend(host, limit, 1 << 20)).collect()
    }

    /// Sends packets at random times, at these rates a second. Returns those sent and passed for each host.
    pub(super) fn send(&mut self, limit: LimitId, rates: &[f64], ticks: u64) -> Vec<(u64, u64)> {
        let mut counts = vec![(0, 0); rates.len()];
        for _ in 0..ticks {
            let start = self.now;
            for (host, rate) in rates.iter().enumerate() {
                let mut seconds = self.pause_s(*rate);
                while seconds < TICK.as_secs_f64() {
                    self.now = start + Duration::from_secs_f64(seconds);
                    counts[host].0 += 1;
                    counts[host].1 += self.receive(host, limit);
                    seconds += self.pause_s(*rate);
                }
            }
            self.now = start;
            self.tick();
        }
        counts
    }

    /// Returns the time between two packets of a Poisson process.
    fn pause_s(&mut self, rate: f64) -> f64 {
        let uniform = (self.rng.below(1 << 40) + 1) as f64 / ((1_u64 << 40) + 1) as f64;
        -uniform.ln() / rate
    }

    pub(super) fn idle(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.now = self.now + TICK;
        for number in 0..self.hosts.len() {
            if self.cut_off.contains(&number) {
                continue;
            }
            let host = &mut self.hosts[number];
            let rows = host.machine.active.policy.limits.iter().map(|limit| {
                let counted = host.counters.get(&limit.id).copied();
                LimitReport {
                    limit: limit.id,
                    ..counted.unwrap_or_default()
                }
            });
            let report = host.limits.report(self.now, &Vec::from_iter(rows));
            let report = host
                .filter
                .drop_predicted_rows(report.expect("it has registered"));
            self.tell(Input::FromNode(FromNode::Report(report)));
        }
        self.tell(Input::Tick(Duration::ZERO));
    }

    fn tell(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.leader.handle(input, self.now);
            while let Some(command) = self.leader.poll_command() {
                match command {
                    Command::Send { to, message } => {
                        let number = (0..).find(|host| node(*host) == to).expect("a host");
                        if self.cut_off.contains(&number) {
                            continue;
                        }
                        let host = &mut self.hosts[number];
                        host.machine.now = self.now;
                        host.limits.handle(message, self.now);
                        while let Some(command) = host.limits.poll_command() {
                            let reply = host.limits.perform(command, &mut host.machine, self.now);
                            inputs.extend(reply.filter(|_| !self.loses_acks).map(Input::FromNode));
                        }
                    }
                    Command::Admit(record) => inputs.push_back(Input::Admitted {
                        node: record.node,
                        outcome: StoreOutcome::Committed,
                    }),
                    _ => {}
                }
            }
        }
    }
}

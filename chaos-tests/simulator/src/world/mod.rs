//! Event loop: hosts, network, ZooKeeper and faults on one virtual clock.
//!
//! The modules below this one have the other methods of [`World`]:
//!
//! - [`daemon`], `follower` and `member` perform the core's commands;
//! - [`injection`], [`churn`] and `data_loss` inject faults, and `recovery` repairs them and checks guarantee 8;
//! - [`checks`] checks the invariants in every step, independently of the protocol;
//! - [`gates`] adds gates with request limits, their faults and their oracle;
//! - [`floods`] sends single packets to a limit that prefers known sources, and checks its guarantees;
//! - `region` enforces a portion of worldwide limits;
//! - [`scenario`] has helpers for scripted runs.

pub mod checks;
pub mod churn;
pub mod daemon;
mod data_loss;
pub mod floods;
mod follower;
mod foreign_hosts;
pub mod gates;
pub mod injection;
pub mod keys;
mod leader_work;
pub mod measurement;
mod member;
mod packet_loans;
mod recovery;
pub(crate) mod region;
pub mod scenario;
pub mod sickness;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, VecDeque},
    time::Duration,
};

use weir_coord_core::{member::VoterAnswer, record::TermRecord};
use weir_gate_core::GateId;
use weir_model::{
    Nanos, NodeId, Policy, PolicyVersion, Term,
    message::{FromNode, ToNode},
};

use self::{
    floods::Floods,
    foreign_hosts::ForeignHost,
    gates::state::{GateEvent, Gates},
    region::Region,
};
use crate::{
    faults::{CHECKED_TICKS, Faults, RARITIES},
    host::{Host, Work},
    kernel::Clock,
    limits::Policies,
    load::{Load, Pattern},
    mutation::Defect,
    network::{Network, Stream},
    oracle::Oracle,
    rng::Rng,
    settings::{START_TIME, STEP, Settings, TIMING},
    source::{Source, sources},
    zookeeper::{Answer, Request, ZooKeeper},
};

/// Maximum number of stored log lines; older ones are dropped. It suffices for a minute of a small fleet.
const LOG_LINES: usize = 500_000;
/// Maximum drift of one clock: half of the declared drift, so that two clocks differ by at most all of it.
const DRIFT_PPM: u64 = 500;

/// A scheduled event.
#[derive(Clone, Debug)]
pub enum Event {
    /// Traffic arrives at all hosts.
    Step,
    /// Tick of a daemon.
    Tick {
        /// Host.
        host: usize,
        /// Number of the daemon on this host.
        epoch: u64,
    },
    /// Arrival of a message.
    Arrival {
        /// Index of the sender.
        from: usize,
        /// Index of the recipient.
        to: usize,
        /// The message.
        message: Message,
    },
    /// Arrival of a request at ZooKeeper.
    Request {
        /// Host.
        host: usize,
        /// Number of the daemon on this host.
        epoch: u64,
        /// Session of the request.
        session: u64,
        /// The request.
        request: Box<Request>,
        /// The daemon no longer waits for the answer.
        is_abandoned: bool,
    },
    /// Arrival of ZooKeeper's answer; `None` if the outcome is unknown.
    Answer {
        /// Host.
        host: usize,
        /// Number of the daemon on this host.
        epoch: u64,
        /// The request.
        request: Box<Request>,
        /// The answer.
        answer: Option<Box<Answer>>,
    },
    /// A fired watch.
    Watch {
        /// Host.
        host: usize,
        /// Number of the daemon on this host.
        epoch: u64,
    },
    /// An event of a gate.
    Gate {
        /// The gate.
        gate: GateId,
        /// The event.
        event: GateEvent,
    },
    /// Start of a daemon.
    Boot {
        /// Host.
        host: usize,
    },
    /// End of a daemon's pause.
    Resume {
        /// Host.
        host: usize,
        /// Number of the daemon on this host.
        epoch: u64,
    },
}

/// A message between hosts.
#[derive(Clone, Debug)]
pub enum Message {
    /// Message to a leader.
    Up(Box<FromNode>),
    /// Message from a leader.
    Down(Box<ToNode>),
    /// Asks a voter about the leader of this term.
    Ask(Term),
    /// Answers `Ask`.
    Answer(Box<VoterAnswer>),
}

#[derive(Debug)]
struct Scheduled {
    at: Nanos,
    number: u64,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.number) == (other.at, other.number)
    }
}
impl Eq for Scheduled {}
impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// The state of a simulated fleet and its environment.
#[derive(Debug)]
pub struct World {
    /// Settings.
    pub settings: Settings,
    /// Virtual time; hosts see it through their clocks.
    pub now: Nanos,
    /// Source of all random choices.
    pub rng: Rng,
    /// A generator for sick hosts, so that the other faults of a seed do not depend on them.
    pub(crate) sickness_rng: Rng,
    /// Hosts.
    pub hosts: Vec<Host>,
    /// Index of each host by identity, also of those that were replaced.
    pub index_of_node: BTreeMap<NodeId, usize>,
    /// The zones of the hosts that have one, by index.
    pub zones: BTreeMap<usize, String>,
    /// The hosts whose state directories are those of another fleet.
    pub(crate) foreign_hosts: BTreeMap<usize, ForeignHost>,
    /// ZooKeeper servers.
    pub zookeeper: ZooKeeper,
    /// The latest copy of their data.
    pub(crate) backup: Option<ZooKeeper>,
    /// The `term` that they have lost, with the policy of that time, until it is repaired.
    pub(crate) lost_term: Option<TermRecord>,
    /// Network.
    pub network: Network,
    /// Faults and their counts.
    pub faults: Faults,
    /// Leased limits of the first policy.
    pub policy: Policy,
    /// Members that the operator removes, and whether they are powered off.
    pub removals: BTreeMap<usize, bool>,
    /// Work of each host since its last tick.
    pub(crate) work: Vec<Work>,
    /// Activates policies as soon as they are written, without waiting for prepared nodes.
    pub activates_at_once: bool,
    /// All policies of the run.
    pub policies: Policies,
    /// Traffic, by limit.
    pub loads: Vec<Load>,
    /// Traffic of single keys.
    pub sources: Vec<Source>,
    /// Single packets, which replace the loads in a run with a flood.
    pub(crate) floods: Option<Box<Floods>>,
    /// The fleet's part in a run with several regions.
    pub(crate) region: Option<Box<Region>>,
    /// Gates.
    pub gates: Gates,
    /// Oracle.
    pub oracle: Oracle,
    /// Last lines of the event log.
    pub log: VecDeque<String>,
    /// Number of events.
    pub events: u64,
    queue: BinaryHeap<Reverse<Scheduled>>,
    steps: u64,
}

impl World {
    /// Returns a fleet whose daemons start one after the other.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        let mut policies = match settings.preferring_rate {
            Some(rate) => Policies::preferring(settings.nodes, rate),
            None => Policies::new(
                settings.nodes,
                settings.slow,
                settings.keys,
                settings.spares,
                settings.has_room_later,
            ),
        };
        if settings.keeps {
            policies.keep_first_limit();
        }
        Self::with_policies(settings, policies)
    }

    fn with_policies(settings: Settings, policies: Policies) -> Self {
        let mut rng = Rng::new(settings.seed);
        let sources = sources(&policies.of(PolicyVersion(1)).limits);
        let mut policy = policies.of(PolicyVersion(1)).clone();
        policy.limits = policies.leased(PolicyVersion(1)).to_vec().into();
        let now = START_TIME;
        let kernel_fault = Defect::kernel(settings.broken);
        let hosts: Vec<Host> = (0..settings.nodes)
            .map(|number| {
                let drift = rng.below(2 * DRIFT_PPM + 1) as i64 - DRIFT_PPM as i64;
                let shown = Nanos(1_000_000_000 * rng.below(1_000_000));
                let clock = Clock::new(now, shown, drift);
                let id = NodeId::from_u128(number as u128 + 1);
                let first = policies.document(PolicyVersion(1)).clone();
                let mut host = Host::new(id, clock, policy.limits.len(), first);
                host.machine.kernel.fault = kernel_fault;
                host
            })
            .collect();
        let pattern = settings
            .pattern
            .unwrap_or(Pattern::ALL[rng.index(Pattern::ALL.len())]);
        let loads = policy
            .limits
            .iter()
            .map(|limit| {
                let budget = limit.budget.rate.0 >> limit.scale.fraction_bits;
                Load::new(pattern, settings.nodes, budget)
            })
            .collect();
        let network = Network::new(settings.faults);
        let faults = Faults {
            rarity: RARITIES[rng.index(RARITIES.len())],
            ..Faults::default()
        };
        let activates_at_once = rng.one_in(3);
        let index_of_node = hosts.iter().map(|host| host.id).zip(0..).collect();
        let mut world = Self {
            now,
            rng,
            sickness_rng: Rng::new(settings.seed.rotate_left(32)),
            index_of_node,
            zones: BTreeMap::new(),
            foreign_hosts: BTreeMap::new(),
            zookeeper: ZooKeeper::new(),
            backup: None,
            lost_term: None,
            network,
            faults,
            gates: Gates::new(&settings),
            oracle: Oracle::new(&policy, &settings),
            policy,
            removals: BTreeMap::new(),
            work: vec![Work::default(); settings.nodes],
            activates_at_once,
            policies,
            sources,
            floods: None,
            region: None,
            loads,
            hosts,
            log: VecDeque::new(),
            events: 0,
            queue: BinaryHeap::new(),
            steps: 0,
            settings,
        };
        world.schedule(Duration::ZERO, Event::Step);
        for host in 0..world.hosts.len() {
            let after = world
                .rng
                .up_to_ms(if world.settings.faults { 3_000 } else { 200 });
            world.schedule(after, Event::Boot { host });
        }
        world
    }

    /// Runs to the end or to the first violation. Faults are then repaired, and the fleet has to recover.
    pub fn run(&mut self) {
        self.run_for_ticks(self.settings.ticks);
        if self.settings.faults {
            self.recover();
        }
    }

    /// Repairs all faults, and runs until the fleet must have recovered.
    pub fn recover(&mut self) {
        if self.oracle.violation.is_none() {
            self.repair_faults();
            self.run_for_ticks(self.settings.recovery_ticks() + CHECKED_TICKS);
        }
    }

    fn run_for_ticks(&mut self, ticks: u64) {
        self.run_until(self.now + TIMING.tick * u32::try_from(ticks).unwrap_or(u32::MAX));
    }

    /// Returns the number of ticks since the start.
    pub(crate) fn tick_number(&self) -> u64 {
        ((self.now - START_TIME).as_nanos() / TIMING.tick.as_nanos()) as u64
    }

    /// Runs until `end` or until the first violation.
    pub fn run_until(&mut self, end: Nanos) {
        while self.oracle.violation.is_none() {
            match self.queue.pop() {
                Some(Reverse(next)) if next.at <= end => {
                    self.deliver_packets(next.at);
                    self.now = next.at;
                    self.events += 1;
                    self.handle_event(next.event);
                }
                Some(next) => {
                    self.queue.push(next);
                    break;
                }
                None => break,
            }
        }
        if self.oracle.violation.is_none() {
            self.deliver_packets(self.now.max(end));
        }
        self.now = self.now.max(end);
    }

    /// Schedules an event.
    pub fn schedule(&mut self, after: Duration, event: Event) {
        self.steps += 1;
        self.queue.push(Reverse(Scheduled {
            at: self.now + after,
            number: self.steps,
            event,
        }));
    }

    /// Makes the scheduled events that meet a condition due now.
    pub(crate) fn hasten_events(&mut self, is_due: impl Fn(Nanos, &Event) -> bool) {
        let mut events = std::mem::take(&mut self.queue).into_vec();
        for Reverse(scheduled) in &mut events {
            if is_due(scheduled.at, &scheduled.event) {
                scheduled.at = self.now;
            }
        }
        self.queue = events.into();
    }

    /// Adds a line to the event log, if it is kept.
    pub fn note(&mut self, line: impl FnOnce() -> String) {
        if self.settings.logs {
            if self.log.len() == LOG_LINES {
                self.log.pop_front();
            }
            let line = format!(
                "{:.6} {}",
                (self.now - START_TIME).as_nanos() as f64 / 1e9,
                line()
            );
            self.log.push_back(line);
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Step => self.step(),
            Event::Boot { host } => self.boot(host),
            Event::Gate { gate, event } => self.handle_gate_event(gate, event),
            Event::Request {
                host,
                epoch,
                session,
                request,
                is_abandoned,
            } => self.handle_request(host, epoch, session, request, is_abandoned),
            Event::Arrival { from, to, message } => {
                if self.is_paused(to) {
                    let later = self.hosts[to].paused_until - self.now;
                    return self.schedule(later, Event::Arrival { from, to, message });
                }
                if let Some(later) = self
                    .network
                    .extra_delay(to, self.now)
                    .filter(|_| from != to)
                {
                    return self.schedule(later, Event::Arrival { from, to, message });
                }
                if self.network.connects(from, to, self.now) {
                    self.note(|| format!("{from} -> {to}: {message:?}"));
                    self.arrive(from, to, message);
                }
            }
            Event::Tick { host, epoch } if self.is_current(host, epoch) => {
                let next = self.hosts[host].clock.true_time(TIMING.tick);
                self.schedule(next, Event::Tick { host, epoch });
                if !self.is_paused(host) {
                    self.tick(host);
                }
            }
            Event::Answer {
                host,
                epoch,
                request,
                answer,
            } if self.is_current(host, epoch) => {
                if self.is_paused(host) {
                    let later = self.hosts[host].paused_until - self.now;
                    let event = Event::Answer {
                        host,
                        epoch,
                        request,
                        answer,
                    };
                    return self.schedule(later, event);
                }
                self.note(|| format!("{host}: ZooKeeper on {request:?}: {answer:?}"));
                self.handle_answer(host, *request, answer.map(|answer| *answer));
            }
            Event::Watch { host, epoch } if self.is_current(host, epoch) => {
                if self.is_paused(host) || !self.reaches_zookeeper(host) {
                    let later = self.hosts[host].paused_until - self.now;
                    let later = later.max(Duration::from_millis(100));
                    return self.schedule(later, Event::Watch { host, epoch });
                }
                self.handle_watch(host);
            }
            Event::Resume { host, epoch } if self.is_current(host, epoch) => {
                if self.is_paused(host) {
                    let later = self.hosts[host].paused_until - self.now;
                    return self.schedule(later, Event::Resume { host, epoch });
                }
                self.resume(host);
            }
            Event::Tick { .. }
            | Event::Answer { .. }
            | Event::Watch { .. }
            | Event::Resume { .. } => {}
        }
    }

    fn is_current(&self, host: usize, epoch: u64) -> bool {
        self.hosts[host].epoch == epoch && self.hosts[host].daemon.is_some()
    }

    /// Returns whether a daemon is paused.
    #[must_use]
    pub fn is_paused(&self, host: usize) -> bool {
        self.hosts[host].paused_until > self.now
    }

    /// Returns ZooKeeper's index in the network, after the last host.
    #[must_use]
    pub fn zookeeper_index(&self) -> usize {
        self.hosts.len()
    }

    /// Returns whether a host reaches a server with a quorum.
    #[must_use]
    pub fn reaches_zookeeper(&self, host: usize) -> bool {
        let zookeeper = self.zookeeper_index();
        self.zookeeper.down_until <= self.now
            && self.network.connects(host, zookeeper, self.now)
            && self.network.connects(zookeeper, host, self.now)
    }

    /// Sends a message, which the network may lose, delay or repeat.
    pub fn send(&mut self, from: usize, to: usize, message: &Message) {
        if !self.network.connects(from, to, self.now) {
            return;
        }
        let handshake = match message {
            Message::Down(_) if !self.network.is_attached(to, from, self.now) => return,
            Message::Up(_) | Message::Ask(_) if self.network.handshake_trips > 0 => self
                .network
                .handshake(from, to, matches!(message, Message::Up(_)), self.now),
            _ => Duration::ZERO,
        };
        let delays = if from == to {
            vec![Duration::from_micros(50)]
        } else {
            self.network.delays(&mut self.rng)
        };
        let stream = (Stream::OfNodes, from, to);
        let stall = self
            .network
            .retransmissions(stream, &mut self.sickness_rng, self.now);
        for delay in delays {
            let message = message.clone();
            self.schedule(
                handshake + delay + stall,
                Event::Arrival { from, to, message },
            );
        }
    }

    fn step(&mut self) {
        self.schedule(STEP, Event::Step);
        let steps_per_tick = (TIMING.tick.as_nanos() / STEP.as_nanos()) as u64;
        let step = self.oracle.steps;
        if step.is_multiple_of(steps_per_tick) {
            let tick = step / steps_per_tick;
            for (index, load) in self.loads.iter_mut().enumerate() {
                let hosts = &self.hosts;
                let dropped = |host: usize| {
                    let counters = hosts[host].counters[index];
                    let (offered, admitted) = counters.before;
                    counters.offered - offered > counters.admitted - admitted
                };
                load.advance(tick, dropped, &mut self.rng);
            }
            let hosts = self.hosts.len();
            for source in &mut self.sources {
                source.advance(tick, hosts, &mut self.rng);
            }
            for host in &mut self.hosts {
                for counters in &mut host.counters {
                    counters.before = (counters.offered, counters.admitted);
                }
            }
            self.network.heal(self.now);
            self.keep_sessions();
            if tick.is_multiple_of(5) {
                self.repeat_removals();
            }
            if self.settings.faults {
                self.inject_faults();
            }
        }
        self.advance_stops();
        if self.floods.is_none() {
            self.offer();
        }
        self.offer_keys(step / steps_per_tick);
        self.step_gates(step.is_multiple_of(steps_per_tick));
        self.check_step();
    }

    /// Delivers traffic to every powered host.
    fn offer(&mut self) {
        let now = self.now;
        for (index, host) in self.hosts.iter_mut().enumerate() {
            if !host.is_powered {
                continue;
            }
            let local = host.clock.at(now);
            for (number, limit) in self.policies.leased(host.policy()).iter().enumerate() {
                let counters = &mut host.counters[number];
                counters.fraction += self.loads[number].demand(index) * STEP.as_secs_f64();
                let offered = counters.fraction as u64;
                counters.fraction -= offered as f64;
                let bits = limit.scale.fraction_bits;
                let admitted = match host.machine.is_closed(limit, local) {
                    true => 0,
                    false => host.machine.kernel.admit(limit.id, offered, bits, local),
                };
                counters.offered += offered;
                counters.admitted += admitted;
                self.oracle.count(number, index, offered, admitted);
                if host.machine.is_on_kept_share(limit, local) {
                    self.oracle.receivers[number].bucket.arrived -= admitted as f64;
                }
            }
        }
    }
}

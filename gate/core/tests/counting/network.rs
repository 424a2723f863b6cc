//! Engines with ordered links of random delay, on one virtual clock.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use weir_bucket::mix;
use weir_gate_core::{
    Charge, Decision, Engine, GateId, Message, Outcome, Output, PARTITIONS, Phase, Statistics,
    Ticket, Time, Verdict,
};

use super::at_ms;

/// The times of a real server.
const TICK_MS: u64 = 100;
const TIMEOUT_MS: u64 = 10;
/// Maximum delay of a message. A request that is passed on takes four messages, within the timeout.
const MAX_DELAY_MS: u64 = 2;

struct Server {
    engine: Engine,
    /// The offset of its monotonic clock.
    uptime: Duration,
    is_frozen: bool,
    deadlines: BTreeMap<Ticket, u64>,
}

/// Messages with their time of arrival. `None` closes the link.
type Queue = VecDeque<(u64, Option<Message>)>;

pub(crate) struct Network {
    random: u64,
    now_ms: u64,
    servers: BTreeMap<GateId, Server>,
    /// Queues by sender and receiver.
    links: BTreeMap<(GateId, GateId), Queue>,
    pub(crate) outcomes: Vec<Outcome>,
    /// The number of charges that were not decided at once.
    pub(crate) waited: usize,
}

impl Network {
    /// Starts servers, and waits until each has its partitions.
    pub(crate) fn new(seed: u64, servers: usize) -> Self {
        let mut network = Self {
            random: mix(seed + 1),
            now_ms: 0,
            servers: BTreeMap::new(),
            links: BTreeMap::new(),
            outcomes: Vec::new(),
            waited: 0,
        };
        for _ in 0..servers {
            let member = network.start();
            network.run(10);
            network.enter(member, Phase::Active);
        }
        network.run(2_000 - network.now_ms);
        network
    }

    pub(crate) fn random(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_add(1);
        mix(self.random) % below
    }

    pub(crate) fn pick(&mut self, members: &[GateId]) -> GateId {
        members[self.random(members.len() as u64) as usize]
    }

    pub(crate) fn members(&self) -> Vec<GateId> {
        self.servers.keys().copied().collect()
    }

    pub(crate) fn engine(&self, member: GateId) -> &Engine {
        &self.servers[&member].engine
    }

    pub(crate) fn sum(&self, figure: impl Fn(Statistics) -> u64) -> u64 {
        let servers = self.servers.values();
        servers
            .map(|server| figure(server.engine.statistics(at_ms(0))))
            .sum()
    }

    pub(crate) fn admitted(&self) -> usize {
        let outcomes = self.outcomes.iter();
        outcomes
            .filter(|outcome| outcome.verdict == Verdict::Within)
            .count()
    }

    /// Starts a server with links to all others. It is still joining.
    pub(crate) fn start(&mut self) -> GateId {
        let (member, others) = (GateId(self.random(u64::MAX)), self.members());
        let server = Server {
            engine: Engine::new(member, 100_000),
            uptime: Duration::from_secs(self.random(1_000)),
            is_frozen: false,
            deadlines: BTreeMap::new(),
        };
        self.servers.insert(member, server);
        for other in others {
            self.link(member, other);
        }
        member
    }

    pub(crate) fn enter(&mut self, member: GateId, phase: Phase) {
        self.with(member, |server, now| server.engine.enter(phase, now));
    }

    pub(crate) fn link(&mut self, one: GateId, other: GateId) {
        self.links.insert((one, other), Queue::new());
        self.links.insert((other, one), Queue::new());
        self.with(one, |server, now| server.engine.link(other, now));
        self.with(other, |server, now| server.engine.link(one, now));
    }

    /// Closes a link behind the messages that are on their way.
    pub(crate) fn cut(&mut self, one: GateId, other: GateId) {
        self.send(one, other, None);
        self.send(other, one, None);
    }

    /// Ends a server's process.
    pub(crate) fn kill(&mut self, member: GateId) {
        self.servers.remove(&member);
        self.links.retain(|&(_, to), _| to != member);
        for other in self.members() {
            self.send(member, other, None);
        }
    }

    /// Stops a server's process with its links open, or continues it.
    pub(crate) fn freeze(&mut self, member: GateId, is_frozen: bool) {
        self.with(member, |server, _| server.is_frozen = is_frozen);
    }

    pub(crate) fn charge(&mut self, member: GateId, charge: Charge) {
        let deadline_ms = self.now_ms + TIMEOUT_MS;
        let decision = self.with(member, |server, now| {
            let decision = server.engine.charge(charge, now);
            if let Decision::Later(ticket) = decision {
                server.deadlines.insert(ticket, deadline_ms);
            }
            decision
        });
        match decision {
            Decision::Now(outcome) => self.outcomes.push(outcome),
            Decision::Later(_) => self.waited += 1,
        }
    }

    /// Returns the count of a key, as a server reports it.
    pub(crate) fn count(&mut self, member: GateId, charge: Charge) -> u64 {
        let earlier = self.outcomes.len();
        self.charge(member, charge.with_hits(0));
        while self.outcomes.len() == earlier {
            self.run(1);
        }
        self.outcomes.remove(earlier).after
    }

    /// Returns the server that stores the only counter.
    pub(crate) fn owner(&self) -> GateId {
        let mut members = self.members();
        members.retain(|&member| self.engine(member).statistics(at_ms(0)).keys > 0);
        assert_eq!(members.len(), 1, "servers with counters");
        members[0]
    }

    pub(crate) fn has_one_owner_for_each_partition(&self) -> bool {
        self.sum(|statistics| statistics.partitions) == PARTITIONS as u64
    }

    pub(crate) fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now_ms += 1;
            let links: Vec<_> = self.links.keys().copied().collect();
            for (from, to) in links {
                self.deliver(from, to);
            }
            for member in self.members() {
                self.run_timers(member);
            }
        }
    }

    fn deliver(&mut self, from: GateId, to: GateId) {
        while !self.servers[&to].is_frozen
            && let Some(queue) = self.links.get_mut(&(from, to))
            && let Some((_, message)) = queue.pop_front_if(|(at_ms, _)| *at_ms <= self.now_ms)
        {
            if let Some(message) = message {
                self.with(to, |server, now| server.engine.receive(from, message, now));
            } else {
                self.links.remove(&(from, to));
                self.with(to, |server, now| server.engine.unlink(from, now));
            }
        }
    }

    fn run_timers(&mut self, member: GateId) {
        let now_ms = self.now_ms;
        let outcomes = self.with(member, |server, now| {
            if server.is_frozen {
                return Vec::new();
            }
            if now_ms % TICK_MS == member.0 % TICK_MS {
                server.engine.tick(now);
            }
            let overdue = server
                .deadlines
                .extract_if(.., |_, deadline_ms| *deadline_ms <= now_ms);
            let give_up = |(ticket, _)| server.engine.give_up(ticket, now).expect("an open ticket");
            overdue.map(give_up).collect()
        });
        self.outcomes.extend(outcomes);
    }

    fn send(&mut self, from: GateId, to: GateId, message: Option<Message>) {
        let at_ms = self.now_ms + self.random(MAX_DELAY_MS + 1);
        if let Some(queue) = self.links.get_mut(&(from, to)) {
            queue.push_back((at_ms, message));
        }
    }

    /// Calls a server, and carries out its outputs.
    fn with<T>(&mut self, member: GateId, call: impl FnOnce(&mut Server, Time) -> T) -> T {
        let server = self.servers.get_mut(&member).expect("a running server");
        let mut now = at_ms(self.now_ms);
        now.monotonic += server.uptime;
        let result = call(server, now);
        let mut messages = Vec::new();
        for output in server.engine.outputs() {
            match output {
                Output::Send(to, message) => messages.push((to, message)),
                Output::Store(_) | Output::Report => unreachable!("only gates of a fleet do that"),
                Output::Decided(ticket, outcome) => {
                    assert!(server.deadlines.remove(&ticket).is_some(), "decided twice");
                    self.outcomes.push(outcome);
                }
            }
        }
        for (to, message) in messages {
            self.send(member, to, Some(message));
        }
        result
    }
}

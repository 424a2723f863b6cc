//! Engines with ordered links of random delay, on one virtual clock.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use weir_bucket::mix;
use weir_gate_core::{
    Backup, Charge, Decision, Engine, GateId, Key, Limit, Message, Outcome, Output, PARTITIONS,
    Partition, Phase, Record, Statistics, Ticket, Time, Verdict,
};

/// The times of a real server.
pub(super) const TICK_MS: u64 = 100;
pub(super) const TIMEOUT_MS: u64 = 10;
pub(super) const WRITE_PERIOD_MS: u64 = 250;
/// Maximum delay of a message. A request that is passed on takes four messages, within the timeout.
const MAX_DELAY_MS: u64 = 2;
/// The wall clock at the start of a run: the start of a day.
const START: Duration = Duration::from_secs(20_000 * 86_400);

/// The latest record of each key on a server's disk.
pub(super) type File = BTreeMap<Key, Record>;

/// Returns one hit on the key with this number.
#[must_use]
pub fn hit(number: u64, limit: Limit) -> Charge {
    Charge::new(Key([mix(number + 1), 0]), limit, 1)
}

struct Server {
    engine: Engine,
    /// The offset of its monotonic clock.
    uptime: Duration,
    is_frozen: bool,
    file: File,
    waiting: BTreeMap<Ticket, Waiting>,
}

struct Waiting {
    key: Key,
    /// The end of the first half of the timeout, and of the second once the request `is_late`.
    deadline_ms: u64,
    is_late: bool,
}

impl Server {
    fn time(&self, now_ms: u64) -> Time {
        let elapsed = Duration::from_millis(now_ms);
        Time {
            monotonic: self.uptime + elapsed,
            unix: START + elapsed,
        }
    }

    fn write(&mut self, now: Time) {
        let changed = self.engine.take_changed_keys();
        let all = || {
            Partition::all()
                .flat_map(|one| self.engine.keys_of(one))
                .collect()
        };
        for key in changed.unwrap_or_else(all) {
            self.file.insert(key, self.engine.record_of(key, now));
        }
    }

    /// Returns the outcomes of the requests that have timed out.
    fn expire_requests(&mut self, now_ms: u64, now: Time) -> Vec<(Key, Outcome)> {
        let mut outcomes = Vec::new();
        self.waiting.retain(|&ticket, waiting| {
            if now_ms < waiting.deadline_ms {
                return true;
            }
            if waiting.is_late {
                let outcome = self.engine.give_up(ticket, now).expect("an open ticket");
                outcomes.push((waiting.key, outcome));
                return false;
            }
            self.engine.consult_backup(ticket, now);
            waiting.deadline_ms = now_ms + TIMEOUT_MS / 2;
            waiting.is_late = true;
            true
        });
        outcomes
    }
}

/// Messages with their time of arrival. `None` closes the link.
type Queue = VecDeque<(u64, Option<Message>)>;

/// The servers and their links. A method panics if it names a server that does not run.
pub struct Network {
    random: u64,
    pub(super) now_ms: u64,
    servers: BTreeMap<GateId, Server>,
    /// Queues by sender and receiver.
    links: BTreeMap<(GateId, GateId), Queue>,
    /// True if the counters on their way to a backup are lost, which the checks must detect.
    pub loses_copies: bool,
    /// The bound of keys of new servers.
    pub max_keys: usize,
    /// The decisions so far, in their order.
    pub outcomes: Vec<(Key, Outcome)>,
    /// The number of charges that were not decided at once.
    pub waited: usize,
}

impl Network {
    /// Starts servers, and waits until each has its partitions.
    #[must_use]
    pub fn new(seed: u64, servers: usize) -> Self {
        let mut network = Self {
            random: mix(seed + 1),
            now_ms: 0,
            servers: BTreeMap::new(),
            links: BTreeMap::new(),
            loses_copies: false,
            max_keys: 1_000_000,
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

    /// Returns a random number.
    pub fn random(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_add(1);
        mix(self.random) % below
    }

    /// Returns a random one of these servers.
    pub fn pick(&mut self, members: &[GateId]) -> GateId {
        members[self.random(members.len() as u64) as usize]
    }

    /// Returns all running servers but one.
    #[must_use]
    pub fn others(&self, member: GateId) -> Vec<GateId> {
        self.servers
            .keys()
            .copied()
            .filter(|&other| other != member)
            .collect()
    }

    /// Returns the running servers.
    #[must_use]
    pub fn members(&self) -> Vec<GateId> {
        self.servers.keys().copied().collect()
    }

    /// Returns a server's figures.
    #[must_use]
    pub fn statistics(&self, member: GateId) -> Statistics {
        let server = &self.servers[&member];
        server.engine.statistics(server.time(self.now_ms))
    }

    /// Returns true if a leaving server has handed everything over.
    #[must_use]
    pub fn has_left(&self, member: GateId) -> bool {
        let server = &self.servers[&member];
        server.engine.has_left(server.time(self.now_ms))
    }

    /// Returns a server's engine.
    #[must_use]
    pub fn engine(&self, member: GateId) -> &Engine {
        &self.servers[&member].engine
    }

    /// Returns the sum of a figure over all servers.
    pub fn sum(&self, figure: impl Fn(Statistics) -> u64) -> u64 {
        let servers = self.servers.keys();
        servers.map(|&member| figure(self.statistics(member))).sum()
    }

    /// Returns the number of admitted requests.
    #[must_use]
    pub fn admitted(&self) -> usize {
        let outcomes = self.outcomes.iter();
        outcomes
            .filter(|(_, outcome)| outcome.verdict == Verdict::Within)
            .count()
    }

    /// Starts a server with links to all others. It is still joining.
    pub fn start(&mut self) -> GateId {
        self.start_with(File::new())
    }

    pub(super) fn start_with(&mut self, file: File) -> GateId {
        let counters = file
            .clone()
            .into_values()
            .map(|record| (record.key, record.counter));
        let (member, others) = (GateId(self.random(u64::MAX)), self.members());
        let server = Server {
            engine: Engine::new(member, self.max_keys),
            uptime: Duration::from_secs(self.random(1_000)),
            is_frozen: false,
            file,
            waiting: BTreeMap::new(),
        };
        self.servers.insert(member, server);
        self.with(member, |server, now| server.engine.restore(counters, now));
        for other in others {
            self.link(member, other);
        }
        member
    }

    /// Changes a server's phase.
    pub fn enter(&mut self, member: GateId, phase: Phase) {
        self.with(member, |server, now| server.engine.enter(phase, now));
    }

    /// Opens a link. An earlier one loses its messages.
    pub fn link(&mut self, one: GateId, other: GateId) {
        self.links.insert((one, other), Queue::new());
        self.links.insert((other, one), Queue::new());
        for (member, partner) in [(one, other), (other, one)] {
            self.with(member, |server, now| server.engine.link(partner, now));
        }
    }

    /// Closes a link behind the messages that are on their way.
    pub fn cut(&mut self, one: GateId, other: GateId) {
        self.send(one, other, None);
        self.send(other, one, None);
    }

    /// Ends a server's process after its last write, and returns its file.
    pub(super) fn stop(&mut self, member: GateId) -> File {
        self.with(member, Server::write);
        self.kill(member)
    }

    /// Ends a server's process, and returns its file. Its last messages may be lost.
    pub fn kill(&mut self, member: GateId) -> File {
        let server = self.servers.remove(&member);
        self.links.retain(|&(_, to), _| to != member);
        for other in self.members() {
            let lost = self.random(4) as usize;
            if let Some(queue) = self.links.get_mut(&(member, other)) {
                queue.truncate(queue.len().saturating_sub(lost));
            }
            self.send(member, other, None);
        }
        server.map(|server| server.file).unwrap_or_default()
    }

    /// Stops a server's process with its links open, or continues it.
    pub fn freeze(&mut self, member: GateId, is_frozen: bool) {
        self.with(member, |server, _| server.is_frozen = is_frozen);
    }

    /// Sends a request to a server.
    pub fn charge(&mut self, member: GateId, charge: Charge) {
        let deadline_ms = self.now_ms + TIMEOUT_MS / 2;
        let decision = self.with(member, |server, now| {
            let decision = server.engine.charge(charge, now);
            if let Decision::Later(ticket) = decision {
                server.waiting.insert(
                    ticket,
                    Waiting {
                        key: charge.key,
                        deadline_ms,
                        is_late: false,
                    },
                );
            }
            decision
        });
        match decision {
            Decision::Now(outcome) => self.outcomes.push((charge.key, outcome)),
            Decision::Later(_) => self.waited += 1,
        }
    }

    /// Returns the count of a key, as a server reports it.
    pub fn count(&mut self, member: GateId, charge: Charge) -> u64 {
        let earlier = self.outcomes.len();
        self.charge(member, charge.with_hits(0));
        while self.outcomes.len() == earlier {
            self.run(1);
        }
        self.outcomes.remove(earlier).1.after
    }

    /// Returns the server that stores the only counter.
    ///
    /// # Panics
    ///
    /// Unless exactly one server has counters.
    #[must_use]
    pub fn owner(&self) -> GateId {
        let mut members = self.members();
        members.retain(|&member| self.statistics(member).keys > 0);
        assert_eq!(members.len(), 1, "servers with counters");
        members[0]
    }

    /// Returns true if the servers together own 256 partitions.
    #[must_use]
    pub fn has_one_owner_for_each_partition(&self) -> bool {
        self.sum(|statistics| statistics.partitions) == PARTITIONS as u64
    }

    /// Lets time pass.
    pub fn run(&mut self, ms: u64) {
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
        if self.servers[&member].is_frozen {
            return;
        }
        let is_due = |period_ms| now_ms % period_ms == member.0 % period_ms;
        if is_due(TICK_MS) {
            self.with(member, |server, now| server.engine.tick(now));
        }
        if is_due(WRITE_PERIOD_MS) {
            self.with(member, Server::write);
        }
        let outcomes = self.with(member, |server, now| server.expire_requests(now_ms, now));
        self.outcomes.extend(outcomes);
    }

    fn send(&mut self, from: GateId, to: GateId, message: Option<Message>) {
        let is_copy = matches!(
            message,
            Some(Message::Backup(Backup::Copy(_) | Backup::Raise(_)))
        );
        if is_copy && self.loses_copies {
            return;
        }
        let at_ms = self.now_ms + self.random(MAX_DELAY_MS + 1);
        if let Some(queue) = self.links.get_mut(&(from, to)) {
            queue.push_back((at_ms, message));
        }
    }

    /// Calls a server, and carries out its outputs.
    fn with<T>(&mut self, member: GateId, call: impl FnOnce(&mut Server, Time) -> T) -> T {
        let server = self.servers.get_mut(&member).expect("a running server");
        let now = server.time(self.now_ms);
        let result = call(server, now);
        let mut messages = Vec::new();
        for output in server.engine.outputs() {
            match output {
                Output::Send(to, message) => messages.push((to, message)),
                Output::Store(_) | Output::Report | Output::Call(..) | Output::Reply(..) => {
                    unreachable!("only gates of a fleet do that")
                }
                Output::Decided(ticket, outcome) => {
                    let waiting = server.waiting.remove(&ticket).expect("one decision");
                    self.outcomes.push((waiting.key, outcome));
                }
            }
        }
        for (to, message) in messages {
            self.send(member, to, Some(message));
        }
        result
    }
}

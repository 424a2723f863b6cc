//! Random events, one after the other, while customers use up a daily quota.

use std::{mem, num::NonZeroU64};

use weir_gate_core::{GateId, Limit, Phase, Verdict};

use super::{
    accounts::{Accounts, QUOTA},
    network::{File, Network, TICK_MS, TIMEOUT_MS, WRITE_PERIOD_MS, hit},
};

const LIMIT: Limit = Limit::Window {
    seconds: NonZeroU64::new(86_400).expect("it is not zero"),
    quota: QUOTA,
};
const MAX_SERVERS: usize = 5;
/// The time between two new customers.
const CUSTOMER_INTERVAL_MS: u64 = 10;
/// The time after which a real server closes a silent link, and the interval of its checks.
const SILENCE_MS: u64 = 2_000;
const SILENCE_CHECK_MS: u64 = 250;
/// The time in which servers have to recover from an event.
const RECOVERY_MS: u64 = 2_000;

/// An event, with the requests whose counts it may lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// Several servers start at once, some with old files. It loses nothing.
    ScaleUp,
    /// Several servers stop at once, in good order. It loses nothing.
    ScaleDown,
    /// All servers stop in good order, and start with their files. It loses nothing.
    Restart,
    /// One server is killed, also while partitions move. It may lose the last tick.
    Kill,
    /// One server hangs until the others have closed their links. It may lose the last tick.
    Hang,
    /// One server hangs for less time, or until just then. Others may also admit for a tick after it.
    Stall,
    /// All servers are killed, and start with their files. It may lose the time since the last write.
    PowerCut,
    /// The network is divided in two. Each side may admit the quota.
    Division,
}

impl Event {
    /// The events in which nothing fails.
    pub const ORDERLY: [Self; 3] = [Self::ScaleUp, Self::ScaleDown, Self::Restart];
    /// Every event.
    pub const ALL: [Self; 8] = [
        Self::ScaleUp,
        Self::ScaleDown,
        Self::Restart,
        Self::Kill,
        Self::Hang,
        Self::Stall,
        Self::PowerCut,
        Self::Division,
    ];
}

/// The result of a trial.
#[derive(Debug)]
pub struct Report {
    /// The events, each with its start in milliseconds.
    pub events: Vec<(u64, Event)>,
    /// The number of customers.
    pub customers: u64,
    /// The number of those that got more or less than their quota.
    pub inexact: u64,
    /// The first broken bound.
    pub violation: Option<String>,
}

/// One run.
pub struct Trial {
    network: Network,
    accounts: Accounts,
    /// The servers that receive requests.
    serving: Vec<GateId>,
    /// The files of servers that have ended.
    files: Vec<File>,
}

impl Trial {
    /// Returns a trial on running servers.
    #[must_use]
    pub fn new(network: Network) -> Self {
        Self {
            serving: network.members(),
            network,
            accounts: Accounts::default(),
            files: Vec::new(),
        }
    }

    /// Plays random ones of these events for a number of ticks. Each customer then asks for the rest of its quota.
    #[must_use]
    pub fn play(mut self, choice: &[Event], ticks: u64) -> Report {
        let mut events = Vec::new();
        let mut violation = None;
        self.run(RECOVERY_MS);
        while self.network.now_ms < ticks * TICK_MS && violation.is_none() {
            let event = match self.serving.len() {
                1 => Event::ScaleUp,
                _ => choice[self.network.random(choice.len() as u64) as usize],
            };
            events.push((self.network.now_ms, event));
            self.perform(event);
            self.run(RECOVERY_MS);
            violation = (!self.has_recovered())
                .then(|| format!("the servers have not recovered from {event:?}"));
        }
        self.use_up_quotas();
        Report {
            events,
            customers: self.accounts.customers.len() as u64,
            inexact: self.accounts.inexact(),
            violation: self.accounts.violation().or(violation),
        }
    }

    fn perform(&mut self, event: Event) {
        let count = self.serving.len();
        match event {
            Event::ScaleUp => {
                let more = 1 + self.network.random(4) as usize;
                self.start(more.min(MAX_SERVERS.saturating_sub(count)));
            }
            Event::ScaleDown => {
                let fewer = 1 + self.network.random(count as u64 - 1) as usize;
                self.stop(fewer);
            }
            Event::Restart => {
                let at_once = [1, count][self.network.random(2) as usize];
                while !self.serving.is_empty() {
                    self.stop(at_once);
                }
                // The server that has stopped last has every count, so it can serve alone.
                let early = self.network.random(2) as usize;
                self.start(early);
                self.run_up_to(1_000);
                self.start(count - early);
            }
            Event::Kill => self.kill(),
            Event::Hang => {
                let ms = SILENCE_MS + SILENCE_CHECK_MS + self.network.random(8_000);
                self.hang(ms);
            }
            Event::Stall => {
                let begun_ms = self.network.now_ms;
                let ms = self.network.random(SILENCE_MS + SILENCE_CHECK_MS);
                self.hang(ms);
                let woken_ms = begun_ms + ms;
                self.accounts
                    .forgettable
                    .push(woken_ms..=woken_ms + TICK_MS + TIMEOUT_MS);
                self.accounts.overcounted.push(begun_ms..=woken_ms);
            }
            Event::PowerCut => {
                self.excuse_last(WRITE_PERIOD_MS);
                for member in mem::take(&mut self.serving) {
                    self.files.push(self.network.kill(member));
                }
                self.start(count);
            }
            Event::Division => self.divide(),
        }
    }

    /// Starts servers with the latest files, in any order. They receive requests once all have started.
    fn start(&mut self, count: usize) {
        let mut files = self.files.split_off(self.files.len().saturating_sub(count));
        files.resize(count, File::new());
        let at_once = [1, count][self.network.random(2) as usize];
        while !files.is_empty() {
            let mut joining = Vec::new();
            for _ in 0..at_once {
                let index = self.network.random(files.len() as u64) as usize;
                joining.push(self.network.start_with(files.swap_remove(index)));
            }
            self.run(TIMEOUT_MS);
            for member in joining {
                self.network.enter(member, Phase::Active);
                self.run_up_to(3);
            }
        }
        let all = self.network.members();
        self.run_until(|network| {
            all.iter()
                .all(|&member| network.engine(member).is_settled())
        });
        self.run(TIMEOUT_MS);
        self.serving = all;
    }

    fn stop(&mut self, count: usize) {
        let leaving: Vec<_> = (0..count).map(|_| self.withdraw()).collect();
        self.run(2 * TIMEOUT_MS);
        for &member in &leaving {
            self.network.enter(member, Phase::Leaving);
            self.run_up_to(50);
        }
        for member in leaving {
            self.run_until(|network| network.has_left(member));
            self.run(TICK_MS);
            self.run_until(|network| network.has_left(member));
            self.files.push(self.network.stop(member));
        }
    }

    fn kill(&mut self) {
        if self.network.random(2) == 0 {
            self.start(1);
            self.run_up_to(TICK_MS);
        }
        let member = self.withdraw();
        self.excuse_last(TICK_MS);
        self.files.push(self.network.kill(member));
    }

    fn hang(&mut self, ms: u64) {
        let member = self.withdraw();
        self.excuse_last(TICK_MS);
        self.network.freeze(member, true);
        let mut closings = Vec::new();
        for &other in &self.serving {
            closings.push((other, SILENCE_MS + self.network.random(SILENCE_CHECK_MS)));
        }
        closings.retain(|&(_, after_ms)| after_ms < ms);
        for elapsed_ms in 0..ms {
            for &(other, _) in closings
                .iter()
                .filter(|&&(_, after_ms)| after_ms == elapsed_ms)
            {
                self.network.cut(member, other);
            }
            self.run(1);
        }
        self.network.freeze(member, false);
        let woken_ms = self.network.now_ms;
        // Requests have queued up, and the server may read them before any message.
        for _ in 0..50 {
            self.offer_any(member);
        }
        self.serving.push(member);
        for (other, _) in closings {
            self.run_up_to(TICK_MS);
            self.network.link(member, other);
        }
        // Requests time out until the server is back, and their owners may count them for a moment.
        let back_ms = self.network.now_ms + TIMEOUT_MS;
        self.accounts.overcounted.push(woken_ms..=back_ms);
    }

    fn divide(&mut self) {
        let begun_ms = self.network.now_ms;
        self.excuse_last(TICK_MS);
        let size = 1 + self.network.random(self.serving.len() as u64 - 1) as usize;
        let (side, rest) = self.serving.split_at(size);
        let pairs = side
            .iter()
            .flat_map(|&one| rest.iter().map(move |&other| (one, other)));
        let pairs: Vec<_> = pairs.collect();
        for &(one, other) in &pairs {
            self.network.cut(one, other);
        }
        self.run_up_to(3_000);
        for (one, other) in pairs {
            self.network.link(one, other);
        }
        let ended_ms = self.network.now_ms + TICK_MS;
        self.accounts.forgettable.push(begun_ms..=ended_ms);
    }

    /// Returns a random server, which receives no further requests.
    fn withdraw(&mut self) -> GateId {
        let index = self.network.random(self.serving.len() as u64) as usize;
        self.serving.swap_remove(index)
    }

    /// Excuses the admissions of the time before a failure, and the requests that are in flight.
    fn excuse_last(&mut self, ms: u64) {
        let now_ms = self.network.now_ms;
        self.accounts
            .forgettable
            .push(now_ms - ms - TIMEOUT_MS..=now_ms + TIMEOUT_MS);
        self.accounts.overcounted.push(now_ms - TIMEOUT_MS..=now_ms);
    }

    /// Returns true if each partition has one owner, and a backup if there are several servers.
    fn has_recovered(&self) -> bool {
        for &member in &self.serving {
            self.network.engine(member).check_invariants();
        }
        let without_backup = self
            .network
            .sum(|statistics| statistics.partitions_without_backup);
        self.network.has_one_owner_for_each_partition()
            && (self.serving.len() == 1 || without_backup == 0)
    }

    fn use_up_quotas(&mut self) {
        let serving = mem::take(&mut self.serving);
        for customer in 0..=self.network.now_ms / CUSTOMER_INTERVAL_MS {
            for _ in 0..=QUOTA {
                let member = self.network.pick(&serving);
                self.offer(member, customer);
            }
            self.run(1);
        }
        self.run(TICK_MS);
    }

    fn run_until(&mut self, condition: impl Fn(&Network) -> bool) {
        let deadline_ms = self.network.now_ms + RECOVERY_MS;
        while !condition(&self.network) && self.network.now_ms < deadline_ms {
            self.run(1);
        }
    }

    fn run_up_to(&mut self, ms: u64) {
        let ms = self.network.random(ms);
        self.run(ms);
    }

    /// Lets time pass, with a request in each millisecond.
    fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            if !self.serving.is_empty() {
                let member = self.network.pick(&self.serving);
                self.offer_any(member);
            }
            self.network.run(1);
            for (key, outcome) in self.network.outcomes.drain(..) {
                if outcome.verdict == Verdict::Within {
                    let account = self.accounts.customers.entry(key).or_default();
                    account.admitted.push(self.network.now_ms);
                }
            }
        }
    }

    /// Sends a request of a customer of the last tick, the last second, or the last twenty.
    fn offer_any(&mut self, member: GateId) {
        let span_ms = [TICK_MS, 1_000, 20_000][self.network.random(3) as usize];
        let age_ms = self.network.random(span_ms.min(self.network.now_ms));
        self.offer(
            member,
            (self.network.now_ms - age_ms) / CUSTOMER_INTERVAL_MS,
        );
    }

    fn offer(&mut self, member: GateId, customer: u64) {
        let charge = hit(customer, LIMIT);
        let account = self.accounts.customers.entry(charge.key).or_default();
        account.offered.push(self.network.now_ms);
        self.network.charge(member, charge);
    }
}

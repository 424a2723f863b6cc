//! A simulated daemon and its exchange with ZooKeeper: sessions, watches, requests and answers.

use std::{collections::VecDeque, time::Duration};

use weir_coord_core::{
    host::{HostConfig, HostLimits},
    leader::{Input, Leader},
    member::{HostUpdate, Member, MemberConfig},
    pace::{Clocks, Pace},
    record::{LiveNode, LiveRecord, StoreOutcome, TermRecord},
    report_filter::ReportFilter,
};
use weir_model::{Nanos, PolicyVersion, Term, clock::boot_unix_ms, message::FromNode};

use super::{Event, Message, World};
use crate::{
    host::Daemon,
    mutation::Defect,
    settings::TIMING,
    zookeeper::{Answer, Request, Session},
};

/// Timeout for an answer of ZooKeeper.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

impl World {
    pub(crate) fn daemon(&mut self, host: usize) -> Option<&mut Daemon> {
        self.hosts[host].daemon.as_mut()
    }

    pub(crate) fn local(&self, host: usize) -> Nanos {
        self.hosts[host].clock.at(self.now)
    }

    /// Returns the clock by which a daemon measures other hosts' leases.
    pub(crate) fn steady(&self, host: usize) -> Nanos {
        let local = self.local(host);
        let daemon = self.hosts[host].daemon.as_ref();
        daemon.map_or(local, |daemon| daemon.pace.0.steady(local))
    }

    /// Compares the host's clock with true time, which stands for the kernel's uncorrected clock.
    fn check_clocks(&mut self, host: usize) {
        if self.settings.broken == Some(Defect::UnwatchedClock) {
            return;
        }
        let local = self.local(host);
        let clocks = Clocks {
            corrected: Duration::from_nanos(local.0),
            raw: Duration::from_nanos(self.now.0),
        };
        let daemon = self.daemon(host).expect("the daemon runs");
        let (pace, looked) = &mut daemon.pace;
        if !pace.update(clocks) {
            return;
        }
        let since = std::mem::replace(looked, local);
        let is_slow = pace.slowness() > 0;
        daemon.limits.set_pace(*pace, since, local);
        if is_slow {
            self.collect(host, host);
            self.resume(host);
        }
    }

    /// Starts a daemon: it reads the grants in the kernel and requests a session.
    pub fn boot(&mut self, host: usize) {
        if self.hosts[host].daemon.is_some() {
            return;
        }
        if self.hosts[host].stays_powered_off {
            return self.schedule(Duration::from_millis(500), Event::Boot { host });
        }
        let local = self.local(host);
        let rules = Defect::rules(self.settings.broken);
        let host_state = &mut self.hosts[host];
        host_state.is_powered = true;
        host_state.epoch += 1;
        let machine = &mut host_state.machine;
        machine.now = local;
        let mut member = Member::new(MemberConfig {
            node: host_state.id,
            address: String::new(),
            timing: TIMING,
            rules,
            partitions: self.gates.rows,
        });
        let config = HostConfig {
            is_alone: false,
            node: host_state.id,
            rules,
            continues_as_member: machine.start_daemon(),
        };
        let (saved, term) = machine.saved();
        let saved = saved.cloned();
        member.remember_term(term);
        // The first policy is on every disk from the start. A real host saves a term before any policy, and has none
        // from a second fleet that began without one.
        let is_of_second_fleet = machine
            .memory()
            .is_some_and(|memory| memory.term.policy.0 == 0);
        if let Some(saved) = &saved
            && term.0 > 0
            && !(is_of_second_fleet && saved.version == PolicyVersion(1))
        {
            member.remember_policy(saved.version, saved.policy.clone());
        }
        if let Some(memory) = machine.memory() {
            member.remember(memory.clone());
        }
        host_state.daemon = Some(Daemon {
            session: None,
            pace: (Pace::default(), local),
            limits: HostLimits::new(config, saved, machine, local),
            member,
            reported: Default::default(),
            recorded: PolicyVersion(0),
            reported_term: None,
            followed: None,
            pending_take_over: None,
            stalled: VecDeque::new(),
            is_watching: false,
            report_filter: Default::default(),
            gate_news: Default::default(),
        });
        let epoch = host_state.epoch;
        self.note(|| format!("{host}: daemon starts"));
        self.allow_gates(host);
        self.start_known_sources(host);
        let first = self.rng.up_to_ms(100);
        self.schedule(first, Event::Tick { host, epoch });
        if !self.foreign_hosts.contains_key(&host) {
            self.send_request(host, Request::Register);
        }
    }

    /// Sends a request to ZooKeeper.
    pub fn send_request(&mut self, host: usize, request: Request) {
        let Some(session) = self.daemon(host).map(|daemon| daemon.session.unwrap_or(0)) else {
            return;
        };
        let epoch = self.hosts[host].epoch;
        let after = Duration::from_micros(500) + self.rng.up_to_ms(4);
        let event = Event::Request {
            host,
            epoch,
            session,
            request: Box::new(request),
            is_abandoned: false,
        };
        self.schedule(after, event);
    }

    /// Handles a request that arrives at ZooKeeper.
    pub(crate) fn handle_request(
        &mut self,
        host: usize,
        epoch: u64,
        session: u64,
        request: Box<Request>,
        is_abandoned: bool,
    ) {
        let answer_to = |answer| Event::Answer {
            host,
            epoch,
            request: request.clone(),
            answer,
        };
        if !self.reaches_zookeeper(host) {
            // A request that was sent while disconnected is applied after the reconnection, even after its
            // timeout.
            if !is_abandoned {
                self.schedule(REQUEST_TIMEOUT, answer_to(None));
            }
            if is_abandoned || self.rng.one_in(2) {
                let event = Event::Request {
                    host,
                    epoch,
                    session,
                    request,
                    is_abandoned: true,
                };
                let later = Duration::from_millis(200) + self.rng.up_to_ms(800);
                self.schedule(later, event);
            }
            return;
        }
        let is_read = matches!(
            *request,
            Request::ReadTerm
                | Request::ReadTermForLife
                | Request::Inherit { .. }
                | Request::Register
        );
        if is_abandoned && is_read {
            return;
        }
        // A server closes the connection of an expired session.
        let has_session = self.zookeeper.sessions.contains_key(&session);
        if !has_session && !matches!(*request, Request::Register) {
            if !is_abandoned {
                self.schedule(Duration::from_millis(1), answer_to(None));
            }
            return;
        }
        let node = self.hosts[host].id;
        let (answer, has_changed) =
            self.zookeeper
                .apply(host, node, session, (*request).clone(), self.now);
        if let Answer::Written(true, record) = &answer {
            self.oracle.record_leader(record.term, host, epoch);
        }
        if has_changed {
            self.notify_watchers();
        }
        if is_abandoned {
            return;
        }
        let is_lost = self.settings.faults && self.rng.one_in(25);
        let (after, answer) = if is_lost {
            (REQUEST_TIMEOUT, None)
        } else {
            let is_late = self.settings.faults && self.rng.one_in(25);
            let most_ms = if is_late { 3_000 } else { 3 };
            let after = Duration::from_micros(300) + self.rng.up_to_ms(most_ms);
            (after + self.zookeeper.latency, Some(Box::new(answer)))
        };
        self.schedule(after, answer_to(answer));
    }

    /// Notifies every watcher of a change in ZooKeeper.
    pub fn notify_watchers(&mut self) {
        for host in 0..self.hosts.len() {
            let epoch = self.hosts[host].epoch;
            let Some(daemon) = self.hosts[host].daemon.as_mut() else {
                continue;
            };
            if !std::mem::replace(&mut daemon.is_watching, true) {
                let after = if self.settings.faults && self.rng.one_in(20) {
                    self.rng.up_to_ms(3_000)
                } else {
                    Duration::from_micros(200) + self.rng.up_to_ms(5)
                };
                self.schedule(after, Event::Watch { host, epoch });
            }
        }
    }

    /// Handles a fired watch: reads all watched data in its current state.
    pub(crate) fn handle_watch(&mut self, host: usize) {
        let node = self.hosts[host].id;
        let (record, roster) = (self.zookeeper.term.clone(), self.zookeeper.roster.clone());
        let queue_position = self.zookeeper.queue_position(node);
        let live = self.live();
        self.read_policies(host);
        let Some(daemon) = self.hosts[host].daemon.as_mut() else {
            return;
        };
        daemon.is_watching = false;
        match daemon.session {
            Some(session) if !self.zookeeper.sessions.contains_key(&session) => {
                // The session has expired; request a new one.
                daemon.session = None;
                self.send_request(host, Request::Register);
            }
            // A leader that was replaced or has resigned goes to the end of the queue.
            Some(session) if !self.zookeeper.is_candidate(session) => {
                self.send_request(host, Request::Stand)
            }
            _ => {}
        }
        self.drive(host, |daemon, now| {
            daemon.member.set_live(live);
            daemon.member.set_queue_position(queue_position, now);
        });
        self.handle_term(host, record.clone());
        // The shell reports no roster before the term that was stored with it.
        if (self.daemon(host)).is_none_or(|daemon| daemon.reported_term != Some(record)) {
            return;
        }
        let update = self.drive(host, |daemon, now| daemon.member.set_roster(roster, now));
        if let Some(update) = update.flatten() {
            self.update_host(host, update);
        }
    }

    /// Returns the registered daemons.
    fn live(&self) -> Vec<LiveNode> {
        let sessions = self.zookeeper.sessions.values();
        let nodes = sessions.map(
            |Session {
                 host,
                 node,
                 incarnation,
                 ..
             }| LiveNode {
                record: LiveRecord {
                    node: *node,
                    name: String::new(),
                    address: String::new(),
                    version: String::new(),
                    weight: self.hosts[*host].weight,
                    boot_id: String::new(),
                    reads: 0,
                    zone: self.zones.get(host).cloned(),
                    limit_slots: None,
                },
                incarnation: *incarnation,
            },
        );
        nodes.collect()
    }

    /// Reads from ZooKeeper which policy is active and which one is next.
    pub(crate) fn read_policies(&mut self, host: usize) {
        let (in_force, newest) = (self.zookeeper.in_force, self.zookeeper.document);
        let active = in_force.version;
        let Some(daemon) = self
            .daemon(host)
            .filter(|daemon| daemon.member.term().is_some())
        else {
            return;
        };
        // Versions only grow, so a daemon ignores older ones than it has read.
        let before = daemon.reported;
        daemon.reported = (active.max(before.0), newest.max(before.1));
        // A policy that ZooKeeper has lost is stored under a new number. Here it keeps its number.
        let recorded = std::mem::replace(&mut daemon.recorded, active);
        if active >= before.0 && active != recorded && active.0 > 0 {
            let reported = self.policies.document(active).clone();
            let policy = reported.policy.clone();
            self.drive_limits(host, |limits, machine, now| {
                limits.follow_policy(reported, machine, now);
            });
            self.drive(host, |daemon, now| {
                daemon.member.set_policy(active, policy, now);
            });
        }
        if newest > before.1 && newest > active.max(before.0) {
            let next = self.policies.document(newest).clone();
            let policy = next.policy.clone();
            self.drive_limits(host, |limits, machine, _| {
                limits.prepare_policy(next, machine);
            });
            self.drive(host, |daemon, now| {
                daemon.member.prepare_policy(newest, policy, now);
            });
        }
        self.drive(host, |daemon, now| {
            daemon.member.set_policy_record(in_force, now);
        });
    }

    fn handle_term(&mut self, host: usize, record: TermRecord) {
        let Some(daemon) = self.hosts[host].daemon.as_ref() else {
            return;
        };
        if daemon.session.is_none() || daemon.limits.follower().is_none() {
            // A term counts for an incarnation only if it was read after the registration.
            return;
        }
        if daemon.reported_term.as_ref() == Some(&record) {
            return;
        }
        let leads = daemon.member.leader().map(Leader::term);
        let is_deposed = leads.is_some_and(|own| own < record.term);
        if is_deposed && self.ignores_new_term() {
            let epoch = self.hosts[host].epoch;
            self.schedule(TIMING.lease, Event::Watch { host, epoch });
            return self.update_host(host, HostUpdate::Promise(record.term));
        }
        self.report_term(host, record);
    }

    fn report_term(&mut self, host: usize, record: TermRecord) {
        let update = self.drive(host, |daemon, now| {
            daemon.reported_term = Some(record.clone());
            daemon.member.set_term(record, now)
        });
        if let Some(update) = update {
            self.update_host(host, update);
        }
    }

    /// Returns whether a deposed leader ignores the new term for now. Safety must not depend on it.
    pub(crate) fn ignores_new_term(&mut self) -> bool {
        self.settings.faults && !self.rng.one_in(3)
    }

    pub(crate) fn tick(&mut self, host: usize) {
        self.check_clocks(host);
        if self.is_paused(host) || self.stays_outside(host) {
            return;
        }
        let tick = self.oracle.steps / 10;
        self.drive_limits(host, |limits, machine, now| {
            limits.retry_policy(machine, now);
            limits.retry_unleased_share(machine);
            limits.sync_kept_shares(machine, now);
            if tick.is_multiple_of(10) {
                machine.disk.retry(now);
                limits.retry_preparation(machine);
            }
        });
        if tick.is_multiple_of(10) {
            self.save_memory(host);
        }
        self.tick_known_sources(host);
        self.follow_fleet_clock(host);
        let local = self.local(host);
        let is_due = self.drive_limits(host, |limits, _, now| limits.begin_report(now));
        let report = self.hosts[host].report(&self.policies, local);
        if let Some(mut report) = report.filter(|_| is_due == Some(true)) {
            let members = self.hosts.len() as u64;
            self.hosts[host].report_keys(&mut report, &self.policies, &self.sources, tick, members);
            report.health.boot_unix_ms = Some(boot_unix_ms(
                self.wall_clock(host),
                Duration::from_nanos(local.0),
            ));
            let time = self.node_time(host);
            let daemon = self.daemon(host).expect("the daemon runs");
            report.gates = daemon.gate_news.take(time, local);
            // A new leader has a new stream, which starts with a full report.
            let term = daemon.member.term().map_or(Term(0), |record| record.term);
            if daemon.report_filter.0 != term {
                daemon.report_filter = (term, ReportFilter::default());
            }
            let report = daemon.report_filter.1.drop_predicted_rows(report);
            if let Some(message) = daemon.member.prepare_message(FromNode::Report(report)) {
                self.send_to_leader(host, message);
            }
        }
        self.follow_portion(host);
        let is_connected = self.reaches_zookeeper(host);
        let work = self.take_work(host);
        self.drive(host, |daemon, now| {
            daemon.member.set_connected(is_connected);
            daemon.member.tick(work, now);
        });
    }

    /// Sends a message to the leader; with faults, to any node that claims to lead.
    fn send_to_leader(&mut self, host: usize, message: FromNode) {
        let message = Message::Up(Box::new(message));
        let followed = self.daemon(host).and_then(|daemon| daemon.followed);
        let leader = if self.leads(host) {
            Some(host)
        } else {
            followed
        };
        if let Some(leader) = leader {
            self.send(host, leader, &message);
        }
        if self.settings.faults {
            for other in 0..self.hosts.len() {
                if Some(other) != leader && self.leads(other) && self.rng.one_in(2) {
                    self.send(host, other, &message);
                }
            }
        }
    }

    pub(crate) fn handle_answer(&mut self, host: usize, request: Request, answer: Option<Answer>) {
        match (request, answer) {
            (_, Some(Answer::Registered(session, incarnation))) => {
                let update = self.drive(host, |daemon, _| {
                    daemon.session = Some(session);
                    daemon.reported_term = None;
                    daemon.member.registered(incarnation)
                });
                if let Some(update) = update.flatten() {
                    self.update_host(host, update);
                }
                // The term that this incarnation promises is read now.
                self.send_request(host, Request::ReadTermForLife);
            }
            (_, Some(Answer::TermForLife(record))) => {
                // The answers of a session keep their order.
                let daemon = self.daemon(host).expect("the daemon runs");
                if daemon.reported_term.is_none() {
                    self.report_term(host, record);
                }
                self.handle_watch(host);
            }
            (_, Some(Answer::Term(record, version, roster))) => {
                self.write_term(host, &record, version, &roster);
            }
            (_, Some(Answer::Written(true, record))) => {
                self.send_request(host, Request::Inherit { record })
            }
            (_, Some(Answer::Inherited(record, inherited))) => {
                self.begin_term(host, record, inherited);
            }
            (_, Some(Answer::Removed(term, node, is_gone))) => {
                let outcome = outcome_of(is_gone);
                self.handle_outcome(host, term, outcome, |outcome| Input::Removed {
                    node,
                    outcome,
                });
            }
            (Request::Remove(term, node, _), None) => {
                self.handle_outcome(host, term, StoreOutcome::Unknown, |outcome| {
                    Input::Removed { node, outcome }
                });
            }
            (_, Some(Answer::Admitted(term, node, is_written))) => {
                let outcome = outcome_of(is_written);
                self.handle_outcome(host, term, outcome, |outcome| Input::Admitted {
                    node,
                    outcome,
                });
            }
            (Request::Register | Request::ReadTermForLife, None) => {
                self.send_request(host, Request::Register)
            }
            (Request::WriteTerm { writes, .. }, None) => {
                // The outcome is unknown: read the record again, and accept only the one that was written.
                if let Some(pending_take_over) = self
                    .daemon(host)
                    .and_then(|daemon| daemon.pending_take_over.as_mut())
                {
                    pending_take_over.written = Some(writes.record);
                    self.send_request(host, Request::ReadTerm);
                }
            }
            (Request::ReadTerm | Request::Inherit { .. } | Request::WriteTerm { .. }, _) => {
                self.take_over_failed(host);
            }
            (Request::Admit(term, record, _), None) => {
                let node = record.node;
                self.handle_outcome(host, term, StoreOutcome::Unknown, |outcome| {
                    Input::Admitted { node, outcome }
                });
            }
            (Request::DropFormer(term), None) => {
                if self.hosts[host].leader().map(Leader::term) == Some(term) {
                    self.send_request(host, Request::DropFormer(term));
                }
            }
            (Request::StorePartitions(table), None) => {
                if self.hosts[host].leader().map(Leader::term) == Some(table.version.term) {
                    self.send_request(host, Request::StorePartitions(table));
                }
            }
            (Request::Stand, None) => {
                let epoch = self.hosts[host].epoch;
                self.schedule(TIMING.tick, Event::Watch { host, epoch });
            }
            (Request::Resign | Request::Activate(..), None) | (_, Some(_)) => {}
        }
    }

    pub(crate) fn arrive(&mut self, from: usize, to: usize, message: Message) {
        match message {
            Message::Up(message) => self.handle_node_message(to, *message),
            Message::Down(message) => self.follow(from, to, *message),
            Message::Ask(term) => self.answer(to, from, term),
            Message::Answer(answer) => {
                self.drive(to, |daemon, now| daemon.member.record_answer(*answer, now));
            }
        }
    }
}

const fn outcome_of(is_written: Option<bool>) -> StoreOutcome {
    match is_written {
        Some(true) => StoreOutcome::Committed,
        Some(false) => StoreOutcome::Fenced,
        None => StoreOutcome::Unknown,
    }
}

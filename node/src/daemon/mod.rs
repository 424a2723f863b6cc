//! The daemon: one loop that owns all state. It receives ticks, messages, events from ZooKeeper and requests
//! from operators, and never waits for another node.

mod alone;
mod apply;
mod arms;
mod bans;
mod clock;
mod coordination;
mod deadline;
mod enforcement;

mod experiments;
mod explain;
mod gateway_metrics;
mod health;
mod history;
mod hot;
mod known;
mod lists;
mod membership;
mod metrics;
mod observation;
mod offenders;
mod outages;
mod overview;
mod rates;
mod room;
mod security;
mod state_file;
mod sums;
mod thread_time;
mod ticks;
mod traffic_history;
mod traffic_replies;
mod unmatched;
mod view;
mod world;

use std::time::{Duration, Instant};

use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};
use tracing::info;
use weir_coord::{
    embedded::EMBEDDED_TERM,
    fleet::{Fleet, Notice},
    grpc::Inbound,
    registry::Discovered,
    zookeeper::{Event, Events, old_members, problem_of_old_hosts},
};
use weir_coord_core::{member::HostUpdate, trial::Countdown};
use weir_model::{
    Incarnation, Limit, PolicyDocument, PolicyVersion,
    message::{FromNode, ToNode},
};
use weir_proto::admin::v1;

pub use coordination::Coordination;
pub use enforcement::Enforcement;
pub(crate) use lists::read_list;
pub use state_file::{StateFile, StateFileError};
pub use ticks::Ticks;
pub use view::NodeInfo;

use crate::{
    attachment::{AttachmentError, Attachments},
    bans::Bans,
    experiments::Follower,
    fleet_traffic::FleetTraffic,
    home::SavedHome,
    judging::{Judging, PendingTallies},
    regions::world::World,
    requests::{LocalCopy, OldGates},
    rpc::{DaemonRequest, Leader, Reply},
    serve::gate::Leases,
};
use alone::LocalChange;
use bans::BanWriter;
use clock::{CLOCK_CHECK_PERIOD, HostClock};
use deadline::TrialWatch;
use health::OwnHealth;
use membership::RosterChange;
use metrics::{Snapshot, TickTimes};
use outages::OutageTracker;
use thread_time::ThreadTime;
use traffic_history::TrafficHistory;
use view::View;
use world::PacketPortion;

/// A host alone needs only one incarnation: its leader ends with the daemon.
const EMBEDDED_INCARNATION: Incarnation = Incarnation(1);
/// Pause between two checks of interfaces, lists and failed operations, rounded up to a tick.
const MAINTENANCE_PERIOD: Duration = Duration::from_secs(1);

/// The daemon.
pub struct Daemon {
    node_info: NodeInfo,
    enforcement: Enforcement,
    coordination: Coordination,
    attachments: Attachments,
    bans: BanWriter,
    /// `None` on a host alone, and on one without interfaces.
    fleet_traffic: Option<FleetTraffic>,
    /// `None` on a host alone.
    gates: Option<Leases>,
    /// `None` on a host alone.
    old_gates: Option<OldGates>,
    /// `None` on a host alone.
    experiments: Option<Follower>,
    packet_portion: PacketPortion,
    clock: HostClock,
    /// The trial on a host alone.
    local_trial: Option<Countdown>,
    /// The change on a host alone that waits for its lists.
    local_change: Option<LocalChange>,
    /// The trial in a fleet, by this host's own countdown.
    trial_watch: TrialWatch,
    /// The time of the latest check of the interfaces.
    last_maintenance: Instant,
    ticks: TickTimes,
    thread_time: ThreadTime,
    outages: OutageTracker,
    traffic_history: TrafficHistory,
    /// The content of service registries, for metrics.
    discovered: watch::Receiver<Discovered>,
    /// `None` on a host alone.
    judging: Option<Judging>,
    /// The counts of experiments, to which the daemon adds those of packets.
    tallies: PendingTallies,
    health: OwnHealth,
    /// `None` on a host alone.
    belonging: Option<Belonging>,
    /// The reason to end at once, if the state of ZooKeeper has given one.
    exclusion: Option<End>,
    /// The requests of operators that wait for the roster.
    roster_changes: Vec<RosterChange>,
}

/// The identity of the fleet, and the copies of its data beside the limits.
struct Belonging {
    home: SavedHome,
    requests: LocalCopy,
    bans: Bans,
}

/// The reason why a daemon has ended while its interfaces were in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// It was asked to stop.
    Stopped,
    /// Its saved state belongs to another fleet, and has to be set aside.
    Stranger,
    /// It has not joined, since daemons of too old a release run. The text names them.
    OldMembers(String),
}

/// The sources of events.
pub struct Inputs {
    /// The timer.
    pub ticks: Ticks,
    /// Events from ZooKeeper; `None` with the embedded coordinator.
    pub events: Option<Events>,
    /// Messages from other nodes; `None` with the embedded coordinator.
    pub inbound: Option<Inbound>,
    /// Requests from gRPC and HTTP.
    pub requests: mpsc::Receiver<DaemonRequest>,
}

/// An event for the loop.
enum DaemonEvent {
    Tick,
    ZooKeeper(Event),
    FromNode(FromNode),
    ToNode(ToNode),
    Request(DaemonRequest),
    LoanNews,
    Bans,
    ClockCheck,
    Stop,
}

impl Daemon {
    /// Creates the daemon. A saved policy is already in force.
    #[must_use]
    pub fn new(
        node_info: NodeInfo,
        mut enforcement: Enforcement,
        coordination: Coordination,
        attachments: Attachments,
        bans: Bans,
    ) -> Self {
        let ticks = TickTimes::default();
        let mut daemon = Self {
            bans: BanWriter::new(bans, enforcement.dataplane_mut()),
            trial_watch: TrialWatch::new(enforcement.saved_fleet_trial()),
            health: OwnHealth::new(&node_info.address),
            outages: OutageTracker::new(node_info.timing.renewal_period()),
            belonging: None,
            exclusion: None,
            roster_changes: Vec::new(),
            node_info,
            enforcement,
            coordination,
            attachments,
            fleet_traffic: None,
            gates: None,
            old_gates: None,
            experiments: None,
            packet_portion: PacketPortion::default(),
            clock: HostClock::default(),
            local_trial: None,
            local_change: None,
            last_maintenance: Instant::now(),
            ticks,
            thread_time: ThreadTime::default(),
            traffic_history: TrafficHistory::default(),
            discovered: watch::Sender::default().subscribe(),
            judging: None,
            tallies: PendingTallies::default(),
        };
        if matches!(daemon.coordination, Coordination::Embedded { .. }) {
            daemon
                .enforcement
                .start_alone(EMBEDDED_INCARNATION, EMBEDDED_TERM);
            daemon.resume_trial();
        }
        daemon.use_saved_policy();
        daemon.share_trial();
        daemon
    }

    /// Reports the gates of this host from now on, and passes their leases on.
    pub(crate) fn set_gates(&mut self, gates: Leases, old_gates: OldGates) {
        self.gates = Some(gates);
        self.old_gates = Some(old_gates);
    }

    /// Keeps the addresses of members and of ZooKeeper's servers in the allow-list from now on.
    pub fn set_fleet_traffic(&mut self, traffic: FleetTraffic) {
        traffic.start();
        self.fleet_traffic = Some(traffic);
    }

    fn follow_fleet_traffic(&mut self) {
        if let Some(traffic) = &mut self.fleet_traffic
            && let Some(fleet) = self.coordination.fleet()
            && let Some(dataplane) = self.enforcement.dataplane_mut()
        {
            traffic.follow_members(fleet.members(), fleet.live());
            traffic.set_needed(self.trial_watch.is_open());
            traffic.write(dataplane);
        }
    }

    /// Keeps the arms in the limits equal to the fleet's experiments from now on, whenever this node leads.
    pub fn follow_experiments(&mut self, copy: &LocalCopy) {
        self.experiments = Some(Follower::new(copy));
    }

    /// Lets the ZooKeeper shell compare the fleet there with this host's data, and keeps that comparison current.
    pub fn set_home(&mut self, home: SavedHome, requests: LocalCopy, bans: Bans) {
        self.belonging = Some(Belonging {
            home,
            requests,
            bans,
        });
        self.update_home();
    }

    fn update_home(&self) {
        if let Some(Belonging {
            home,
            requests,
            bans,
        }) = &self.belonging
        {
            let has_documents =
                self.enforcement.policy().is_some() || requests.has_any() || bans.has_any();
            home.update(has_documents, self.enforcement.saved_memory());
        }
    }

    /// Records in ZooKeeper that this daemon stops in order.
    pub fn note_stop(&self) -> impl Future<Output = ()> + use<> {
        let fleet = self
            .coordination
            .fleet()
            .filter(|fleet| !fleet.is_removed());
        let zookeeper = fleet.map(|fleet| fleet.zookeeper().clone());
        let has_gate = self.gates.as_ref().is_some_and(Leases::has_had_gate);
        async move {
            if let Some(zookeeper) = zookeeper {
                zookeeper.note_stop(has_gate).await;
            }
        }
    }

    /// Ends this daemon, and returns what only a privileged process could open again.
    #[must_use]
    pub fn into_kernel(self) -> (Option<weir_loader::Dataplane>, Attachments) {
        // This closes the ZooKeeper session, so that another node can lead at once.
        drop((self.coordination, self.belonging));
        (self.enforcement.into_dataplane(), self.attachments)
    }

    /// Adds the content of service registries to the metrics.
    pub fn set_discovered(&mut self, discovered: watch::Receiver<Discovered>) {
        self.discovered = discovered;
    }

    /// Sets the source of the results of experiments.
    pub fn set_judging(&mut self, judging: Judging) {
        self.judging = Some(judging);
    }

    /// Adds the packets under experiment to these counts from now on.
    pub fn set_tallies(&mut self, tallies: PendingTallies) {
        self.tallies = tallies;
    }

    /// Uses the saved policy, also to lead, until ZooKeeper reports the active one.
    fn use_saved_policy(&mut self) {
        if let Some(active) = self.enforcement.policy() {
            match &mut self.coordination {
                Coordination::Fleet(fleet) => fleet.remember_policy(active),
                embedded => embedded.set_policy(active, self.clock.steady()),
            }
        }
    }

    /// Runs until `stop` is ready and the fleet can do without this host's vote. The kernel continues to enforce
    /// limits afterwards.
    ///
    /// # Errors
    ///
    /// [`AttachmentError`] if only a new start can attach the program where it is missing.
    pub async fn run(
        &mut self,
        inputs: &mut Inputs,
        stop: impl Future<Output = ()>,
    ) -> Result<End, AttachmentError> {
        tokio::pin!(stop);
        let world = self.world().cloned();
        let mut is_stopping = false;
        while !(is_stopping && self.coordination.may_stop(self.clock.steady())) {
            let event = tokio::select! {
                biased;
                () = &mut stop, if !is_stopping => {
                    is_stopping = true;
                    DaemonEvent::Stop
                }
                () = inputs.ticks.next() => DaemonEvent::Tick,
                Some(event) = next_event(&mut inputs.events) => DaemonEvent::ZooKeeper(event),
                Some(message) = next_inbound(&mut inputs.inbound) => DaemonEvent::FromNode(message),
                Some(message) = next_message(&mut self.coordination) => DaemonEvent::ToNode(message),
                () = world::next_loan_news(world.as_ref()) => DaemonEvent::LoanNews,
                Some(request) = inputs.requests.recv() => DaemonEvent::Request(request),
                () = self.bans.due() => DaemonEvent::Bans,
                () = sleep(CLOCK_CHECK_PERIOD) => DaemonEvent::ClockCheck,
            };
            self.handle(event)?;
            if self.exclusion.is_some() {
                break;
            }
        }
        self.save_memory();
        self.enforcement.stop_sampling();
        let exclusion = self.exclusion.take().filter(|_| !is_stopping);
        Ok(exclusion.unwrap_or(End::Stopped))
    }

    fn handle(&mut self, event: DaemonEvent) -> Result<(), AttachmentError> {
        let (pace, since) = self.clock.check();
        self.enforcement.set_pace(pace, since);
        let now = self.clock.steady();
        match event {
            DaemonEvent::Tick => {
                self.tick();
                self.attachments.follow_changes();
                self.bans.ban_heavy_sources(&mut self.enforcement);
                self.bans.step(self.enforcement.dataplane_mut());
                if self.last_maintenance.elapsed() >= MAINTENANCE_PERIOD {
                    self.last_maintenance = Instant::now();
                    self.save_memory();
                    self.enforcement.retry_persisting();
                    self.health.check(self.enforcement.has_bad_disk());
                    self.confirm_home();
                    self.follow_fleet_traffic();
                    self.enforcement.tally_arms(&self.tallies);
                    self.attachments.check()?;
                }
            }
            DaemonEvent::ZooKeeper(mut event) => {
                if let Event::Trial(Some(trial)) = &mut event {
                    *trial = self.trial_watch.shorten(*trial, now);
                }
                if matches!(&event, Event::PolicyRecord(record) if record.version == PolicyVersion(0))
                {
                    self.protect_from_bans(None);
                }
                let is_about_hosts = matches!(&event, Event::Live(_) | Event::Members(_));
                if let Coordination::Fleet(fleet) = &mut self.coordination
                    && let Some(notice) = fleet.handle_event(event, now)
                {
                    self.notice(notice);
                }
                if is_about_hosts {
                    self.follow_fleet_traffic();
                }
            }
            DaemonEvent::FromNode(message) => {
                if let Coordination::Fleet(fleet) = &mut self.coordination {
                    fleet.handle_message(message, now);
                }
            }
            DaemonEvent::ToNode(message) => self.receive(message),
            DaemonEvent::Request(request) => {
                if let Some(request) = self.packet_portion.defer(request) {
                    self.handle_request(request);
                }
            }
            DaemonEvent::LoanNews => self.receive_packet_loans(),
            DaemonEvent::Bans => self.bans.step(self.enforcement.dataplane_mut()),
            DaemonEvent::ClockCheck => {}
            DaemonEvent::Stop => self.coordination.begin_stop(now),
        }
        self.apply_updates();
        while let Some(message) = self.coordination.poll_message() {
            self.receive(message);
        }
        self.send_packet_loans();
        self.bans
            .follow_policy(&mut self.enforcement, &self.node_info.management);
        Ok(())
    }

    /// Describes the daemons of the fleet, and the gate of this host, that are too old to run beside this daemon.
    fn old_programs(&self) -> Option<String> {
        let live = self.coordination.fleet()?.live();
        let has_old_gate = self.old_gates.as_ref().is_some_and(OldGates::is_refusing);
        let gate = has_old_gate.then(|| format!("{} (its gate)", self.node_info.name));
        problem_of_old_hosts(old_members(live.iter().map(|live| &live.record)).chain(gate))
    }

    /// Records that ZooKeeper still has this host's fleet, if it is registered there.
    fn confirm_home(&self) {
        let is_registered = self.coordination.fleet().is_some_and(|fleet| {
            fleet.connection().is_up
                && fleet.obstacle().is_none()
                && !fleet.lacks_leader(self.clock.steady())
        });
        if let Some(Belonging { home, .. }) = self.belonging.as_ref().filter(|_| is_registered)
            && let Some(id) = home.id()
        {
            home.confirm(id);
        }
        self.update_home();
    }

    /// Passes the clock of the fleet, and the place of this host in it, to the tasks beside the loop.
    fn share_surroundings(&self) {
        let Some(fleet) = self.coordination.fleet() else {
            return;
        };
        let now = self.clock.steady();
        weir_clock::follow(fleet.clock());
        if let Some(gates) = &self.gates {
            gates.set_removed(fleet.is_removed());
            gates.set_cut_off(fleet.is_cut_off(now));
        }
    }

    fn tick(&mut self) {
        let start = Instant::now();
        // Policies first: a leader on this host would otherwise propose the previous one again.
        if self.enforcement.retry_policy() {
            self.update_embedded_leader();
            if self.coordination.fleet().is_none() && self.local_trial.is_none() {
                self.resume_trial();
            }
        }
        self.poll_trial(self.clock.steady());
        self.poll_local_change();
        self.watch_trial();
        self.enforcement.follow_lists();
        if let Some((experiments, fleet)) = self.experiments.as_mut().zip(self.coordination.fleet())
        {
            let leader = fleet.leader().map(|_| fleet.zookeeper());
            experiments.tick(leader, self.enforcement.policy());
        }
        self.share_surroundings();
        self.follow_world();
        self.follow_roster_changes();
        if let Some(mut report) = self.enforcement.report() {
            if let FromNode::Report(report) = &mut report {
                report.has_open_interface = self.attachments.has_open_interface();
                report.health = self.health.read();
                if let Some(gates) = &self.gates {
                    report.gates = gates.take_news();
                }
            }
            self.coordination.send(report, self.clock.steady());
        }
        let work = self.thread_time.since_last();
        self.coordination.tick(work, self.clock.steady());
        let now = weir_loader::now();
        self.outages.record_grants(self.enforcement.has_grants(now));
        self.enforcement.process_samples();
        self.traffic_history.tick(&self.enforcement, now);
        self.ticks.observe(start.elapsed());
    }

    fn receive(&mut self, message: ToNode) {
        if let ToNode::Lease(lease) = message {
            if let Some(gates) = &self.gates {
                gates.deliver(lease);
            }
            return;
        }
        if let Coordination::Fleet(fleet) = &mut self.coordination {
            fleet.record_leader_message(&message, self.clock.steady());
        }
        if let ToNode::Commit(commit) = &message {
            let period = self.view().tick_period();
            self.outages
                .record_commit(commit.position, period, weir_loader::now());
        }
        let (coordination, clock) = (&mut self.coordination, &self.clock);
        self.enforcement
            .receive(message, |reply| coordination.send(reply, clock.steady()));
    }

    fn apply_updates(&mut self) {
        while let Coordination::Fleet(fleet) = &mut self.coordination
            && let Some(update) = fleet.poll_update()
        {
            self.update_host(update);
        }
    }

    fn update_host(&mut self, update: HostUpdate) {
        // A term is saved with its voters before it is promised. The roster can wait for a second.
        if !matches!(update, HostUpdate::Member(_) | HostUpdate::RosterSize(_)) {
            self.save_memory();
        }
        self.enforcement.update(update);
    }

    fn save_memory(&mut self) {
        if let Some(memory) = self.coordination.fleet().and_then(Fleet::memory) {
            self.enforcement.save_memory(memory);
        }
    }

    fn notice(&mut self, notice: Notice) {
        match notice {
            Notice::Host(update) => self.update_host(update),
            Notice::Identity(id) => {
                if let Some(belonging) = &self.belonging {
                    belonging.home.confirm(id);
                }
                self.update_home();
            }
            Notice::Stranger => self.exclusion = Some(End::Stranger),
            Notice::OldMembers { problem } => self.exclusion = Some(End::OldMembers(problem)),
            Notice::TrialAhead(trial) => self.announce_trial(trial),
            Notice::Policy { version, document } => {
                info!(%version, "the fleet has activated another policy");
                if let Some(active) = self.enforcement.parse(version, &document) {
                    self.enforcement.follow_policy(active.clone());
                    self.protect_from_bans(Some(active.clone()));
                    self.coordination.set_policy(&active, self.clock.steady());
                } else {
                    // An earlier version that failed must not become active now.
                    self.enforcement.drop_failed_policy();
                }
            }
            Notice::NextPolicy { version, document } => {
                info!(%version, "received the next policy");
                let Some(next) = self.enforcement.parse(version, &document) else {
                    return;
                };
                self.enforcement.prepare_policy(next.clone());
                if let Coordination::Fleet(fleet) = &mut self.coordination {
                    fleet.prepare_policy(version, next.policy, self.clock.steady());
                }
            }
        }
    }

    /// Applies the `except` of the fleet's policy; `None` if the fleet has no policy.
    fn protect_from_bans(&mut self, reported: Option<PolicyDocument>) {
        self.bans
            .follow_reported(reported, &mut self.enforcement, &self.node_info.management);
    }

    /// Passes the enforced policy to the embedded leader. In a fleet, ZooKeeper decides which one is active.
    fn update_embedded_leader(&mut self) {
        if self.coordination.fleet().is_some() {
            return;
        }
        if let Some(active) = self.enforcement.policy() {
            self.coordination.set_policy(active, self.clock.steady());
        }
    }

    fn view(&self) -> View<'_> {
        View {
            node_info: &self.node_info,
            enforcement: &self.enforcement,
            coordination: &self.coordination,
            clock: &self.clock,
            traffic_history: &self.traffic_history,
            bans: &self.bans,
        }
    }

    fn handle_request(&mut self, request: DaemonRequest) {
        // The client may have gone away, so errors of `send` are ignored.
        match request {
            DaemonRequest::Apply(request, reply_to) => self.apply(request, reply_to),
            DaemonRequest::Confirm(request, reply_to) => self.confirm(request, reply_to),
            DaemonRequest::Rollback(request, reply_to) => self.rollback(request, reply_to),
            DaemonRequest::History(reply_to) => self.history(reply_to),
            DaemonRequest::Drain(request, reply_to) => self.drain(request, reply_to),
            DaemonRequest::Remove(request, reply_to) => self.remove(request, reply_to),
            DaemonRequest::Audit(reply_to) => {
                security::audit(self.coordination.fleet(), &self.node_info.name, reply_to);
            }
            DaemonRequest::Status(reply_to) => {
                let belonging = self.belonging.as_ref();
                let requests = belonging.map(|belonging| belonging.requests.latest_version());
                let of_trial = self
                    .trial_watch
                    .problem(&self.node_info.name, self.clock.steady());
                let status = v1::StatusReply {
                    // Release 0.8.0 tests this.
                    requests_version: requests.map(|(version, _)| version),
                    has_unreadable_requests: requests
                        .is_some_and(|(_, is_unreadable)| is_unreadable),
                    fleet_id: belonging
                        .and_then(|belonging| belonging.home.id())
                        .map(|id| id.to_string())
                        .unwrap_or_default(),
                    trial: self.trial(),
                    interfaces: self.interfaces(),
                    interface_problems: self.attachments.problems(),
                    rejected_files: health::rejected_files(),
                    old_programs: self.old_programs().unwrap_or_default(),
                    revision_problems: Vec::from_iter(
                        of_trial.into_iter().chain(self.slot_problems()),
                    ),
                    ..self.view().status()
                };
                let _ = reply_to.send(self.with_leader(status));
            }
            DaemonRequest::Limits { top, reply_to } => {
                let _ = reply_to.send(self.with_leader(self.view().limits(top)));
            }
            DaemonRequest::Overview(request, reply_to) => {
                let overview = self.view().overview(&request, self.trial());
                let _ = reply_to.send(self.with_leader(overview));
            }
            DaemonRequest::Explain {
                source,
                shows_arms,
                reply_to,
            } => {
                let mut reply = self.view().explain(source, shows_arms);
                let traffic = self.fleet_traffic.iter();
                (reply.management).extend(traffic.flat_map(|traffic| traffic.describe(source)));
                let _ = reply_to.send(reply);
            }
            DaemonRequest::LastSecond(reply_to) => {
                let _ = reply_to.send(self.view().last_second());
            }
            DaemonRequest::Demand(reply_to) => {
                let _ = reply_to.send(self.view().demand());
            }
            DaemonRequest::TimeLine(limit, reply_to) => {
                let _ = reply_to.send(self.view().time_line(&limit));
            }
            DaemonRequest::PacketStep(reply_to) => {
                let _ = reply_to.send(self.view().packet_step());
                self.traffic_history.begin_step();
            }
            DaemonRequest::Document(version, reply_to) => self.document(version, reply_to),
            DaemonRequest::Nodes(reply_to) => {
                let _ = reply_to.send(self.with_leader(self.view().nodes()));
            }
            DaemonRequest::Experiments(reply_to) => {
                let judging = self.judging.clone();
                tokio::spawn(async move {
                    let _ = reply_to.send(match judging {
                        Some(judging) => judging
                            .latest()
                            .await
                            .map_err(|status| status.message().to_owned()),
                        None => Err("Experiments need a fleet with ZooKeeper.".to_owned()),
                    });
                });
            }
            DaemonRequest::Alive(reply_to) => {
                let _ = reply_to.send(());
            }
            DaemonRequest::Ready(reply_to) => {
                let _ = reply_to.send(self.readiness());
            }
            DaemonRequest::Drop(offenders) => {
                if let Some(dataplane) = self.enforcement.dataplane_mut() {
                    self.bans.add_offenders(offenders, dataplane);
                }
            }
            DaemonRequest::Release(prefixes, reply_to) => {
                let dataplane = self.enforcement.dataplane_mut();
                let released = dataplane.map(|maps| self.bans.release_offenders(&prefixes, maps));
                let _ = reply_to.send(released.unwrap_or_default());
            }
            DaemonRequest::LiftLimitBans(prefixes, reply_to) => {
                let _ = reply_to.send(self.bans.lift_limit_bans(&prefixes, &mut self.enforcement));
            }
            DaemonRequest::LimitBans(reply_to) => {
                let _ = reply_to.send(self.bans.limit_bans());
            }
            DaemonRequest::Metrics(reply_to) => {
                let snapshot = Snapshot::take(
                    &self.view(),
                    &self.attachments,
                    (&self.ticks, self.outages.counts()),
                    self.discovered.borrow().clone(),
                    self.judging
                        .as_ref()
                        .map(Judging::local)
                        .unwrap_or_default(),
                );
                let of_world = self.world().map(World::metrics).unwrap_or_default();
                tokio::task::spawn_blocking(move || {
                    let _ = reply_to.send(snapshot.text() + &of_world);
                });
            }
        }
    }

    /// Returns the interfaces to protect, for operators.
    fn interfaces(&self) -> Vec<v1::Interface> {
        let states = self.attachments.states().into_iter();
        states
            .map(|state| v1::Interface {
                name: state.name,
                mode: state.hook.name().to_owned(),
                is_enforced: state.condition == weir_loader::Condition::Protected,
                reason: state.reason,
            })
            .collect()
    }

    /// Returns an error while this host is not ready. Missing interfaces do not count: limits hold on the
    /// others. A host alone grants itself its share. A host without interfaces only has to be a member.
    fn readiness(&self) -> Result<(), &'static str> {
        if self.attachments.has_lost_program() {
            return Err(
                "the program was removed from an interface; the next start attaches it again\n",
            );
        }
        if self.coordination.fleet().is_some_and(Fleet::is_removed) {
            return Err(
                "the host is not a member of its fleet: it was removed; restart weir-node to join again\n",
            );
        }
        if let (None, Some(fleet)) = (self.enforcement.dataplane(), self.coordination.fleet()) {
            let mut members = fleet.members().iter();
            let is_member = members.any(|member| member.node == self.node_info.node);
            return is_member
                .then_some(())
                .ok_or("the host is not a member of its fleet\n");
        }
        let Some(active) = self.enforcement.policy() else {
            return Err("no policy is active\n");
        };
        // After a boot the kernel has no grant at all.
        let needs_grants = self.coordination.fleet().is_some()
            && active.policy.limits.iter().any(|limit| limit.is_leased());
        let now = weir_loader::now();
        let has_kept_shares = || {
            active.policy.limits.iter().any(Limit::is_kept)
                && self.enforcement.has_grants_or_kept_shares(now)
        };
        match self.enforcement.has_grants(now).unwrap_or(!needs_grants) || has_kept_shares() {
            true => Ok(()),
            false => Err("the host is on its floors: it has no grants from a leader\n"),
        }
    }

    /// Returns a complete reply if this node leads, otherwise its own part and the leader's address.
    fn with_leader<T>(&self, own: T) -> Reply<T> {
        match self.remote_leader() {
            Some(leader) => Reply::LocalOnly(own, leader),
            None => Reply::Complete(own),
        }
    }

    /// Returns the leader if it is another node.
    fn remote_leader(&self) -> Option<Leader> {
        let fleet = self.coordination.fleet()?;
        let term = fleet.term()?;
        let leader = term.leader?;
        (fleet.leader().is_none() && leader != self.node_info.node).then(|| Leader {
            node: leader,
            address: term.address.clone(),
        })
    }
}

async fn next_event(events: &mut Option<Events>) -> Option<Event> {
    match events {
        Some(events) => events.next().await,
        None => std::future::pending().await,
    }
}

async fn next_inbound(inbound: &mut Option<Inbound>) -> Option<FromNode> {
    match inbound {
        Some(inbound) => inbound.recv().await,
        None => std::future::pending().await,
    }
}

async fn next_message(coordination: &mut Coordination) -> Option<ToNode> {
    match coordination {
        Coordination::Fleet(fleet) => fleet.receive().await,
        Coordination::Embedded { .. } => std::future::pending().await,
    }
}

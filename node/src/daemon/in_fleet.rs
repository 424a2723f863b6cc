//! The daemon of a fleet's member: its inputs from ZooKeeper and other nodes, and the services that it keeps current.

use std::time::Duration;

use tokio::{sync::watch, time::timeout};
use tracing::info;
use weir_coord::{
    fleet::{Fleet, Notice},
    grpc::Inbound,
    registry::Discovered,
    zookeeper::{Event, Events},
};
use weir_coord_core::{member::HostUpdate, trial::Countdown};
use weir_model::{
    Nanos, NodeId, PolicyDocument, PolicyVersion,
    clock::FleetClock,
    message::{FromNode, ToNode},
};

use super::{End, Enforcement, deadline::TrialWatch, membership::RosterChange};
use crate::{
    bans::Bans,
    experiments::ArmsFollower,
    fleet_traffic::FleetTraffic,
    home::SavedHome,
    judging::{Judging, PendingTallies},
    regions::portions::Portions,
    requests::{LocalCopy, OldGates},
    rpc::{Leader, Reply},
    serve::gate::Leases,
};

/// Maximum time that a stopping daemon waits for ZooKeeper: for its last write, and again for the end of its session.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

/// The parts of a member that run beside its loop.
pub(crate) struct FleetServices {
    /// The events of the ZooKeeper session.
    pub(crate) events: Events,
    /// The messages from other nodes to a leader on this host.
    pub(crate) inbound: Inbound,
    /// The identity of the fleet.
    pub(crate) home: SavedHome,
    pub(crate) requests: LocalCopy,
    pub(crate) bans: Bans,
    /// The results of experiments.
    pub(crate) judging: Judging,
    /// The counts of experiments, to which the daemon adds those of packets.
    pub(crate) tallies: PendingTallies,
    /// The content of service registries, for metrics.
    pub(crate) discovered: watch::Receiver<Discovered>,
    /// `None` without interfaces.
    pub(crate) traffic: Option<FleetTraffic>,
    /// `None` if their socket could not be opened.
    pub(crate) gates: Option<Gates>,
}

/// The gates of this host.
pub(crate) struct Gates {
    pub(crate) leases: Leases,
    pub(crate) old: OldGates,
}

/// The state that only the daemon of a member has.
pub(crate) struct FleetMode {
    node: NodeId,
    pub(super) fleet: Fleet,
    pub(super) services: FleetServices,
    /// Keeps the arms in the limits equal to the fleet's experiments, whenever this node leads.
    pub(super) experiments: ArmsFollower,
    pub(super) portions: Portions,
    /// The trial, by this host's own countdown.
    pub(super) trial_watch: TrialWatch,
    /// The requests of operators that wait for the roster.
    pub(super) roster_changes: Vec<RosterChange>,
    /// The reason to end at once, if the state of ZooKeeper has given one.
    pub(super) exclusion: Option<End>,
}

/// An input that only a member receives.
pub(super) enum FleetInput {
    ZooKeeper(Event),
    FromNode(FromNode),
    ToNode(ToNode),
    /// Another region has sent a message about loans.
    LoanNews,
}

/// The policy that ZooKeeper has reported as active; `None` if the fleet has none.
pub(super) struct ReportedPolicy(pub(super) Option<PolicyDocument>);

impl FleetMode {
    /// Continues with the trial that `enforcement` has saved, and lets the ZooKeeper shell compare the fleet there with
    /// this host's data.
    pub(crate) fn new(
        node: NodeId,
        fleet: Fleet,
        services: FleetServices,
        enforcement: &Enforcement,
    ) -> Self {
        let mode = Self {
            node,
            fleet,
            experiments: ArmsFollower::new(&services.requests),
            portions: Portions::new(services.requests.world().clone()),
            services,
            trial_watch: TrialWatch::new(enforcement.saved_fleet_trial()),
            roster_changes: Vec::new(),
            exclusion: None,
        };
        mode.share_trial();
        mode.update_home(enforcement);
        mode
    }

    /// Waits for the next input.
    pub(super) async fn next_input(&mut self) -> FleetInput {
        let services = &mut self.services;
        tokio::select! {
            biased;
            Some(event) = services.events.next() => FleetInput::ZooKeeper(event),
            Some(message) = services.inbound.recv() => FleetInput::FromNode(message),
            Some(message) = self.fleet.receive() => FleetInput::ToNode(message),
            () = services.requests.world().loan_news_arrived() => FleetInput::LoanNews,
        }
    }

    /// Handles an event of ZooKeeper. Returns the fleet's policy if the event has one, since it limits bans.
    pub(super) fn handle_event(
        &mut self,
        mut event: Event,
        enforcement: &mut Enforcement,
        clock: impl Fn() -> Nanos,
    ) -> Option<ReportedPolicy> {
        if let Event::Trial(Some(trial)) = &mut event {
            *trial = self.trial_watch.shorten(*trial, clock());
        }
        let has_no_policy =
            matches!(&event, Event::PolicyRecord(record) if record.version == PolicyVersion(0));
        let is_about_hosts = matches!(&event, Event::Live(_) | Event::Members(_));
        let notice = self.fleet.handle_event(event, clock());
        let reported = notice.and_then(|notice| self.notice(notice, enforcement, clock));
        if is_about_hosts {
            self.follow_traffic(enforcement);
        }
        reported.or(has_no_policy.then_some(ReportedPolicy(None)))
    }

    fn notice(
        &mut self,
        notice: Notice,
        enforcement: &mut Enforcement,
        clock: impl Fn() -> Nanos,
    ) -> Option<ReportedPolicy> {
        match notice {
            Notice::Host(update) => self.update_host(update, enforcement),
            Notice::Identity(id) => {
                self.services.home.confirm(id);
                self.update_home(enforcement);
            }
            Notice::ForeignState => self.exclusion = Some(End::ForeignState),
            Notice::OldMembers { problem } => self.exclusion = Some(End::OldMembers(problem)),
            Notice::TrialAhead(trial) => self.announce_trial(trial, enforcement),
            Notice::Policy { version, document } => {
                info!(%version, "the fleet has activated another policy");
                if let Some(active) = enforcement.parse(version, &document) {
                    enforcement.follow_policy(active.clone());
                    self.fleet
                        .set_policy(version, active.policy.clone(), clock());
                    return Some(ReportedPolicy(Some(active)));
                }
                // An earlier version that failed must not become active now.
                enforcement.drop_failed_policy();
            }
            Notice::NextPolicy { version, document } => {
                info!(%version, "received the next policy");
                let next = enforcement.parse(version, &document)?;
                enforcement.prepare_policy(next.clone());
                self.fleet.prepare_policy(version, next.policy, clock());
            }
        }
        None
    }

    /// Passes the updates of the protocol on to the host's limits.
    pub(super) fn apply_updates(&mut self, enforcement: &mut Enforcement) {
        while let Some(update) = self.fleet.poll_update() {
            self.update_host(update, enforcement);
        }
    }

    fn update_host(&self, update: HostUpdate, enforcement: &mut Enforcement) {
        // A term is saved with its voters before it is promised. The roster can wait for a second.
        if !matches!(update, HostUpdate::Member(_) | HostUpdate::RosterSize(_)) {
            self.save_memory(enforcement);
        }
        enforcement.update(update);
    }

    /// Saves the records that ZooKeeper may lose.
    pub(super) fn save_memory(&self, enforcement: &mut Enforcement) {
        if let Some(memory) = self.fleet.memory() {
            enforcement.save_memory(memory);
        }
    }

    /// Brings experiments, gates, the region and the roster up to date. Call it in each tick, before the report.
    pub(super) fn follow(&mut self, enforcement: &mut Enforcement, now: Nanos) {
        let leader = self.fleet.leader().map(|_| self.fleet.zookeeper());
        self.experiments.tick(leader, enforcement.policy());
        self.follow_clock(enforcement);
        if let Some(leases) = self.leases() {
            leases.set_removed(self.fleet.is_removed());
            leases.set_cut_off(self.fleet.is_cut_off(now));
        }
        let fleet_id = self.services.home.id();
        let remote_leader = self.remote_leader();
        let policy = enforcement.policy().map(|active| &active.policy);
        (self.portions).tick(&mut self.fleet, fleet_id, remote_leader, policy, now);
        self.follow_roster_changes(now);
    }

    /// Passes the fleet's time on to the clock of this process.
    fn follow_clock(&self, enforcement: &mut Enforcement) {
        let news = self.fleet.clock();
        // With a saved roster that is too small for a median, the next daemon would trust its wall clock again.
        if weir_clock::source() == FleetClock::Own && news != FleetClock::Own {
            self.save_memory(enforcement);
        }
        weir_clock::follow(news);
    }

    /// Does the work that is due once a second.
    pub(super) fn maintain(&mut self, enforcement: &mut Enforcement, now: Nanos) {
        let Self {
            fleet, services, ..
        } = &*self;
        let is_registered =
            fleet.connection().is_up && fleet.obstacle().is_none() && !fleet.lacks_leader(now);
        if is_registered && let Some(id) = services.home.id() {
            services.home.confirm(id);
        }
        self.update_home(enforcement);
        self.follow_traffic(enforcement);
        enforcement.tally_arms(&self.services.tallies);
    }

    fn update_home(&self, enforcement: &Enforcement) {
        let services = &self.services;
        let has_documents = enforcement.policy().is_some()
            || services.requests.has_any()
            || services.bans.has_any();
        (services.home).update(has_documents, enforcement.saved_memory());
    }

    /// Keeps the addresses of members and of ZooKeeper's servers in the allow-list.
    pub(super) fn follow_traffic(&mut self, enforcement: &mut Enforcement) {
        if let Some(traffic) = &mut self.services.traffic
            && let Some(dataplane) = enforcement.dataplane_mut()
        {
            traffic.follow_members(self.fleet.members(), self.fleet.live());
            traffic.set_needed(self.trial_watch.is_open());
            traffic.write(dataplane);
        }
    }

    /// Returns the leases of this host's gates.
    pub(super) fn leases(&self) -> Option<&Leases> {
        Some(&self.services.gates.as_ref()?.leases)
    }

    /// Returns the leader if it is another node.
    pub(super) fn remote_leader(&self) -> Option<Leader> {
        let term = self.fleet.term()?;
        let leader = term.leader?;
        (self.fleet.leader().is_none() && leader != self.node).then(|| Leader {
            node: leader,
            address: term.address.clone(),
        })
    }

    /// Returns the reply of a node that does not lead.
    pub(super) fn not_leader<T>(&self) -> Reply<T> {
        (self.remote_leader()).map_or(Reply::NoLeader, Reply::NotLeader)
    }

    /// Returns the countdown of the revision that is on trial, also if ZooKeeper has not shown that trial.
    pub(super) fn countdown(&self, now: Nanos) -> Option<Countdown> {
        let recorded = self.fleet.trial();
        (recorded.or_else(|| self.trial_watch.unrecorded(now))).copied()
    }

    /// Closes the ZooKeeper session, so that another node can lead at once. An orderly stop is recorded there first.
    pub(super) async fn leave(self, is_orderly: bool) {
        if is_orderly && !self.fleet.is_removed() {
            let has_gate = self.leases().is_some_and(Leases::has_had_gate);
            let zookeeper = self.fleet.zookeeper().clone();
            let _ = timeout(SHUTDOWN_GRACE, zookeeper.note_stop(has_gate)).await;
        }
        let mut events = self.into_events();
        let closed = async { while events.next().await.is_some() {} };
        let _ = timeout(SHUTDOWN_GRACE, closed).await;
    }

    /// Drops all that keeps the session open.
    fn into_events(self) -> Events {
        self.services.events
    }
}

//! The daemon: one loop that owns all state. It receives ticks, messages, events from ZooKeeper and requests
//! from operators, and never waits for another node.

mod alone;
mod apply;
mod arms;
mod bans;
mod clock;
mod deadline;
mod enforcement;
mod experiments;
mod health;
mod history;
mod in_fleet;
mod known;
mod lists;
mod membership;
mod mode;
mod node_info;
mod observation;
mod offenders;
mod outages;
mod rates;
mod report;
mod requests;
mod room;
mod state_file;
mod thread_time;
mod ticks;
mod traffic_history;

use std::time::{Duration, Instant};

use tokio::{sync::mpsc, time::sleep};
use weir_loader::Dataplane;
use weir_model::message::{FromNode, ToNode};

pub(crate) use alone::AloneMode;
pub use enforcement::Enforcement;
pub(crate) use in_fleet::{FleetMode, FleetServices, Gates};
pub(crate) use lists::read_list;
pub(crate) use mode::Mode;
pub use node_info::NodeInfo;
pub use state_file::{StateFile, StateFileError};
pub use ticks::Ticks;

use crate::{
    attachment::{AttachmentError, Attachments},
    bans::Bans,
    rpc::DaemonRequest,
};
use bans::BanWriter;
use clock::{CLOCK_CHECK_PERIOD, HostClock};
use health::OwnHealth;
use in_fleet::{FleetInput, ReportedPolicy};
use outages::OutageTracker;
use report::TickTimes;
use thread_time::ThreadTime;
use traffic_history::TrafficHistory;

/// Pause between two checks of interfaces, lists and failed operations, rounded up to a tick.
const MAINTENANCE_PERIOD: Duration = Duration::from_secs(1);

/// The state of a host: its limits in the kernel, and its [`Mode`], which says where they come from.
///
/// `start` makes three calls:
///
/// 1. [`new`](Self::new), with all parts. No later call adds one.
/// 2. [`run`](Self::run), which handles one event after the other:
///    - a tick follows policies and trials, sends the host's report, and lets a leader on this host plan;
///    - a message of the leader goes to [`Enforcement`], which acknowledges it and installs grants;
///    - an event of ZooKeeper, or a message for a leader on this host, goes to the [`FleetMode`];
///    - a request goes through `requests.rs`: to `apply.rs`, `history.rs` or `membership.rs` if it changes something,
///      and otherwise to `report/`.
///
///    After each event the host follows the updates and messages that the protocol has produced.
/// 3. [`finish`](Self::finish), which leaves the fleet and returns the kernel's state.
pub(crate) struct Daemon {
    node_info: NodeInfo,
    mode: Mode,
    enforcement: Enforcement,
    attachments: Attachments,
    bans: BanWriter,
    clock: HostClock,
    health: OwnHealth,
    /// The time of the latest check of the interfaces.
    last_maintenance: Instant,
    ticks: TickTimes,
    thread_time: ThreadTime,
    outages: OutageTracker,
    traffic_history: TrafficHistory,
}

/// The reason why a daemon has ended while its interfaces were in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// It was asked to stop.
    Stopped,
    /// Its saved state belongs to another fleet, and has to be set aside.
    ForeignState,
    /// It has not joined, since daemons of too old a release run. The text names them.
    OldMembers(String),
}

/// The sources of events in both modes.
pub(crate) struct Inputs {
    /// The timer.
    pub(crate) ticks: Ticks,
    /// Requests from gRPC and HTTP.
    pub(crate) requests: mpsc::Receiver<DaemonRequest>,
}

/// The state that only a privileged process could open again.
pub(crate) struct Kernel {
    /// `None` without interfaces.
    pub(crate) dataplane: Option<Dataplane>,
    pub(crate) attachments: Attachments,
}

/// An event for the loop.
// Only one value exists at a time.
#[allow(clippy::large_enum_variant)]
enum DaemonEvent {
    Tick,
    Fleet(FleetInput),
    Request(DaemonRequest),
    Bans,
    ClockCheck,
    Stop,
}

impl Daemon {
    /// Creates the daemon. A saved policy is already in force.
    pub(crate) fn new(
        node_info: NodeInfo,
        mut mode: Mode,
        mut enforcement: Enforcement,
        attachments: Attachments,
        bans: Bans,
    ) -> Self {
        let clock = HostClock::default();
        let bans = BanWriter::new(bans, enforcement.dataplane_mut());
        if let Mode::Alone(alone) = &mut mode {
            alone.start(&mut enforcement, clock.steady());
        }
        if let Some(saved) = enforcement.policy() {
            mode.remember_policy(saved, clock.steady());
        }
        Self {
            health: OwnHealth::new(&node_info.address),
            outages: OutageTracker::new(node_info.timing.renewal_period()),
            node_info,
            mode,
            enforcement,
            attachments,
            bans,
            clock,
            last_maintenance: Instant::now(),
            ticks: TickTimes::default(),
            thread_time: ThreadTime::default(),
            traffic_history: TrafficHistory::default(),
        }
    }

    /// Runs until `stop` is ready and the fleet can do without this host's vote. The kernel continues to enforce
    /// limits afterwards.
    ///
    /// # Errors
    ///
    /// [`AttachmentError`] if only a new start can attach the program where it is missing.
    pub(crate) async fn run(
        &mut self,
        inputs: &mut Inputs,
        stop: impl Future<Output = ()>,
    ) -> Result<End, AttachmentError> {
        tokio::pin!(stop);
        let mut is_stopping = false;
        let mut exclusion = None;
        while exclusion.is_none() && !(is_stopping && self.mode.may_stop(self.clock.steady())) {
            let event = tokio::select! {
                biased;
                () = &mut stop, if !is_stopping => {
                    is_stopping = true;
                    DaemonEvent::Stop
                }
                () = inputs.ticks.next() => DaemonEvent::Tick,
                input = self.mode.next_input() => DaemonEvent::Fleet(input),
                Some(request) = inputs.requests.recv() => DaemonEvent::Request(request),
                () = self.bans.due() => DaemonEvent::Bans,
                () = sleep(CLOCK_CHECK_PERIOD) => DaemonEvent::ClockCheck,
            };
            self.handle(event)?;
            if let Mode::Fleet(mode) = &mut self.mode {
                exclusion = mode.exclusion.take();
            }
        }
        if let Mode::Fleet(mode) = &self.mode {
            mode.save_memory(&mut self.enforcement);
        }
        self.enforcement.stop_sampling();
        Ok(exclusion.filter(|_| !is_stopping).unwrap_or(End::Stopped))
    }

    /// Ends this daemon. `is_orderly` is true if it was asked to stop.
    pub(crate) async fn finish(self, is_orderly: bool) -> Kernel {
        if let Mode::Fleet(mode) = self.mode {
            mode.leave(is_orderly).await;
        }
        Kernel {
            dataplane: self.enforcement.into_dataplane(),
            attachments: self.attachments,
        }
    }

    fn handle(&mut self, event: DaemonEvent) -> Result<(), AttachmentError> {
        let (pace, since) = self.clock.check();
        self.enforcement.set_pace(pace, since);
        match event {
            DaemonEvent::Tick => {
                self.tick();
                self.attachments.follow_changes();
                self.bans.ban_heavy_sources(&mut self.enforcement);
                self.bans.step(self.enforcement.dataplane_mut());
                if self.last_maintenance.elapsed() >= MAINTENANCE_PERIOD {
                    self.maintain()?;
                }
            }
            DaemonEvent::Fleet(input) => self.handle_input(input),
            DaemonEvent::Request(request) => {
                let request = match &mut self.mode {
                    Mode::Fleet(mode) => mode.portions.packets.defer(request),
                    Mode::Alone(_) => Some(request),
                };
                if let Some(request) = request {
                    self.handle_request(request);
                }
            }
            DaemonEvent::Bans => self.bans.step(self.enforcement.dataplane_mut()),
            DaemonEvent::ClockCheck => {}
            DaemonEvent::Stop => self.mode.begin_stop(self.clock.steady()),
        }
        if let Mode::Fleet(mode) = &mut self.mode {
            mode.apply_updates(&mut self.enforcement);
        }
        while let Some(message) = self.mode.poll_message() {
            self.receive(message);
        }
        if let Mode::Fleet(mode) = &mut self.mode {
            (mode.portions).send_loans(&mut mode.fleet, self.clock.steady());
        }
        self.bans
            .follow_policy(&mut self.enforcement, &self.node_info.management);
        Ok(())
    }

    fn handle_input(&mut self, input: FleetInput) {
        let Mode::Fleet(mode) = &mut self.mode else {
            return;
        };
        let now = || self.clock.steady();
        match input {
            FleetInput::ZooKeeper(event) => {
                let enforcement = &mut self.enforcement;
                if let Some(ReportedPolicy(policy)) = mode.handle_event(event, enforcement, now) {
                    (self.bans).follow_reported(policy, enforcement, &self.node_info.management);
                }
            }
            FleetInput::FromNode(message) => mode.fleet.handle_message(message, now()),
            FleetInput::ToNode(message) => self.receive(message),
            FleetInput::LoanNews => mode.portions.receive_loans(&mut mode.fleet, now()),
        }
    }

    fn tick(&mut self) {
        let start = Instant::now();
        // Policies first: a leader on this host would otherwise propose the previous one again.
        let has_new_policy = self.enforcement.retry_policy();
        let now = self.clock.steady();
        let mut deferred = Vec::new();
        match &mut self.mode {
            Mode::Alone(mode) => mode.follow(has_new_policy, &mut self.enforcement, now),
            Mode::Fleet(mode) => {
                mode.watch_trial(&mut self.enforcement, now);
                deferred = mode.portions.packets.take_deferred();
            }
        }
        self.enforcement.follow_lists();
        for request in deferred {
            self.handle_request(request);
        }
        if let Mode::Fleet(mode) = &mut self.mode {
            mode.follow(&mut self.enforcement, self.clock.steady());
        }
        self.send_report();
        let work = self.thread_time.since_last();
        self.mode.tick(work, self.clock.steady());
        let now = weir_loader::now();
        self.outages.record_grants(self.enforcement.has_grants(now));
        self.enforcement.process_samples();
        self.traffic_history.tick(&self.enforcement, now);
        self.ticks.observe(start.elapsed());
    }

    fn send_report(&mut self) {
        let Some(mut report) = self.enforcement.report() else {
            return;
        };
        if let FromNode::Report(report) = &mut report {
            report.has_open_interface = self.attachments.has_open_interface();
            report.health = self.health.read();
            if let Some(leases) = self.mode.in_fleet().and_then(FleetMode::leases) {
                report.gates = leases.take_news();
            }
        }
        self.mode.send(report, self.clock.steady());
    }

    fn maintain(&mut self) -> Result<(), AttachmentError> {
        self.last_maintenance = Instant::now();
        if let Mode::Fleet(mode) = &self.mode {
            mode.save_memory(&mut self.enforcement);
        }
        self.enforcement.retry_persisting();
        self.health.check(self.enforcement.has_bad_disk());
        if let Mode::Fleet(mode) = &mut self.mode {
            mode.maintain(&mut self.enforcement, self.clock.steady());
        }
        self.attachments.check()
    }

    /// Handles a message of the leader.
    fn receive(&mut self, message: ToNode) {
        if let ToNode::Lease(lease) = message {
            if let Some(leases) = self.mode.in_fleet().and_then(FleetMode::leases) {
                leases.deliver(lease);
            }
            return;
        }
        if let Mode::Fleet(mode) = &mut self.mode {
            (mode.fleet).record_leader_message(&message, self.clock.steady());
        }
        if let ToNode::Commit(commit) = &message {
            let period = self.view().tick_period();
            self.outages
                .record_commit(commit.position, period, weir_loader::now());
        }
        let send = |reply| self.mode.send(reply, self.clock.steady());
        self.enforcement.receive(message, send);
    }
}

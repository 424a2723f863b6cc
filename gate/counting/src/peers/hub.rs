//! The engine behind a lock, with its clocks, links and waiting callers.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{
        self, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    sync::{Notify, oneshot, watch},
    time::{sleep, timeout},
};
use tracing::warn;
use weir_gate_core::{
    Charge, Decision, Detached, Engine, GateId, Message, Outcome, Output, PARTITIONS, Receipt,
    Record, RegionId, Reply, Scope, Statistics, Ticket, Time, crowding::Room,
};
use weir_proto::gate::v1::{Files, Frame, Level, Levels, Members, frame::Kind};

use super::{
    outbox::{Outbox, SendError},
    partitions::Partitions,
    region_queues::RegionQueues,
    round_trip::RoundTrip,
    wire,
};
use crate::PerLimit;
pub(crate) use crate::clock::now;

/// Maximum time that a starting server waits for the rows of the servers that it has reached.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after which the levels of a silent server no longer count.
const MAX_LEVEL_AGE: Duration = Duration::from_secs(1);

/// A charge that waits for its owner.
pub(crate) struct Waiting {
    /// Its position in the request.
    pub(crate) index: usize,
    pub(crate) ticket: Ticket,
    pub(crate) outcome: oneshot::Receiver<Outcome>,
}

/// One link to a member. A member may have had others before.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkId {
    member: GateId,
    number: u64,
}

/// The server at the other end of a link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Partner {
    pub(super) member: GateId,
    pub(super) is_in_fleet: bool,
    /// The address at which other servers can reach it, if that is known.
    pub(super) address: Option<SocketAddr>,
}

/// Connects the engine to tasks. Its outputs are queued under the lock, which keeps their order. Most charges
/// take only the lock of their partition.
pub(crate) struct Hub {
    me: GateId,
    state: Mutex<State>,
    partitions: Partitions,
    /// A copy of [`Engine::has_ample_room`].
    has_ample_room: AtomicBool,
    /// The longest round trip of a link, in microseconds.
    longest_round_trip_us: AtomicU64,
    /// Wakes the task that reports to the node.
    pub(crate) report: Notify,
    /// Wakes the task that opens links, when one has ended or another server has named its members.
    pub(super) redial: Notify,
    /// Wakes the tasks that keep the links of a fleet, when one has ended.
    pub(super) unlinked: Notify,
    /// The listed addresses at which the last attempt has failed, each with the reason.
    pub(crate) unreached: watch::Sender<Vec<(SocketAddr, String)>>,
    /// The names of the other regions, by the number of each [`RegionId`].
    pub(crate) region_names: watch::Sender<BTreeMap<u32, String>>,
}

/// Invariant: the engine has a link to exactly the members in `links`.
struct State {
    engine: Engine,
    links: BTreeMap<GateId, Link>,
    last_link: u64,
    regions: RegionQueues,
    callers: BTreeMap<Ticket, oneshot::Sender<Outcome>>,
    /// The thread that writes the file. The engine requests one write at a time.
    writes: Option<sync::mpsc::Sender<Vec<Record>>>,
    write_count: u64,
    is_closed: bool,
}

struct Link {
    number: u64,
    partner: Partner,
    is_tunnelled: bool,
    frames: Outbox,
    /// The servers with a link to that one; at most [`PARTITIONS`].
    members: Vec<(GateId, SocketAddr)>,
    /// The server's latest levels, and the time of their arrival.
    levels: (Vec<Level>, Duration),
    /// The server's latest digests of its files.
    files: Files,
    round_trip: RoundTrip,
}

impl Hub {
    pub(crate) fn new(
        me: GateId,
        engine: Engine,
        writes: Option<sync::mpsc::Sender<Vec<Record>>>,
    ) -> Self {
        let state = Mutex::new(State {
            engine,
            links: BTreeMap::new(),
            last_link: 0,
            regions: RegionQueues::default(),
            callers: BTreeMap::new(),
            writes,
            write_count: 0,
            is_closed: false,
        });
        Self {
            me,
            state,
            partitions: Partitions::new(),
            has_ample_room: AtomicBool::new(false),
            longest_round_trip_us: AtomicU64::new(0),
            report: Notify::new(),
            redial: Notify::new(),
            unlinked: Notify::new(),
            unreached: watch::Sender::default(),
            region_names: watch::Sender::default(),
        }
    }

    pub(crate) const fn me(&self) -> GateId {
        self.me
    }

    /// Returns the outcomes of the charges that are decided at once, and the other charges.
    pub(crate) fn charge(&self, charges: &[Charge]) -> (PerLimit<Outcome>, PerLimit<Waiting>) {
        let (mut outcomes, mut waiting) = (PerLimit::with_capacity(charges.len()), PerLimit::new());
        for (index, charge) in charges.iter().enumerate() {
            match self.charge_at(index, charge) {
                Ok(outcome) => outcomes.push(outcome),
                Err(later) => waiting.push(later),
            }
        }
        (outcomes, waiting)
    }

    /// Returns the outcome of the charge at a position of its request, unless that has to wait.
    #[inline]
    pub(crate) fn charge_at(&self, index: usize, charge: &Charge) -> Result<Outcome, Waiting> {
        if let Some(outcome) =
            self.in_partition(charge, |partition, now| partition.charge(*charge, now))
        {
            return Ok(outcome);
        }
        self.change_for(charge, |state, now| {
            match state.engine.charge(*charge, now) {
                Decision::Now(outcome) => {
                    if Detached::may_decide(charge) {
                        self.partitions
                            .detach(&mut state.engine, charge.key.partition(), now);
                    }
                    Ok(outcome)
                }
                Decision::Later(ticket) => Err(state.wait_for(index, ticket)),
            }
        })
    }

    /// Gives hits of an admitted charge back, or releases its slot. Returns true if another server has yet to learn that.
    pub(crate) fn refund(&self, charge: Charge, receipt: Receipt) -> bool {
        let refunded = self.in_partition(&charge, |partition, now| {
            partition.refund(charge, receipt, now).then_some(())
        });
        refunded.is_none()
            && self.change_for(&charge, |state, now| {
                state.engine.refund(charge, receipt, now);
                !state.engine.owns(charge.key.partition(), now)
            })
    }

    /// Renews the slot of an admitted charge until it is refunded.
    pub(crate) fn hold(&self, charge: Charge, receipt: Receipt) {
        self.lock().engine.hold(charge, receipt);
    }

    /// Ends the renewals of a slot, and leaves it taken.
    pub(crate) fn stop_holding(&self, charge: Charge, receipt: Receipt) {
        self.lock().engine.stop_holding(charge, receipt);
    }

    /// Counts hits of a request that was admitted before. Only a strict limit has an outcome.
    pub(crate) fn charge_afterwards(&self, charge: Charge) -> Option<Waiting> {
        self.change_for(&charge, |state, now| {
            let ticket = state.engine.charge_afterwards(charge, now)?;
            Some(state.wait_for(0, ticket))
        })
    }

    /// Asks the backups for the counts of those charges that are still open.
    pub(crate) fn consult_backups(&self, waiting: &[Waiting]) {
        self.with_engine(|engine, now| {
            for charge in waiting {
                engine.consult_backup(charge.ticket, now);
            }
        });
    }

    /// Decides a charge without its owner. Returns `None` if its outcome was passed on meanwhile.
    pub(crate) fn give_up(&self, ticket: Ticket) -> Option<Outcome> {
        self.change(|state, now| {
            state.callers.remove(&ticket);
            state.engine.give_up(ticket, now)
        })
    }

    pub(crate) fn statistics(&self) -> Statistics {
        self.with_engine(|engine, now| engine.statistics(now))
    }

    pub(crate) fn keys_refused(&self) -> u64 {
        self.lock().engine.keys_refused()
    }

    pub(crate) fn room(&self, charge: &Charge) -> Room {
        self.lock().engine.room(charge)
    }

    pub(crate) fn largest_part(&self, charge: Charge) -> u32 {
        self.lock().engine.largest_part(charge)
    }

    /// Returns [`Room::is_half_used`], mostly without the lock.
    pub(crate) fn is_half_used(&self, charge: &Charge) -> bool {
        !self.has_ample_room.load(Relaxed) && self.room(charge).is_half_used()
    }

    /// Returns the number of writes that the engine has requested.
    pub(crate) fn writes(&self) -> u64 {
        self.lock().write_count
    }

    /// Calls the engine, and carries out its outputs.
    pub(crate) fn with_engine<T>(&self, call: impl FnOnce(&mut Engine, Time) -> T) -> T {
        self.change(|state, now| call(&mut state.engine, now))
    }

    /// Does so for an input from the streams of other regions, which uses only the partitions in `scope`.
    pub(super) fn with_regions<T>(
        &self,
        scope: Scope,
        call: impl FnOnce(&mut Engine, &mut RegionQueues, Time) -> T,
    ) -> T {
        self.change_within(self.lock(), scope, |state, now| {
            call(&mut state.engine, &mut state.regions, now)
        })
    }

    pub(super) fn receive_reply(&self, from: RegionId, reply: Reply) {
        let state = self.lock();
        let scope = state.engine.scope_of_reply(from, &reply);
        self.change_within(state, scope, |state, now| {
            state.engine.receive_reply(from, reply, now);
        });
    }

    /// Waits until these servers have sent their rows, for at most [`JOIN_TIMEOUT`].
    pub(super) async fn wait_for_rows(&self, members: &[GateId]) {
        self.wait_until(JOIN_TIMEOUT, |engine, _| {
            members.iter().all(|&member| engine.has_rows_of(member))
        })
        .await;
    }

    /// Returns false if the condition does not hold in time.
    pub(crate) async fn wait_until(
        &self,
        limit: Duration,
        condition: impl Fn(&Engine, Time) -> bool,
    ) -> bool {
        const POLL_INTERVAL: Duration = Duration::from_millis(5);
        let waiting = async {
            while !self.with_engine(|engine, now| condition(engine, now)) {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(limit, waiting).await.is_ok()
    }

    pub(crate) fn has_had_link(&self) -> bool {
        self.lock().last_link > 0
    }

    pub(crate) fn is_linked(&self, member: GateId) -> bool {
        self.lock().links.contains_key(&member)
    }

    pub(super) fn is_linked_directly(&self, member: GateId) -> bool {
        (self.lock().links.get(&member)).is_some_and(|link| !link.is_tunnelled)
    }

    /// Sends this server's levels to all others. A full link loses them.
    pub(crate) fn publish_levels(&self, levels: &[Level]) {
        for link in self.lock().links.values() {
            let kind = Some(Kind::Levels(Levels {
                levels: levels.to_vec(),
            }));
            let _ = link.frames.send(Frame { kind });
        }
    }

    /// Measures the round trip of a link by a status that has arrived on it.
    pub(super) fn receive_status(&self, link: LinkId, status: &weir_proto::gate::v1::Status) {
        let mut state = self.lock();
        if let Some(link) = state.links.get_mut(&link.member) {
            link.round_trip.record(status, now().monotonic);
        }
        let longest = state
            .links
            .values()
            .map(|link| link.round_trip.micros())
            .max();
        self.longest_round_trip_us.store(
            longest.unwrap_or_default(),
            std::sync::atomic::Ordering::Relaxed,
        );
    }

    /// Returns the longest round trip to another server.
    pub(crate) fn longest_round_trip(&self) -> Duration {
        Duration::from_micros(
            self.longest_round_trip_us
                .load(std::sync::atomic::Ordering::Relaxed),
        )
    }

    pub(super) fn receive_levels(&self, link: LinkId, levels: Vec<Level>) {
        if let Some(link) = self.lock().links.get_mut(&link.member) {
            link.levels = (levels, now().monotonic);
        }
    }

    /// Returns the recent levels of all other servers.
    pub(crate) fn levels(&self) -> Vec<Level> {
        let (state, now) = (self.lock(), now().monotonic);
        let lists = state.links.values().map(|link| &link.levels);
        let recent = lists.filter(|(_, at)| now < *at + MAX_LEVEL_AGE);
        recent.flat_map(|(levels, _)| levels).copied().collect()
    }

    /// Sends the digests of this server's files to all others. A full link loses them.
    pub(crate) fn publish_files(&self, files: &Files) {
        for link in self.lock().links.values() {
            let kind = Some(Kind::Files(files.clone()));
            let _ = link.frames.send(Frame { kind });
        }
    }

    pub(super) fn receive_files(&self, link: LinkId, files: Files) {
        if let Some(link) = self.lock().links.get_mut(&link.member) {
            link.files = files;
        }
    }

    /// Returns the addresses of the servers that have sent another digest for a file.
    pub(crate) fn peers_with_other_file(&self, name: &str, digest: u64) -> BTreeSet<SocketAddr> {
        let differs = |link: &&Link| {
            link.files
                .digests
                .get(name)
                .is_some_and(|its| *its != digest)
        };
        let state = self.lock();
        let links = state.links.values().filter(differs);
        links.filter_map(|link| link.partner.address).collect()
    }

    pub(super) fn receive_members(&self, link: LinkId, list: Members) {
        let members = (list.addresses.into_iter())
            .filter_map(|(member, address)| Some((GateId(member), address.parse().ok()?)));
        if let Some(link) = self.lock().links.get_mut(&link.member) {
            link.members = members.take(PARTITIONS).collect();
            self.redial.notify_one();
        }
    }

    /// Returns the other servers with a link to this one or to one of its partners, as far as they have an address.
    pub(super) fn members(&self) -> BTreeMap<GateId, SocketAddr> {
        let state = self.lock();
        let named = state.links.values().flat_map(|link| &link.members).copied();
        named
            .chain(state.addresses())
            .filter(|&(member, _)| member != self.me)
            .collect()
    }

    /// Adds a link. If the member has one already, the server with the lower number keeps the old
    /// link, and the other server follows its choice. Only a direct link replaces a tunnel.
    pub(super) fn link(
        &self,
        partner: Partner,
        is_tunnelled: bool,
        frames: Outbox,
    ) -> Option<LinkId> {
        let member = partner.member;
        self.change(|state, now| {
            let is_kept = |old: &Link| is_tunnelled || !old.is_tunnelled;
            if state.is_closed
                || (self.me < member && state.links.get(&member).is_some_and(is_kept))
            {
                return None;
            }
            state.unlink(member, now);
            state.flush(&self.partitions);
            state.last_link += 1;
            let number = state.last_link;
            let levels = Default::default();
            state.links.insert(
                member,
                Link {
                    number,
                    partner,
                    is_tunnelled,
                    frames,
                    members: Vec::new(),
                    files: Files::default(),
                    levels,
                    round_trip: RoundTrip::default(),
                },
            );
            // A starting server waits for the rows, so it has the members by then.
            state.publish_members();
            if is_tunnelled {
                state.engine.link_by_tunnel(member, now);
            } else {
                state.engine.link(member, now);
            }
            Some(LinkId { member, number })
        })
    }

    /// Passes messages that have arrived together to the engine. Returns false if the link is not in use any more.
    pub(super) fn receive(&self, link: LinkId, messages: impl Iterator<Item = Message>) -> bool {
        self.change_within(self.lock(), Scope::None, |state, mut time| {
            if !state.is_in_use(link) {
                return false;
            }
            for message in messages {
                let scope = state.engine.scope_of(link.member, &message);
                // A detached partition may have seen a later time.
                if self.partitions.attach(&mut state.engine, scope) {
                    time = now();
                }
                state.engine.receive(link.member, message, time);
            }
            true
        })
    }

    pub(super) fn unlink(&self, link: LinkId) {
        self.change(|state, now| {
            if state.is_in_use(link) {
                state.unlink(link.member, now);
            }
            state.publish_members();
        });
        self.redial.notify_one();
        self.unlinked.notify_waiters();
    }

    /// Ends all links, and accepts no new ones.
    pub(crate) fn close(&self) {
        self.change(|state, now| {
            (state.is_closed, state.writes) = (true, None);
            while let Some(&member) = state.links.keys().next() {
                state.unlink(member, now);
            }
        });
    }

    /// Calls the partition of a charge, if it is detached.
    fn in_partition<T>(
        &self,
        charge: &Charge,
        call: impl FnOnce(&mut Detached, Time) -> Option<T>,
    ) -> Option<T> {
        if !Detached::may_decide(charge) {
            return None;
        }
        call(
            self.partitions.lock(charge.key.partition()).as_mut()?,
            now(),
        )
    }

    fn change<T>(&self, change: impl FnOnce(&mut State, Time) -> T) -> T {
        self.change_within(self.lock(), Scope::All, change)
    }

    fn change_for<T>(&self, charge: &Charge, change: impl FnOnce(&mut State, Time) -> T) -> T {
        self.change_within(self.lock(), Scope::One(charge.key.partition()), change)
    }

    fn change_within<T>(
        &self,
        mut state: MutexGuard<'_, State>,
        scope: Scope,
        change: impl FnOnce(&mut State, Time) -> T,
    ) -> T {
        self.partitions.attach(&mut state.engine, scope);
        // The clock is read under the locks, so that no counter sees time go back.
        let result = change(&mut state, now());
        if state.flush(&self.partitions) {
            self.report.notify_one();
        }
        // A store would take the cache line from all threads that read it.
        let has_ample_room = state.engine.has_ample_room();
        if self.has_ample_room.load(Relaxed) != has_ample_room {
            self.has_ample_room.store(has_ample_room, Relaxed);
        }
        result
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Link {
    fn send(&self, message: Message) -> Result<(), SendError> {
        let frame = self.round_trip.stamp(wire::encode(message));
        self.frames.send_bundled(frame)
    }
}

impl State {
    fn wait_for(&mut self, index: usize, ticket: Ticket) -> Waiting {
        let (caller, outcome) = oneshot::channel();
        self.callers.insert(ticket, caller);
        Waiting {
            index,
            ticket,
            outcome,
        }
    }

    fn addresses(&self) -> impl Iterator<Item = (GateId, SocketAddr)> {
        (self.links.iter()).filter_map(|(&member, link)| Some((member, link.partner.address?)))
    }

    /// Tells all servers without a fleet about each other. A full link loses the list.
    fn publish_members(&self) {
        for link in self.links.values().filter(|link| !link.partner.is_in_fleet) {
            let addresses = self
                .addresses()
                .map(|(member, address)| (member.0, address.to_string()));
            let kind = Some(Kind::Members(Members {
                addresses: addresses.collect(),
            }));
            let _ = link.frames.send(Frame { kind });
        }
    }

    fn is_in_use(&self, link: LinkId) -> bool {
        let present = self.links.get(&link.member);
        present.is_some_and(|present| present.number == link.number)
    }

    fn unlink(&mut self, member: GateId, now: Time) {
        self.links.remove(&member);
        self.engine.unlink(member, now);
    }

    /// Carries out the engine's outputs. A link that cannot take a message is broken. Returns true
    /// if a report is due.
    fn flush(&mut self, partitions: &Partitions) -> bool {
        let (mut broken, mut is_report_due) = (Vec::new(), false);
        for output in self.engine.outputs() {
            match output {
                Output::Decided(ticket, outcome) => {
                    if let Some(caller) = self.callers.remove(&ticket) {
                        // The caller may have cancelled its request.
                        let _ = caller.send(outcome);
                    }
                }
                Output::Store(records) => {
                    self.write_count += 1;
                    // Without the thread the write never finishes, and strict limits refuse.
                    let _ = self.writes.as_ref().map(|writes| writes.send(records));
                }
                Output::Report => is_report_due = true,
                Output::Call(to, call) => self.regions.send_call(to, call),
                Output::Reply(to, reply) => self.regions.send_reply(to, reply),
                Output::Send(to, message) => {
                    if let Some(link) = self.links.get(&to)
                        && let Err(error) = link.send(message)
                    {
                        if error == SendError::Full {
                            warn!("closing the link to a server that does not read its messages");
                        }
                        self.links.remove(&to);
                        broken.push(to);
                    }
                }
            }
        }
        for member in broken {
            partitions.attach(&mut self.engine, Scope::All);
            self.unlink(member, now());
            is_report_due |= self.flush(partitions);
        }
        is_report_due
    }
}

//! This fleet as a region of a world: its stored state, and its links to the other regions.
//!
//! Until the fleet has a regions file, all tasks here wait for the znode of its state.

mod callers;
mod dial;
mod leading;
mod links;
mod packet_loans;
mod saved;
mod survey;

use std::{collections::BTreeMap, future::pending, path::Path, sync::Arc};

use tokio::sync::watch;
use weir_coord::{
    grpc::Security,
    zookeeper::{PolicyError, Store, StoredWorld, WorldStore},
};
use weir_coord_core::regions::RegionState;
use weir_model::{FleetId, clock::FleetTime};
use weir_proto::regions::v1;

pub(crate) use callers::check_node;
pub(crate) use dial::{Contact, LinkError};
pub(crate) use packet_loans::PacketLoans;
pub(crate) use saved::FILE;

use crate::rpc::Leader;

/// The facts that the daemon passes on with each tick.
#[derive(Clone, Debug, Default)]
pub(crate) struct TickState {
    /// The identity of this fleet, once it is known.
    pub(crate) fleet: Option<FleetId>,
    /// The leader, if it is another node.
    pub(crate) remote_leader: Option<Leader>,
    /// The revision of a portion that all hosts and gates enforce, or what they still lack. Only the leader of a region
    /// that lowers its portion has it.
    pub(crate) enforced: Option<Result<u64, String>>,
    /// The per cent that the packet limits in force have, if this is a region and some are worldwide.
    pub(crate) packet_percent: Option<u32>,
    /// True while the packet limits are on trial.
    pub(crate) is_on_trial: bool,
    pub(crate) packet_loans: PacketLoans,
}

/// The handle that all parts of a node share.
#[derive(Clone, Debug)]
pub struct World(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    name: String,
    store: WorldStore,
    security: Security,
    tick_state: watch::Sender<TickState>,
    is_leader: watch::Sender<bool>,
    links: links::Links,
    packet_loans: packet_loans::Mailboxes,
    progress: watch::Sender<Option<v1::Progress>>,
    /// The problems of this region's tasks, by subject.
    problems: watch::Sender<BTreeMap<String, String>>,
    /// The problems with the copies of bans, by the name of the other region and the stage that fails.
    missing_bans: watch::Sender<BTreeMap<(String, &'static str), String>>,
}

impl World {
    /// Reads the state of `fleet` in the state directory, and follows the store from there.
    #[must_use]
    pub fn start(store: Store, state_dir: &Path, fleet: &str, security: Security) -> Self {
        let file = saved::file(state_dir, fleet);
        let store = WorldStore::new(store, file.read().unwrap_or_default().world);
        tokio::spawn(saved::save_each(store.copy(), file));
        tokio::spawn(store.clone().mirror());
        let world = Self(Arc::new(Shared {
            name: fleet.to_owned(),
            store,
            security,
            tick_state: watch::Sender::default(),
            is_leader: watch::Sender::default(),
            links: links::Links::default(),
            packet_loans: packet_loans::Mailboxes::default(),
            progress: watch::Sender::default(),
            problems: watch::Sender::default(),
            missing_bans: watch::Sender::default(),
        }));
        tokio::spawn(world.clone().while_leading(leading::lead));
        tokio::spawn(world.clone().while_leading(packet_loans::send));
        world
    }

    /// Returns the name of this fleet, which is that of its region.
    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    pub(crate) fn security(&self) -> &Security {
        &self.0.security
    }

    pub(crate) fn store(&self) -> &WorldStore {
        &self.0.store
    }

    /// Returns this host's copy of the state.
    pub(crate) fn stored(&self) -> Arc<StoredWorld> {
        self.0.store.copy().borrow().clone()
    }

    pub(crate) fn tick_state(&self) -> TickState {
        self.0.tick_state.borrow().clone()
    }

    pub(crate) fn is_leader(&self) -> bool {
        *self.0.is_leader.borrow()
    }

    /// Takes the daemon's facts.
    pub(crate) fn tick(&self, is_leader: bool, tick_state: TickState) {
        self.0.tick_state.send_replace(tick_state);
        (self.0.is_leader)
            .send_if_modified(|known| std::mem::replace(known, is_leader) != is_leader);
    }

    /// Runs a task whenever this node leads a fleet that has a record. The task is dropped when the node stops leading,
    /// and begins anew with each record.
    pub(crate) async fn while_leading<F: Future<Output = ()>>(
        self,
        task: impl Fn(Self, RegionState) -> F,
    ) {
        let position =
            |stored: &StoredWorld| stored.state.as_ref().map(|state| state.record().position());
        let mut is_leader = self.0.is_leader.subscribe();
        let mut copy = self.0.store.copy();
        loop {
            let stored = self.stored();
            let leads = *is_leader.borrow_and_update();
            let started = stored
                .state
                .clone()
                .filter(|_| leads)
                .map(|state| task(self.clone(), state));
            let work = async {
                if let Some(started) = started {
                    started.await;
                }
                pending().await
            };
            tokio::select! {
                _ = is_leader.changed() => {}
                _ = copy.wait_for(|later| position(later) != position(&stored)) => {}
                () = work => {}
            }
        }
    }

    /// Sets the state of this region's copies, which its leader tells the other regions.
    pub(crate) fn set_progress(&self, progress: v1::Progress) {
        self.0.progress.send_replace(Some(progress));
    }

    /// Sets or ends a problem that `weir status` shows in all regions while this node leads.
    pub(crate) fn set_problem(&self, subject: &str, problem: Option<String>) {
        set_entry(&self.0.problems, subject.to_owned(), problem);
    }

    /// Does the same for a stage in the copying of a region's bans. `weir ban` in that region shows it too.
    pub(crate) fn set_missing_bans(
        &self,
        region: &str,
        stage: &'static str,
        problem: Option<String>,
    ) {
        set_entry(&self.0.missing_bans, (region.to_owned(), stage), problem);
    }

    /// Stores a step of the protocol, unless it changes nothing in this host's copy.
    async fn advance(&self, step: impl Fn(&mut RegionState, FleetTime)) -> Result<(), PolicyError> {
        let advanced = |stored: &StoredWorld| {
            let mut state = stored.state.clone()?;
            step(&mut state, weir_clock::read());
            Some(state)
        };
        let known = self.stored();
        if advanced(&known) != known.state {
            self.0.store.change(advanced).await?;
        }
        Ok(())
    }
}

fn set_entry<K: Ord>(
    problems: &watch::Sender<BTreeMap<K, String>>,
    key: K,
    problem: Option<String>,
) {
    problems.send_modify(|problems| {
        match problem {
            Some(problem) => problems.insert(key, problem),
            None => problems.remove(&key),
        };
    });
}

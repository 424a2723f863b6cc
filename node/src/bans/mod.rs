//! Bans on this host: their store, those that are in force, and the operators' service.
//!
//! A change passes three stages, each of which shares its unchanged shards with its previous state: the copy of
//! the store, the bans in force, and then the kernel and the gates. Only the writes to the kernel pass
//! through the daemon's loop.

mod feed;
mod in_force;
mod messages;
mod protection;
mod room;
mod saved;
mod selection;
mod service;
mod store;

use std::{path::Path, sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, watch},
    time::timeout,
};
use weir_coord::zookeeper::{Store, table::Freshness};
use weir_model::prefix::Prefix;
use weir_system::in_background;

pub(crate) use feed::{BanFeed, Confirmations};
pub(crate) use in_force::{BannedPrefixes, InForce};
pub(crate) use protection::Protection;
pub(crate) use saved::FILE;
pub use service::BansService;
pub(crate) use store::{BanStore, Changed};

use crate::{
    config::ManagementEntry,
    regions::{bans::Regions, world::World},
};
use saved::SavedFile;

/// The origin under which replies list a ban by `ban_for`.
pub(crate) const LIMIT_ORIGIN: &str = "(ban_for)";
/// Time that a reader waits for the first load of the store.
const FIRST_LOAD_TIMEOUT: Duration = Duration::from_millis(500);
/// Time that a reply waits until the kernel has a change. It then reports a failure.
const KERNEL_TIMEOUT: Duration = Duration::from_secs(20);
/// Further time that a reply waits until the gates have the change. It then reports a failure.
const GATE_TIMEOUT: Duration = Duration::from_secs(5);

/// The properties of a host that concern bans.
#[derive(Debug)]
pub struct BanHost<'h> {
    /// The name of its fleet.
    pub fleet: &'h str,
    /// Its name, which is the default origin.
    pub name: &'h str,
    /// Its state directory.
    pub state_dir: &'h Path,
    /// Its management traffic.
    pub management: &'h [ManagementEntry],
    /// True if that is the default list, whose ports a ban closes.
    pub has_default_management: bool,
    /// The place of its fleet in a world; `None` on a host alone.
    pub world: Option<World>,
}

/// The state of a host before its daemon runs.
#[derive(Debug)]
pub struct Inherited {
    /// The bans that the kernel holds, with their ends in milliseconds since 1970; `None` without interfaces.
    pub(crate) held: Option<Vec<(Prefix, u64)>>,
    /// The `except` of the saved policy; `None` if the host has saved none.
    pub(crate) except: Option<Vec<Prefix>>,
}

/// The bans of this host. All clones share them.
#[derive(Clone, Debug)]
pub struct Bans {
    store: BanStore,
    /// `None` on a host alone.
    regions: Option<Regions>,
    /// The prefixes of `except` and `management`.
    own_protection: watch::Sender<Protection>,
    /// Those prefixes, and the nodes of all regions.
    protection: watch::Sender<Arc<Protection>>,
    /// False until a host without a saved policy has read the fleet's `except`. It neither enforces nor saves
    /// further bans until then, since any of them may be protected.
    has_except: watch::Sender<bool>,
    in_force: watch::Receiver<InForce>,
    /// The generation of the copy that the kernel has.
    enforced: watch::Sender<u64>,
    confirmations: Confirmations,
    /// Held while a list of bans is stored.
    list_turn: Arc<Mutex<()>>,
    default_origin: Arc<str>,
    /// The entries of `management` that banned sources pass.
    open_management: Arc<[String]>,
}

impl Bans {
    /// Reads the state directory, and follows ZooKeeper from there. Without ZooKeeper that directory is the store.
    pub async fn start(host: BanHost<'_>, zookeeper: Option<Store>, inherited: Inherited) -> Self {
        let has_interfaces = inherited.held.is_some();
        let file = SavedFile::new(host.state_dir, host.fleet);
        let has_except = watch::Sender::new(inherited.except.is_some() || zookeeper.is_none());
        let held = inherited.held.unwrap_or_default();
        let store = BanStore::open(file, zookeeper, held, has_except.subscribe()).await;
        let regions = host.world.map(Regions::new);
        let own_protection =
            Protection::new(&inherited.except.unwrap_or_default(), host.management);
        let protection = own_protection.with_nodes(regions.iter().flat_map(Regions::nodes));
        let protection = watch::Sender::new(Arc::new(protection));
        let first = store.copy().borrow().clone();
        let first_protection = protection.borrow().clone();
        let mut first = in_background(|| InForce::new(first, first_protection)).await;
        first.regions.clone_from(&regions);
        let (sender, in_force) = watch::channel(first);
        let follow = in_force::follow(store.copy(), protection.subscribe(), sender);
        spawn_once_set(has_except.subscribe(), follow);
        let is_open = |entry: &&ManagementEntry| {
            let from_anywhere = entry.from.iter().any(|from| from.length() == 0);
            let is_closed = host.has_default_management && !entry.ports.is_empty();
            has_interfaces && !is_closed && (entry.from.is_empty() || from_anywhere)
        };
        let open = host.management.iter().filter(is_open);
        let bans = Self {
            store,
            regions,
            own_protection: watch::Sender::new(own_protection),
            protection,
            has_except,
            in_force,
            enforced: watch::Sender::new(0),
            confirmations: Confirmations::default(),
            list_turn: Arc::default(),
            default_origin: host.name.into(),
            open_management: open.map(ToString::to_string).collect(),
        };
        tokio::spawn(bans.clone().protect_nodes());
        bans
    }

    pub(crate) const fn store(&self) -> &BanStore {
        &self.store
    }

    /// Returns true if this host's copy of the store has a ban.
    pub(crate) fn has_any(&self) -> bool {
        self.store.copy().borrow().count() > 0
    }

    /// Returns the bans in force, with notice of their changes.
    pub(crate) fn in_force(&self) -> watch::Receiver<InForce> {
        self.in_force.clone()
    }

    /// Returns the prefixes that are never banned.
    pub(crate) fn protection(&self) -> Arc<Protection> {
        self.protection.borrow().clone()
    }

    /// Replaces the prefixes that are never banned.
    pub(crate) fn set_protection(&self, protection: Protection) {
        self.own_protection.send_replace(protection);
        self.update_protection();
        self.has_except.send_replace(true);
    }

    fn update_protection(&self) {
        let nodes = self.regions.iter().flat_map(Regions::nodes);
        let protection = self.own_protection.borrow().with_nodes(nodes);
        if *self.protection() != protection {
            self.protection.send_replace(Arc::new(protection));
        }
    }

    /// Follows the `nodes` of each later regions file.
    async fn protect_nodes(self) -> Option<()> {
        let mut records = self.regions.as_ref()?.world.store().copy();
        loop {
            self.update_protection();
            records.changed().await.ok()?;
        }
    }

    /// Records that the kernel has the bans of this generation of the copy.
    pub(crate) fn set_enforced(&self, generation: u64) {
        self.enforced.send_replace(generation);
    }

    /// Returns the bans that the gates of this host have confirmed.
    pub(crate) const fn confirmations(&self) -> &Confirmations {
        &self.confirmations
    }

    /// Waits until the kernel and the gates enforce the present copy. After a timeout, it names the one that does not.
    async fn wait_until_enforced(&self) -> Result<(), &'static str> {
        let generation = self.store.copy().borrow().generation();
        let mut enforced = self.enforced.subscribe();
        let in_kernel = enforced.wait_for(|enforced| *enforced >= generation);
        if timeout(KERNEL_TIMEOUT, in_kernel).await.is_err() {
            return Err("this host");
        }
        let at_gates = timeout(GATE_TIMEOUT, self.confirmations.reached(generation));
        at_gates.await.map_err(|_| "the gate of this host")
    }

    /// Waits briefly until the store has been read in full. Returns false if it has not.
    async fn wait_until_loaded(&self) -> bool {
        let mut in_force = self.in_force();
        let loaded = in_force.wait_for(|bans| bans.stored.freshness != Freshness::Incomplete);
        let loaded = timeout(FIRST_LOAD_TIMEOUT, loaded).await;
        loaded.is_ok_and(|loaded| loaded.is_ok())
    }
}

/// Runs a task from the moment at which a flag is true.
fn spawn_once_set(
    mut flag: watch::Receiver<bool>,
    task: impl Future<Output = Option<()>> + Send + 'static,
) {
    tokio::spawn(async move {
        flag.wait_for(|is_set| *is_set).await.ok()?;
        task.await
    });
}

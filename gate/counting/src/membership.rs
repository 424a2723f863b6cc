//! A server's start among the others, and its leave: alone, with a list of peers, or in a fleet.

use std::{
    fs,
    net::{Ipv6Addr, SocketAddr},
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool, mpsc},
    thread,
    time::Duration,
};

use arc_swap::ArcSwap;
use tokio::{
    net::TcpListener,
    sync::{Notify, watch},
    task::{AbortHandle, JoinSet},
    time::{MissedTickBehavior, interval, sleep, timeout},
};
use tracing::warn;
use weir_gate_core::{Engine, GateId, Phase, TICK, Time};
use weir_model::{clock::FleetClock, partition::StoreId};
use weir_node_client::introduce;
use weir_system::random_id;

use crate::{
    clock,
    disk::{
        keeper::Keeper,
        orphans,
        store::{self, Store},
        writer,
    },
    full_log,
    gap_log::GapLog,
    issued::Issued,
    lease::LeaseClient,
    peers::{
        addresses::Names,
        hub::{Hub, now},
        link::{Greeting, Links, gate_id},
        listed, local, named,
        port::{self, FleetPort, PortError},
        regions,
        standing::PeerAccess,
    },
    protection::Protection,
    seed::Seed,
    settings::{FleetSettings, Settings, StartError},
    table_follower::TableFollower,
};

/// Maximum time in which a stopping server hands over no partition. Counters that are left then are lost.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time in which a stopping server still passes on requests that were on their way to it.
const LINGER: Duration = TICK;
/// Maximum time for the requests that have arrived meanwhile, such as those of other stopping servers for copies.
const LAST_REQUESTS_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time that a stopping gate waits for its last write. Without that write, the file may claim partitions that
/// the gate has handed over.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time that a starting gate waits for a lease. Then it follows the table in its file.
const LEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time that a gate with a table waits for links to all owners, before it counts as ready.
const LINK_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time that a starting server waits until the counters from all disks have reached their owners.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of a server's start. It never goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Starting,
    /// The first lease is late, so the gate opens and accepts links without it.
    Linking,
    /// The gate has had no lease yet, and counts elastic limits by the table of its file or of another gate.
    Unleased,
    /// The server has reached the owners, in a fleet under a lease.
    Ready,
}

/// The engine with its background tasks. They end when it is dropped.
pub(crate) struct Membership {
    pub(crate) hub: Arc<Hub>,
    pub(crate) seed: Arc<ArcSwap<Seed>>,
    pub(crate) stage: watch::Receiver<Stage>,
    /// True while the node says that the host was removed from the fleet.
    pub(crate) is_removed: Arc<AtomicBool>,
    /// True while the port of a gate in a fleet stays closed for lack of a certificate.
    pub(crate) is_unprotected: Arc<AtomicBool>,
    /// Is notified if the host has left the fleet of this gate's files.
    pub(crate) departure: Arc<Notify>,
    /// The file of counters, in a fleet.
    pub(crate) file: Option<PathBuf>,
    /// The thread that writes the counters of a server without a fleet.
    pub(crate) keeper: Option<Keeper>,
    accepting: Option<AbortHandle>,
    /// The task with the streams to other regions, in a fleet.
    regions: Option<AbortHandle>,
    _tasks: JoinSet<()>,
}

impl Membership {
    pub(crate) async fn start(settings: &Settings) -> Result<Self, StartError> {
        match &settings.fleet {
            Some(fleet) => Self::in_fleet(settings, fleet).await,
            None => Self::with_peers(settings).await,
        }
    }

    async fn with_peers(settings: &Settings) -> Result<Self, StartError> {
        let seed = Seed::new(settings.secret.as_deref());
        let greeting = Greeting {
            number: random_id(),
            seed_check: seed.check(),
            is_in_fleet: false,
        };
        let me = gate_id(greeting.number, None);
        let hub = Arc::new(Hub::new(me, Engine::new(me, settings.max_keys), None));
        let (mut tasks, mut accepting) = (JoinSet::new(), None);
        tasks.spawn(tick(hub.clone(), None));
        tasks.spawn(full_log::run(hub.clone(), settings.max_keys));
        let directory = settings.directory.as_deref();
        let keeper =
            directory.map(|directory| Keeper::start(directory, StoreId(me.0), seed.check(), &hub));
        let links = Links::new(hub.clone(), greeting, settings.timeout);
        if !settings.peers.is_empty() {
            let names = Names::parse(&settings.peers)?;
            let shared = shared_listener(settings)?;
            let is_restarting = hub.statistics().keys_copied > 0;
            let joining = listed::join(settings, names, shared, links, is_restarting, &mut tasks);
            accepting = Some(joining.await?);
        } else if let Some(directory) = directory {
            // A gate alone is exact, and a block in its file would stay spent.
            hub.with_engine(|engine, _| engine.always_ask_owner());
            if let Err(error) = local::join(directory, links, &mut tasks).await {
                let directory = directory.display();
                warn!(%directory, %error, "cannot create the socket for other processes with this directory; a gate's reload can lose counts");
            }
        }
        hub.with_engine(|engine, now| engine.enter(Phase::Active, now));
        hub.wait_until(SETTLE_TIMEOUT, |engine, _| engine.is_settled())
            .await;
        Ok(Self {
            hub,
            seed: Arc::new(ArcSwap::from_pointee(seed)),
            stage: watch::channel(Stage::Ready).1,
            is_removed: Arc::default(),
            is_unprotected: Arc::default(),
            departure: Arc::default(),
            file: None,
            keeper,
            accepting,
            regions: None,
            _tasks: tasks,
        })
    }

    /// Returns at once. The gate enforces whole limits by itself until its first table arrives.
    async fn in_fleet(settings: &Settings, fleet: &FleetSettings) -> Result<Self, StartError> {
        let mut tasks = JoinSet::new();
        let issued = Issued::start(settings, fleet, &mut tasks)?;
        let protection = issued.subscribe();
        // The node may issue its certificate later, so only an own one can be part of the gate's number.
        let certified = match &*protection.borrow() {
            Protection::Own(credentials) => credentials.identity().gate,
            _ => None,
        };
        let mut port = FleetPort::new(settings, fleet, issued);
        let (sockets, is_unprotected) = (port.subscribe(), port.is_unprotected.clone());
        // The table has the real seed, so this check only keeps servers without a fleet out.
        let seed = Seed::of_fleet([0; 2]);
        let greeting = Greeting {
            number: random_id(),
            seed_check: seed.check(),
            is_in_fleet: true,
        };
        let me = gate_id(greeting.number, certified);
        // The writers of the clock and of the certificate report a directory that cannot be made.
        _ = fs::create_dir_all(&fleet.state_dir);
        // A wrong clock would end the windows in the file.
        weir_clock::start(&fleet.state_dir);
        if let Some(host) = introduce(&fleet.socket).await {
            clock::follow_node(&host);
            // The stream of leases repeats the other failures, and logs them.
            if let Err(PortError::Listen(error)) = port.follow(&host).await {
                return Err(error);
            }
        }
        if weir_clock::read().known().is_none() {
            let written = store::last_write(&fleet.state_dir);
            weir_clock::follow(FleetClock::since(written, now().monotonic));
        }
        let (mut store, saved) =
            Store::open(&fleet.state_dir, StoreId(random_id()), clock::file_time());
        let mut engine = Engine::in_fleet(me, settings.max_keys, store.id, saved, now());
        engine.set_saved_table(store.table().cloned());
        // The first report has to be right about the disk.
        let has_disk = store.write(&[], clock::file_time()).is_ok();
        engine.set_has_disk(has_disk, now());
        let (writes, requested) = mpsc::channel();
        let hub = Arc::new(Hub::new(me, engine, Some(writes)));
        let (own, file, weak) = (store.id, Some(store.path()), Arc::downgrade(&hub));
        let gap_log = GapLog::new(store.damaged.clone(), store.table().map(|table| table.seed));
        thread::spawn(move || writer::run(store, has_disk, &requested, &weak));

        let seed = Arc::new(ArcSwap::from_pointee(seed));
        let (gates, named_gates) = watch::channel(named::Named::new());
        let (is_removed, departure) = (Arc::<AtomicBool>::default(), Arc::<Notify>::default());
        let follower = Arc::new(TableFollower::new(me, seed.clone(), gates));
        let client = LeaseClient {
            hub: hub.clone(),
            settings: fleet.clone(),
            certified,
            port,
            follower: follower.clone(),
            is_removed: is_removed.clone(),
            departure: departure.clone(),
            gap_log,
            lock: None,
        };
        let links = Links::new(hub.clone(), greeting, settings.timeout).within(PeerAccess {
            protection: protection.clone(),
            named: named_gates.clone(),
        });
        let (progress, stage) = watch::channel(Stage::Starting);
        tasks.spawn(tick(hub.clone(), Some(follower)));
        tasks.spawn(full_log::run(hub.clone(), settings.max_keys));
        tasks.spawn(client.run());
        let regions = Some(tasks.spawn(regions::run(hub.clone(), fleet.socket.clone())));
        tasks.spawn(orphans::follow(fleet.state_dir.clone(), own, hub.clone()));
        tasks.spawn(named::run(
            links.clone(),
            protection.clone(),
            fleet.socket.clone(),
            named_gates,
        ));
        let mut started = stage.clone();
        tasks.spawn(reach_owners(hub.clone(), fleet.is_reload, progress));
        let accepting = Some(tasks.spawn(async move {
            // An earlier process may share the listener. Until this one accepts, its address leads there.
            let _ = started.wait_for(|stage| *stage >= Stage::Linking).await;
            port::serve(links, sockets, protection).await;
        }));
        Ok(Self {
            hub,
            seed,
            stage,
            is_removed,
            is_unprotected,
            departure,
            file,
            keeper: None,
            accepting,
            regions,
            _tasks: tasks,
        })
    }

    /// Accepts no further links. Those that exist stay.
    pub(crate) fn stop_accepting(&self) {
        self.accepting.iter().for_each(AbortHandle::abort);
    }

    /// Hands all partitions over. The server still asks the other owners afterwards.
    pub(crate) async fn leave(&self, is_reload: bool) {
        let hub = &self.hub;
        // The table of a fleet names this gate as an owner until the end, so new gates need a link to it.
        if self.file.is_none() {
            self.stop_accepting();
        }
        hub.with_engine(|engine, now| engine.enter(Phase::Leaving, now));
        if !hand_over(hub).await {
            warn!("the other servers did not take all counters in time");
        } else if hub.statistics().peers > 0 {
            sleep(LINGER).await;
            hub.wait_until(LAST_REQUESTS_TIMEOUT, Engine::has_left)
                .await;
        }
        // Other regions then call another gate, while this one may serve its clients for long.
        if let Some(task) = &self.regions {
            task.abort();
            regions::close_all(hub);
        }
        let is_handed_over = is_reload && hub.statistics().partitions == 0;
        if let Some(keeper) = &self.keeper
            && timeout(WRITE_TIMEOUT, keeper.finish(is_handed_over))
                .await
                .is_err()
        {
            warn!("the disk did not take the last counters in time");
        }
        hub.with_engine(Engine::retire);
        hub.wait_until(WRITE_TIMEOUT, |engine, _| !engine.awaits_disk())
            .await;
        if hub.with_engine(|engine, _| engine.awaits_disk() || !engine.has_disk()) {
            warn!(
                "the disk did not take the last write, so the file of counters may be outdated; \
                 if the fleet begins anew, start the other gates before this one"
            );
        }
        if let Some(file) = &self.file
            && !hub.with_engine(|engine, _| engine.is_store_needed())
        {
            let _ = orphans::delete_if_replaced(file);
        }
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.hub.close();
    }
}

/// Waits until a leaving server has left, for as long as its partitions move. Returns false if they stop moving.
async fn hand_over(hub: &Hub) -> bool {
    let mut roles = hub.with_engine(|engine, now| engine.roles(now));
    while !hub.wait_until(LEAVE_TIMEOUT, Engine::has_left).await {
        let before =
            std::mem::replace(&mut roles, hub.with_engine(|engine, now| engine.roles(now)));
        if roles >= before {
            return false;
        }
    }
    true
}

/// Waits for the first lease, and then for links to all owners. If the lease is late, the gate begins without it.
async fn reach_owners(hub: Arc<Hub>, is_reload: bool, progress: watch::Sender<Stage>) {
    let until = async |condition: fn(&Engine, Time) -> bool| {
        while !hub.with_engine(|engine, now| condition(engine, now)) {
            sleep(TICK / 4).await;
        }
    };
    if !is_reload && !hub.wait_until(LEASE_TIMEOUT, Engine::has_lease).await {
        hub.with_engine(Engine::follow_saved_table);
        progress.send_replace(Stage::Linking);
        until(|engine, _| engine.newest_table().is_some()).await;
        // The table may name this gate's last run, so the links to all owners cannot end this wait.
        if !hub.wait_until(LINK_TIMEOUT, Engine::has_lease).await {
            warn!("no lease has arrived; counting elastic limits by the newest table of the gates");
            progress.send_replace(Stage::Unleased);
        }
    }
    until(Engine::has_lease).await;
    hub.wait_until(LINK_TIMEOUT, |engine, _| {
        unreached_owners(engine, hub.me()) == 0
    })
    .await;
    progress.send_replace(Stage::Ready);
}

/// Returns the number of partitions whose owner has no link to this gate.
pub(crate) fn unreached_owners(engine: &Engine, me: GateId) -> usize {
    let rows = engine
        .newest_table()
        .into_iter()
        .flat_map(|table| &table.rows);
    rows.filter(|(_, row)| row.owner.id != me && !engine.has_rows_of(row.owner.id))
        .count()
}

fn shared_listener(settings: &Settings) -> Result<Option<TcpListener>, StartError> {
    let Some(shared) = &settings.listener else {
        return Ok(None);
    };
    port::register(shared).map(Some).map_err(|source| {
        let address = shared
            .local_addr()
            .unwrap_or(SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)));
        StartError::Listen { address, source }
    })
}

async fn tick(hub: Arc<Hub>, follower: Option<Arc<TableFollower>>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        hub.with_engine(|engine, now| {
            engine.tick(now);
            follower.iter().for_each(|one| one.update(engine, now));
        });
    }
}

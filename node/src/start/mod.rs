//! Starts and stops the daemon.

mod alone;
mod descriptors;
mod heap;
mod limits_file;
mod options;
mod plan;
mod protection;
mod resources;
mod services;
mod signals;
mod supervise;
pub mod systemd;

use std::{path::Path, time::Duration};

use anyhow::Context;
use tokio::sync::mpsc;
use tracing::{info, warn};
use weir_console::Recorder;
use weir_coord::{
    fleet::{Fleet, Host},
    grpc::{Security, Streams},
    locks::expire_kept_locks,
    zookeeper::{self, keep_fences_growing},
};
use weir_coord_core::{record::LiveRecord, timing::Timing};
use weir_loader::{Dataplane, Interfaces, Preload};
use weir_model::{Nanos, Policy, PolicyVersion};
use weir_system::durable;

pub use alone::{Alone, alone};
pub use limits_file::LimitsFile;
pub use plan::print_plan;
pub use protection::Protection;
use resources::{OpenedResources, Sockets};
use services::{
    runtime, serve_fleet, serve_gates, serve_http, serve_locally, serve_locks, serve_registries,
};
use systemd::NeedsOperator;

#[cfg(feature = "otlp")]
use crate::traces::Exporter;
use crate::{
    attachment::Attachments,
    bans::{BanHost, Bans},
    config::{Coordinator, GrpcSettings, NodeConfig},
    daemon::{Coordination, Daemon, End, Enforcement, Inputs, NodeInfo, StateFile, Ticks},
    fleet_traffic::FleetTraffic,
    home::{self, SavedHome},
    judging::{Judging, PendingTallies},
    privileges::Unprivileged,
    regions::{
        replication::{copy_bans, copy_documents},
        world::World,
    },
    requests::{LocalCopy, follow_strict_since},
    rpc::MAX_WAITING_REQUESTS,
    serve::{
        gate::{GateRelay, Leases, PortDefaults, Tunnels},
        http::{AccessSettings, Stores},
        locks::{LockHost, LocksService, keep_highest_fence},
        traffic,
    },
    version::Commit,
};

/// Maximum time that a stopping daemon waits for ZooKeeper to end its session.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
/// Maximum time that it waits for writes to the state directory.
const WRITES_GRACE: Duration = Duration::from_secs(5);

/// Attaches the programs, drops the privileges, and runs until a signal arrives. The kernel continues to
/// enforce the limits afterwards.
///
/// Call it while there is only one thread.
///
/// # Errors
///
/// An error during the start or the run.
pub fn serve(config: &NodeConfig, commit: Commit) -> anyhow::Result<()> {
    signals::block()?;
    descriptors::raise();
    heap::share_between_threads();
    let limits_packets = !config.interfaces.is_empty();
    if limits_packets {
        weir_loader::preflight().context(NeedsOperator)?;
    }
    let user = Unprivileged::choose(config.node.user.as_ref())?;
    let resources = OpenedResources::new(config, &user)?;
    if limits_packets {
        user.drop_privileges()?;
    } else {
        user.drop_capabilities()?;
    }
    let _log = weir_logs::detach();
    let OpenedResources {
        state_file,
        ensemble,
        protection,
        security,
        guard,
        sockets,
        unlink: _unlink,
        mut dataplane,
    } = resources;
    let attachments = Attachments::new(dataplane.as_mut());
    let mut host = LocalState {
        state_file,
        dataplane,
        attachments,
        has_foreign_bans: false,
    };
    loop {
        let access = Access {
            ensemble: ensemble.clone(),
            protection: protection.clone(),
            security: security.clone(),
            guard: guard.clone(),
            sockets: sockets
                .try_clone()
                .context("no descriptors for the sockets")?,
        };
        let daemon = run(config.clone(), access, host, commit);
        // The daemon gets its own task, because waking the runtime's main future takes a system call each time.
        let runtime = runtime()?;
        runtime.spawn(heap::keep_trimmed());
        let ended = runtime.block_on(async { tokio::spawn(daemon).await });
        let ended = ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        // This ends all tasks that write to the state directory, unless the disk hangs.
        runtime.shutdown_timeout(WRITES_GRACE);
        match ended? {
            Some(kernel) => host = begin_anew(config, kernel)?,
            None => return Ok(()),
        }
    }
}

/// The connections of a daemon to the outside.
struct Access {
    ensemble: Option<zookeeper::Settings>,
    protection: Protection,
    security: Security,
    guard: AccessSettings,
    sockets: Sockets,
}

/// The state that a daemon finds on its host.
struct LocalState {
    state_file: StateFile,
    dataplane: Option<Dataplane>,
    attachments: Attachments,
    /// True if the bans in the kernel are those of another fleet.
    has_foreign_bans: bool,
}

type Kernel = (Option<Dataplane>, Attachments);

/// Sets the state of another fleet aside, and returns that of a new host.
fn begin_anew(
    config: &NodeConfig,
    (mut dataplane, attachments): Kernel,
) -> anyhow::Result<LocalState> {
    let directory = &config.state_dir;
    let aside = home::set_aside(directory).with_context(|| {
        format!(
            "cannot set the files of another fleet in {} aside",
            directory.display()
        )
    })?;
    warn!(
        kept_in = %aside.display(),
        "the state directory belonged to another fleet of the same name; its files are set aside, and this host joins as a new one"
    );
    if let Some(maps) = &mut dataplane {
        maps.activate(&Policy::default(), PolicyVersion(0))
            .context("cannot remove the limits of the other fleet")?;
    }
    let state_file = StateFile::open(directory, config.node.id, &config.fleet)?;
    Ok(LocalState {
        state_file,
        dataplane,
        attachments,
        has_foreign_bans: true,
    })
}

/// Has the kernel verify this version's programs while another daemon runs, so that the next start need not.
///
/// # Errors
///
/// If the kernel refuses them.
pub fn preload(config: &NodeConfig) -> anyhow::Result<()> {
    if config.interfaces.is_empty() {
        info!("nothing to load: this host limits no packets");
        return Ok(());
    }
    match weir_loader::preload(&options::load_options(config, None, Nanos::NEVER))? {
        Preload::Done => info!("the programs are ready for the next start"),
        Preload::Needless => {
            info!("the kernel has these programs already; the next start reuses them")
        }
        Preload::Impossible => info!(
            "nothing was loaded: the kernel has no maps of this version's layout, so the next start verifies the programs"
        ),
    }
    Ok(())
}

/// Removes the program from the interfaces, and deletes its pins.
///
/// # Errors
///
/// If a daemon is running, or something cannot be removed.
pub fn detach(config: &NodeConfig) -> anyhow::Result<()> {
    anyhow::ensure!(
        !config.interfaces.is_empty(),
        "`interfaces` is empty; name the interfaces that have the program with --interface"
    );
    let group = weir_loader::present_group(&options::load_options(config, None, Nanos::NEVER))?;
    log_detached(&weir_loader::detach(&config.xdp.bpffs, &group)?);
    Ok(())
}

/// Like [`detach`], for all interfaces whose pins are in this bpffs.
///
/// # Errors
///
/// Those of [`detach`].
pub fn detach_all(bpffs: &Path) -> anyhow::Result<()> {
    log_detached(&weir_loader::detach_all(bpffs)?);
    Ok(())
}

fn log_detached(interfaces: &[String]) {
    if interfaces.is_empty() {
        info!("nothing was attached");
    } else {
        info!(
            interfaces = interfaces.join(", "),
            "detached; no limits apply on this host now"
        );
    }
}

/// Runs a daemon. Returns the kernel's state if the daemon has ended because its files belong to another fleet.
async fn run(
    config: NodeConfig,
    access: Access,
    state: LocalState,
    commit: Commit,
) -> anyhow::Result<Option<Kernel>> {
    let config = &config;
    let stop = signals::stop(signals::Hangup::Stops)?;
    #[cfg(feature = "otlp")]
    let traces = match &config.otlp {
        Some(settings) => Some(Exporter::start(config, settings)?),
        None => None,
    };
    let Access {
        ensemble,
        protection,
        security,
        guard,
        sockets,
    } = access;
    let LocalState {
        state_file,
        dataplane,
        attachments,
        has_foreign_bans,
    } = state;
    if ensemble.is_some() {
        weir_clock::start(&config.state_dir);
    }
    let known_term = state_file.term();
    let memory = state_file.memory().cloned();
    let start = match config.coordinator {
        Coordinator::ZooKeeper(_) => Enforcement::new,
        Coordinator::Embedded => Enforcement::alone,
    };
    let mut enforcement = start(config.node.id, dataplane, state_file);
    let home = ensemble
        .is_some()
        .then(|| SavedHome::open(&config.state_dir, &config.fleet));
    if ensemble.is_some() {
        enforcement.stop_waiting_for_disk();
    }

    let (request_sender, requests) = mpsc::channel(MAX_WAITING_REQUESTS);
    let session = match (&config.coordinator, &ensemble, &home) {
        (Coordinator::ZooKeeper(settings), Some(ensemble), Some(home)) => {
            Some(zookeeper::spawn_at_home(
                ensemble.clone(),
                live(config, &settings.grpc, commit, enforcement.dataplane()),
                home.subscribe(),
            ))
        }
        _ => None,
    };
    durable::remove_leftovers(&config.state_dir);
    let store = session.as_ref().map(|(zookeeper, _)| zookeeper.store());
    let world = (store.clone())
        .map(|store| World::start(store, &config.state_dir, &config.fleet, security.clone()));
    if let Some(((zookeeper, _), world)) = session.as_ref().zip(world.as_ref()) {
        zookeeper.stamp_with(world.store().clone(), weir_language::portion::stamped);
    }
    let host = BanHost {
        fleet: &config.fleet,
        name: &config.node.name,
        state_dir: &config.state_dir,
        management: &config.management,
        has_default_management: config.has_default_management,
        world: world.clone(),
    };
    let mut inherited = enforcement.inherited_bans();
    if let Some(held) = inherited.held.as_mut().filter(|_| has_foreign_bans) {
        held.clear();
    }
    let bans = Bans::start(host, store.clone(), inherited).await;
    if let Some(world) = &world {
        tokio::spawn(copy_bans(world.clone(), bans.clone()));
    }
    let copy = store
        .zip(world)
        .map(|(store, world)| LocalCopy::start(store, &config.state_dir, world));
    let relay = GateRelay::default();
    let recorder = Recorder::default();
    tokio::spawn(traffic::record(
        recorder.clone(),
        request_sender.clone(),
        relay.clone(),
        copy.clone(),
    ));
    let tunnels = Tunnels::new(request_sender.clone(), security.clone());
    let tallies = PendingTallies::default();
    let judging = (copy.clone())
        .map(|copy| Judging::start(copy, tallies.clone(), &config.state_dir, security.clone()));
    let counts = judging.as_ref().map(Judging::service);
    serve_locally(
        sockets.local,
        request_sender.clone(),
        security.clone(),
        (copy.clone(), bans.clone()),
        (relay.clone(), recorder.clone()),
    )?;
    let locks = ensemble.clone().zip(session.as_ref());
    let locks = locks.map(|(zookeeper, (session, _))| {
        let highest_fence = keep_highest_fence(&config.state_dir);
        tokio::spawn(keep_fences_growing(session, highest_fence.clone()));
        let settings = LockHost {
            zookeeper,
            node: config.node.id,
            name: config.node.name.clone(),
            paths: config.locks.paths.clone(),
            highest_fence,
        };
        LocksService::new(settings, request_sender.clone())
    });
    if let Some(listener) = sockets.http {
        let fleetlock = locks.clone().filter(|_| config.locks.fleetlock);
        serve_http(
            listener,
            guard,
            request_sender.clone(),
            security.clone(),
            fleetlock,
            Stores {
                copy: copy.clone(),
                bans: Some(bans.clone()),
                recorder: recorder.clone(),
            },
        )?;
    }
    if let Some((listener, locks)) = sockets.locks.zip(locks) {
        serve_locks(listener, locks)?;
    }
    let fleet = (&config.coordinator, session, sockets.fleet);
    let (node_info, coordination, events, inbound) = match fleet {
        (Coordinator::ZooKeeper(settings), Some((zookeeper, events)), Some(listener)) => {
            let grpc = &settings.grpc;
            if protection.is_insecure {
                warn!(
                    listen = %grpc.listen,
                    "this node is insecure: callers without the secret may be able to read and change the fleet, \
                     here or in ZooKeeper; remove `insecure` once every host has the secret"
                );
            }
            let streams = Streams::default();
            let inbound = serve_fleet(
                listener,
                streams.clone(),
                request_sender.clone(),
                security.clone(),
                (copy.clone(), bans.clone()),
                ((relay.clone(), recorder), tunnels.clone()),
                counts.clone(),
            )?;
            let host = Host {
                node: config.node.id,
                address: grpc.advertise.clone(),
                timing: timing(config),
                security,
            };
            let mut fleet = Fleet::new(host, zookeeper, streams);
            tokio::spawn(fleet.zookeeper().sweep(config.locks.max_once_names));
            let keepers = fleet.lock_keepers();
            tokio::spawn(expire_kept_locks(
                fleet.zookeeper(),
                weir_loader::now,
                keepers,
            ));
            if let Some(copy) = copy.clone() {
                tokio::spawn(copy_documents(copy.clone(), request_sender.clone()));
                tokio::spawn(follow_strict_since(copy, fleet.strict_since()));
            }
            fleet.remember_term(known_term);
            if let Some(memory) = memory {
                fleet.remember(memory);
            }
            let fleet = Coordination::Fleet(fleet);
            let node_info = node_info(config, &grpc.advertise, &settings.zookeeper.servers);
            (node_info, fleet, Some(events), Some(inbound))
        }
        _ => (
            node_info(config, "", ""),
            embedded_coordination(config),
            None,
            None,
        ),
    };
    let advertise = node_info.address.clone();
    let mut daemon = Daemon::new(
        node_info,
        enforcement,
        coordination,
        attachments,
        bans.clone(),
    );
    if let Some(judging) = judging {
        daemon.set_judging(judging);
    }
    daemon.set_tallies(tallies);
    if let Some(traffic) = FleetTraffic::open(config) {
        daemon.set_fleet_traffic(traffic);
    }
    if let Some((home, copy)) = home.zip(copy.clone()) {
        daemon.set_home(home, copy, bans.clone());
    }
    if let (Some(ensemble), Some(copy), Some(counts)) = (ensemble, copy, counts) {
        let discovered = serve_registries(sockets.services, ensemble, &copy, &advertise)?;
        daemon.follow_experiments(&copy);
        daemon.set_discovered(discovered.clone());
        if let (Some((listener, locks)), Coordinator::ZooKeeper(fleet)) =
            (sockets.gates, &config.coordinator)
        {
            let departure_ms = weir_system::other_fleet::latest_ms(&config.state_dir);
            let port = PortDefaults {
                listen: fleet.grpc.listen,
                advertise,
                is_insecure: protection.is_insecure,
                secret: protection.secret.clone(),
            };
            let leases = Leases::new(config.node.id, port, departure_ms, locks, tunnels)
                .context("cannot issue the certificate of this host's gate")?;
            let old_gates = serve_gates(
                listener,
                &leases,
                (copy, bans),
                discovered,
                request_sender,
                relay,
                &counts,
            )?;
            daemon.set_gates(leases, old_gates);
        }
    }
    let mut inputs = Inputs {
        ticks: Ticks::new(config.timing.tick).context("no timer")?,
        events,
        inbound,
        requests,
    };
    let interfaces = match &config.interfaces {
        Interfaces::Named(names) => names.join(", "),
        Interfaces::DefaultRoute => Interfaces::DEFAULT_ROUTE.to_owned(),
    };
    match interfaces.as_str() {
        "" => info!(node = %config.node.id, "running without packet limits"),
        interfaces => info!(node = %config.node.id, interfaces, "enforcing"),
    }
    systemd::notify_ready();
    let ended = daemon.run(&mut inputs, stop).await;
    if ended == Ok(End::Stopped) {
        let _ = tokio::time::timeout(SHUTDOWN_GRACE, daemon.note_stop()).await;
    }
    let kernel = daemon.into_kernel();
    if let Some(events) = &mut inputs.events {
        let closed = async { while events.next().await.is_some() {} };
        let _ = tokio::time::timeout(SHUTDOWN_GRACE, closed).await;
    }
    #[cfg(feature = "otlp")]
    if let Some(traces) = traces {
        traces.stop().await;
    }
    if ended == Ok(End::Stranger) {
        return Ok(Some(kernel));
    }
    if config.interfaces.is_empty() {
        info!("stopped");
    } else {
        info!(
            "stopped; the kernel continues with the last grants, then with floors or kept shares (a host alone: with its limits)"
        );
    }
    match ended? {
        End::OldMembers(problem) => Err(anyhow::Error::msg(problem)),
        End::Stopped | End::Stranger => Ok(None),
    }
}

fn node_info(config: &NodeConfig, address: &str, zookeeper_servers: &str) -> NodeInfo {
    NodeInfo {
        node: config.node.id,
        name: config.node.name.clone(),
        address: address.to_owned(),
        zookeeper_servers: zookeeper_servers.to_owned(),
        timing: timing(config),
        management: config.management.clone(),
        default_fleet_ports: (config.has_default_management).then(|| config.fleet_ports.clone()),
    }
}

fn timing(config: &NodeConfig) -> Timing {
    Timing {
        tick: config.timing.tick,
        lease: config.timing.lease,
    }
}

fn embedded_coordination(config: &NodeConfig) -> Coordination {
    Coordination::Embedded {
        node: config.node.id,
        name: config.node.name.clone(),
        timing: timing(config),
        embedded: None,
    }
}

fn live(
    config: &NodeConfig,
    grpc: &GrpcSettings,
    commit: Commit,
    dataplane: Option<&Dataplane>,
) -> LiveRecord {
    LiveRecord {
        node: config.node.id,
        name: config.node.name.clone(),
        address: grpc.advertise.clone(),
        version: commit.version(),
        weight: if config.interfaces.is_empty() {
            0
        } else {
            config.node.weight
        },
        boot_id: weir_system::boot_id().unwrap_or_default(),
        // Release 0.8.0 tests this.
        reads: weir_language::LANGUAGE_LEVEL,
        zone: config.node.zone.clone(),
        limit_slots: dataplane.map(Dataplane::limit_slots),
    }
}

//! Starts and stops the daemon.

mod alone;
mod descriptors;
mod limits_file;
mod options;
mod plan;
mod resources;
mod services;
mod signals;
mod supervise;
pub mod systemd;

use std::{fs, path::Path, time::Duration};

use anyhow::Context;
use tokio::sync::mpsc;
use tracing::{info, warn};
use weir_console::Recorder;
use weir_coord::{
    fleet::{Fleet, Host},
    grpc::Streams,
    locks::{expire_kept_locks, keep_fences_growing},
    zookeeper,
};
use weir_coord_core::{record::LiveRecord, timing::Timing};
use weir_loader::Interfaces;
use weir_model::{Nanos, file};

pub use alone::{Alone, alone};
pub use limits_file::LimitsFile;
pub use plan::print_plan;
use resources::OpenedResources;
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
    daemon::{Coordination, Daemon, Enforcement, Inputs, NodeInfo, Ticks},
    judging::{Judging, PendingTallies},
    privileges::Unprivileged,
    requests::{LocalCopy, follow_strict_since},
    serve::{
        MAX_WAITING_REQUESTS,
        gate::{GateRelay, Leases, Tunnels},
        http::Stores,
        locks::{LockHost, LocksService, keep_highest_fence},
        traffic,
    },
    version::Commit,
};

/// The kernel's id of this boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// Maximum time that a stopping daemon waits for ZooKeeper to end its session.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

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
    let daemon = run(config.clone(), resources, commit);
    // The daemon gets its own task, because waking the runtime's main future takes a system call each time.
    let ended = runtime()?.block_on(async { tokio::spawn(daemon).await });
    ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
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

async fn run(config: NodeConfig, resources: OpenedResources, commit: Commit) -> anyhow::Result<()> {
    let config = &config;
    let stop = signals::stop(signals::Hangup::Stops)?;
    #[cfg(feature = "otlp")]
    let traces = match &config.otlp {
        Some(settings) => Some(Exporter::start(config, settings)?),
        None => None,
    };
    let OpenedResources {
        state_file,
        ensemble,
        security,
        guard,
        sockets,
        unlink: _unlink,
        mut dataplane,
    } = resources;
    let attachments = Attachments::new(dataplane.as_mut());
    let known_term = state_file.term();
    let memory = state_file.memory();
    let start = match config.coordinator {
        Coordinator::ZooKeeper(_) => Enforcement::new,
        Coordinator::Embedded => Enforcement::alone,
    };
    let enforcement = start(config.node.id, dataplane, state_file);

    let (request_sender, requests) = mpsc::channel(MAX_WAITING_REQUESTS);
    let session = match (&config.coordinator, &ensemble) {
        (Coordinator::ZooKeeper(settings), Some(ensemble)) => Some(zookeeper::spawn(
            ensemble.clone(),
            live(config, &settings.grpc, commit),
        )),
        _ => None,
    };
    weir_durable::remove_leftovers(&config.state_dir);
    let store = session.as_ref().map(|(zookeeper, _)| zookeeper.requests());
    let host = BanHost {
        fleet: &config.fleet,
        name: &config.node.name,
        state_dir: &config.state_dir,
        management: &config.management,
    };
    let bans = Bans::start(host, store.clone(), enforcement.inherited_bans()).await;
    let copy = store.map(|store| LocalCopy::start(store, &config.state_dir, &config.fleet));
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
            if !security.is_authenticated() {
                warn!(
                    listen = %grpc.listen,
                    "everyone who can reach this address can read and change the fleet's limits, and report \
                     as any node: set `[grpc] tls`, or restrict it to a management network"
                );
            }
            if settings.has_old_commit {
                warn!("`commit = \"zookeeper\"` has no effect: a majority of voters commits");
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
            let keepers = fleet.lock_keepers();
            tokio::spawn(expire_kept_locks(
                fleet.zookeeper(),
                weir_loader::now,
                keepers,
            ));
            if let Some(copy) = copy.clone() {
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
    if let (Some(ensemble), Some(copy), Some(counts)) = (ensemble, copy, counts) {
        let discovered = serve_registries(sockets.services, ensemble, &copy, &advertise)?;
        daemon.follow_experiments(&copy);
        daemon.set_discovered(discovered.clone());
        if let Some((listener, locks)) = sockets.gates {
            let leases = Leases::new(config.node.id, advertise, locks, tunnels);
            serve_gates(
                listener,
                &leases,
                (copy, bans),
                discovered,
                request_sender,
                relay,
                &counts,
            )?;
            daemon.set_gates(leases);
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
    // Dropping the last handle closes the ZooKeeper session, so that another node can lead at once.
    drop(daemon);
    if let Some(events) = &mut inputs.events {
        let closed = async { while events.next().await.is_some() {} };
        let _ = tokio::time::timeout(SHUTDOWN_GRACE, closed).await;
    }
    #[cfg(feature = "otlp")]
    if let Some(traces) = traces {
        traces.stop().await;
    }
    if config.interfaces.is_empty() {
        info!("stopped");
    } else {
        info!(
            "stopped; the kernel continues with the last grants, then with floors (a host alone: with its limits)"
        );
    }
    Ok(ended?)
}

fn node_info(config: &NodeConfig, address: &str, zookeeper_servers: &str) -> NodeInfo {
    NodeInfo {
        node: config.node.id,
        name: config.node.name.clone(),
        address: address.to_owned(),
        zookeeper_servers: zookeeper_servers.to_owned(),
        tick: config.timing.tick,
        management: config.management.clone(),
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

fn live(config: &NodeConfig, grpc: &GrpcSettings, commit: Commit) -> LiveRecord {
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
        boot_id: fs::read_to_string(BOOT_ID)
            .unwrap_or_default()
            .trim()
            .to_owned(),
        reads: file::LANGUAGE_LEVEL,
    }
}

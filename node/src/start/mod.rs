//! Starts and stops the daemon.

mod alone;
mod descriptors;
mod fleet;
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
use weir_coord::{grpc::Security, zookeeper};
use weir_coord_core::timing::Timing;
use weir_loader::{Dataplane, Interfaces, Preload};
use weir_model::{Nanos, Policy, PolicyVersion};
use weir_system::durable;

pub use alone::{Alone, alone};
pub use limits_file::LimitsFile;
pub use plan::print_plan;
pub use protection::Protection;
use resources::{OpenedResources, Sockets};
use services::{Handles, runtime, serve_http, serve_locally};
use systemd::NeedsOperator;

#[cfg(feature = "otlp")]
use crate::traces::Exporter;
use crate::{
    attachment::Attachments,
    bans::{BanHost, Bans},
    config::{Coordinator, NodeConfig},
    daemon::{
        AloneMode, Daemon, End, Enforcement, Inputs, Kernel, Mode, NodeInfo, StateFile, Ticks,
    },
    home,
    privileges::Unprivileged,
    rpc::{MAX_WAITING_REQUESTS, RequestSender},
    serve::http::AccessSettings,
    version::Commit,
};

/// Maximum time that a stopping daemon waits for writes to the state directory.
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

/// Sets the state of another fleet aside, and returns that of a new host.
fn begin_anew(config: &NodeConfig, kernel: Kernel) -> anyhow::Result<LocalState> {
    let Kernel {
        mut dataplane,
        attachments,
    } = kernel;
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
    let (request_sender, requests) = mpsc::channel(MAX_WAITING_REQUESTS);
    let mut daemon = assemble(config, access, state, commit, request_sender).await?;
    let mut inputs = Inputs {
        ticks: Ticks::new(config.timing.tick).context("no timer")?,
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
    let kernel = daemon.finish(ended == Ok(End::Stopped)).await;
    #[cfg(feature = "otlp")]
    if let Some(traces) = traces {
        traces.stop().await;
    }
    if ended == Ok(End::ForeignState) {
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
        End::Stopped | End::ForeignState => Ok(None),
    }
}

/// Starts the services of the host's mode, and creates its daemon.
async fn assemble(
    config: &NodeConfig,
    access: Access,
    state: LocalState,
    commit: Commit,
    request_sender: RequestSender,
) -> anyhow::Result<Daemon> {
    let node_info = node_info(config);
    let sockets = access.sockets;
    durable::remove_leftovers(&config.state_dir);
    let mut enforcement;
    let mut fleetlock = None;
    let (mode, handles) = match (&config.coordinator, access.ensemble, sockets.fleet) {
        (Coordinator::ZooKeeper(settings), Some(ensemble), Some(sockets)) => {
            weir_clock::start(&config.state_dir);
            let member = fleet::Applicant {
                config,
                settings,
                ensemble,
                protection: access.protection,
                security: access.security,
                commit,
                has_foreign_bans: state.has_foreign_bans,
                saved_term: state.state_file.term(),
                saved_memory: state.state_file.memory().cloned(),
            };
            enforcement = Enforcement::new(config.node.id, state.dataplane, state.state_file);
            let started = member
                .start(sockets, &mut enforcement, request_sender)
                .await?;
            fleetlock = config.locks.fleetlock.then_some(started.locks);
            (Mode::Fleet(started.mode), started.handles)
        }
        _ => {
            enforcement = Enforcement::alone(config.node.id, state.dataplane, state.state_file);
            let bans = Bans::start(ban_host(config), None, enforcement.inherited_bans()).await;
            let handles = Handles::new(request_sender, access.security, bans, None);
            (Mode::Alone(AloneMode::new(&node_info)), handles)
        }
    };
    handles.record_traffic();
    serve_locally(sockets.local, &handles)?;
    if let Some(listener) = sockets.http {
        serve_http(listener, access.guard, &handles, fleetlock)?;
    }
    Ok(Daemon::new(
        node_info,
        mode,
        enforcement,
        state.attachments,
        handles.bans,
    ))
}

/// Returns the settings for the bans of a host that belongs to no world.
fn ban_host(config: &NodeConfig) -> BanHost<'_> {
    BanHost {
        fleet: &config.fleet,
        name: &config.node.name,
        state_dir: &config.state_dir,
        management: &config.management,
        has_default_management: config.has_default_management,
        world: None,
    }
}

fn node_info(config: &NodeConfig) -> NodeInfo {
    let (address, zookeeper_servers) = match &config.coordinator {
        Coordinator::ZooKeeper(fleet) => (&*fleet.grpc.advertise, &*fleet.zookeeper.servers),
        Coordinator::Embedded => ("", ""),
    };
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

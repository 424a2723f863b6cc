//! `weir-node run`: enforces limits on one host, without a fleet.

use std::{
    io::{self, Write as _},
    os::unix::net::{UnixListener, UnixStream},
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, bail};
use nix::unistd::gethostname;
use tokio::{
    sync::{mpsc, oneshot},
    time::interval,
};
use tracing::{info, warn};
use weir_coord::grpc::Security;
use weir_coord_core::timing::Timing;
use weir_language::{Scope, management::GATE_PORT};
use weir_loader::{Dataplane, Interfaces, LoadOptions, Sizes};
use weir_model::{NodeId, PolicyVersion};
use weir_proto::{admin::v1, bans::check_label};

use super::{
    descriptors,
    limits_file::LimitsFile,
    options::{attach_mode, management, sizes},
    plan, resources,
    services::{Handles, runtime, serve_locally},
    signals,
    supervise::{self, ChildExit, ParentWatch, ProcessRole},
};
use crate::{
    attachment::{AttachmentError, Attachments},
    bans::{BanHost, Bans},
    config::{self, XdpMode},
    daemon::{AloneMode, Daemon, Enforcement, Inputs, Mode, NodeInfo, StateFile, Ticks},
    privileges::Unprivileged,
    rpc::{DaemonRequest, MAX_WAITING_REQUESTS, RequestSender},
    serve::sockets,
};

/// Time between two printed reports.
const PRINT_PERIOD: Duration = Duration::from_secs(1);
/// Prefix of the pins' directory, followed by the interfaces' names.
const PIN_GROUP_PREFIX: &str = "alone-";
/// The version of the given document. Each `weir apply` increases it.
const FIRST_VERSION: PolicyVersion = PolicyVersion(1);
/// The exit code with which the child process asks for a new start (`EX_TEMPFAIL`). The command never ends with it.
const START_AGAIN: u8 = 75;
const NODE: NodeId = NodeId::from_u128(1);

/// The options of [`alone`].
#[derive(Clone, Debug)]
pub struct Alone {
    /// The interfaces.
    pub interfaces: Interfaces,
    /// The limits.
    pub limits: LimitsFile,
    /// The point in the packet's path at which the program runs.
    pub mode: XdpMode,
    /// The mount point of bpffs, which is mounted if it is not yet.
    pub bpffs: PathBuf,
    /// The minimum sizes of the maps.
    pub sizes: Sizes,
    /// The path of the local socket for `weir`.
    pub admin_socket: PathBuf,
    /// The directory that keeps bans for the next run; `None` if they end with this one.
    pub state_dir: Option<PathBuf>,
    /// Print one line of JSON each period instead of text.
    pub json: bool,
}

impl Alone {
    /// Prints the hook that each interface would get, and attaches nothing. Returns the exit code.
    ///
    /// # Errors
    ///
    /// If the interfaces cannot be read, or overlap.
    pub fn dry_run(&self) -> anyhow::Result<ExitCode> {
        plan::dry_run(&self.options(), self.json)
    }

    /// Returns the options of the data plane, without a policy.
    fn options(&self) -> LoadOptions {
        LoadOptions {
            // A separate group, so that this does not replace a daemon's limits and grants.
            group: format!("{PIN_GROUP_PREFIX}{}", self.interfaces.group()),
            mode: attach_mode(self.mode),
            management: management(&config::default_management(&[]), true),
            sizes: self.sizes,
            ..LoadOptions::new(self.interfaces.clone(), self.bpffs.clone())
        }
    }
}

/// Enforces the limits until interrupted, prints statistics, and removes the program again. Returns the exit
/// code.
///
/// The limits are enforced by a child process without privileges. It could not remove the program, so this
/// process waits for it and does that. It also attaches to new interfaces, and then starts another child.
/// Call this function while there is only one thread. It returns in both processes.
///
/// # Errors
///
/// An error during the start or the run.
pub fn alone(how: &Alone) -> anyhow::Result<ExitCode> {
    // Signals are blocked until the process can handle them, so that an attached program is always removed.
    signals::block()?;
    descriptors::raise();
    weir_loader::preflight()?;
    let user = Unprivileged::choose(None)?;
    let state = tempfile::tempdir()?;
    let open_state = || resources::state_file(state.path(), NODE, &how.interfaces.group(), &user);
    let mut state_file = open_state()?;
    user.run_as_user(|| state_file.set_policy(FIRST_VERSION, &how.limits.document))??;
    drop(state_file);
    if let Some(directory) = &how.state_dir {
        user.prepare_directory(directory, resources::STATE_MODE)?;
    }
    let socket = sockets::unix(&how.admin_socket, sockets::OPERATORS, &user)?;
    let unlink = sockets::Unlink::on_drop(&how.admin_socket);
    warn!(
        "SSH, BGP, BFD, and protocols of routing and VPNs pass from any source, also a banned one, unless a \
         limit names their port or protocol; a node file can restrict the sources"
    );
    let mut limits = how.limits.clone();
    let mut is_attached = false;
    let ended = loop {
        let started = open_state().and_then(|mut state_file| {
            let (to_child, from_parent) = UnixStream::pair().context("no pair of sockets")?;
            let dataplane = load(how, &user, &mut state_file)?;
            is_attached = true;
            Ok((
                state_file,
                dataplane,
                to_child,
                from_parent,
                supervise::split()?,
            ))
        });
        match started {
            Ok((state_file, dataplane, _, from_parent, ProcessRole::Child(parent_watch))) => {
                // The parent process removes the directory.
                let directory = state.keep();
                std::mem::forget(unlink);
                user.drop_privileges()?;
                let ticking = enforce(
                    how,
                    dataplane,
                    (&directory, state_file),
                    socket,
                    parent_watch,
                    from_parent,
                );
                return runtime()?.block_on(ticking);
            }
            // The lock of the data plane is needed until the child has ended.
            Ok((_state_file, _dataplane, to_child, from_parent, ProcessRole::Parent(child))) => {
                drop(from_parent);
                match limits
                    .send_changes_during(to_child, |hangup, reload| child.wait(hangup, reload))
                {
                    Ok(ChildExit::Code {
                        code,
                        was_asked: false,
                    }) if code == i32::from(START_AGAIN) => {}
                    ended => break ended,
                }
            }
            Err(error) if is_attached => break Err(error),
            Err(error) => return Err(error),
        }
    };
    // Everything is removed, also after an error: this command is for trying a policy, not for running a host.
    weir_loader::detach(&how.bpffs, &how.options().group)?;
    match ended? {
        ChildExit::Code { code, .. } if code == i32::from(START_AGAIN) => Ok(ExitCode::SUCCESS),
        // The child process has already logged the reason.
        ChildExit::Code { code, .. } => {
            Ok(u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from))
        }
        ChildExit::Signal(signal) => {
            bail!("the child process was killed by {signal}; everything was removed")
        }
    }
}

/// Attaches the programs, with room for the saved policy.
fn load(how: &Alone, user: &Unprivileged, state_file: &mut StateFile) -> anyhow::Result<Dataplane> {
    let policy = user.run_as_user(|| state_file.expanded_policy(Scope::OneHost))?;
    let dataplane = weir_loader::load(&LoadOptions {
        sizes: sizes(how.sizes, policy.as_ref().map(|(policy, _)| policy)),
        policy,
        membership_end: state_file.membership_end(),
        ..how.options()
    })?;
    for name in weir_loader::abandoned_interfaces(&how.bpffs, PIN_GROUP_PREFIX) {
        warn!(
            "{name} still has the limits of a run that was killed; `weir-node --detach-all` removes them after this one"
        );
    }
    Ok(dataplane)
}

async fn enforce(
    how: &Alone,
    mut dataplane: Dataplane,
    (state_dir, state_file): (&Path, StateFile),
    socket: UnixListener,
    parent_watch: ParentWatch,
    changes: UnixStream,
) -> anyhow::Result<ExitCode> {
    let node = NODE;
    let group = how.interfaces.group();
    let told = signals::stop(how.limits.hangup())?;
    let cut = parent_watch.stop_requested()?;
    let stop = async {
        tokio::select! {
            () = told => {}
            () = cut => {}
        }
    };
    let mut attachments = Attachments::new(Some(&mut dataplane));
    attachments.wait_for_interfaces();
    let enforcement = Enforcement::alone(node, Some(dataplane), state_file);
    if enforcement.policy().is_none() {
        bail!("the kernel refused this policy; see above");
    }
    let host_name = gethostname().unwrap_or_default();
    let name = host_name.to_str().filter(|name| check_label(name).is_ok());
    let host = BanHost {
        fleet: &group,
        name: name.unwrap_or(&group),
        state_dir: how.state_dir.as_deref().unwrap_or(state_dir),
        management: &config::default_management(&[]),
        has_default_management: true,
        world: None,
    };
    let bans = Bans::start(host, None, enforcement.inherited_bans()).await;
    let (request_sender, requests) = mpsc::channel(MAX_WAITING_REQUESTS);
    let handles = Handles::new(request_sender.clone(), Security::Plain, bans.clone(), None);
    serve_locally(socket, &handles)?;
    how.limits.apply_changes(changes, request_sender.clone());
    let printer = tokio::spawn(print(request_sender, how.json));
    let name = match how.interfaces {
        Interfaces::Named(_) => &group,
        Interfaces::DefaultRoute => name.unwrap_or(&group),
    };
    let node_info = NodeInfo {
        node,
        name: name.to_owned(),
        address: String::new(),
        zookeeper_servers: String::new(),
        timing: Timing::DEFAULT,
        management: config::default_management(&[]),
        default_fleet_ports: Some(vec![GATE_PORT]),
    };
    let mode = Mode::Alone(AloneMode::new(&node_info));
    let mut daemon = Daemon::new(node_info, mode, enforcement, attachments, bans);
    let mut inputs = Inputs {
        ticks: Ticks::new(Timing::DEFAULT.tick).context("no timer")?,
        requests,
    };
    let ended = daemon.run(&mut inputs, stop).await;
    printer.abort();
    if let Err(AttachmentError::Returned { name }) = &ended {
        info!("attaching to {name}");
        return Ok(ExitCode::from(START_AGAIN));
    }
    ended.map(|_| Ok(ExitCode::SUCCESS))?
}

/// Prints every limit once in each period, until the daemon has ended.
async fn print(request_sender: RequestSender, json: bool) {
    let mut periods = interval(PRINT_PERIOD);
    periods.tick().await;
    loop {
        periods.tick().await;
        let (reply_to, reply) = oneshot::channel();
        if request_sender
            .send(DaemonRequest::LastSecond(reply_to))
            .await
            .is_err()
        {
            return;
        }
        let Ok(reply) = reply.await else {
            continue;
        };
        let text = if json {
            json_line(&reply) + "\n"
        } else {
            let lines = reply.limits.iter().map(|row| text_line(row) + "\n");
            lines.collect()
        };
        if let Err(error) = io::stdout().write_all(text.as_bytes()) {
            warn!(%error, "cannot print statistics any more; limits are enforced until this command is interrupted");
            return;
        }
    }
}

fn text_line(row: &v1::LimitRow) -> String {
    let [rate, offered, admitted, dropped] =
        [row.rate, row.offered, row.admitted, row.dropped].map(rounded);
    format!(
        "{:<24} rate {rate:>12}/s  offered {offered:>12}/s  admitted {admitted:>12}/s  dropped {dropped:>12}/s",
        row.name
    )
}

/// Formats a number with at least two digits: `1234`, `5`, `0.2`, `0.000012`.
fn rounded(number: f64) -> String {
    if number <= 0.0 || number >= 10.0 {
        return format!("{number:.0}");
    }
    let decimals = (1.0 - number.log10().floor()) as usize;
    let text = format!("{number:.decimals$}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn json_line(reply: &v1::LimitsReply) -> String {
    let limits: Vec<_> = reply
        .limits
        .iter()
        .map(|row| {
            serde_json::json!({
                "name": row.name,
                "rate": row.rate,
                "burst": row.burst,
                "offered": row.offered,
                "admitted": row.admitted,
                "dropped": row.dropped,
            })
        })
        .collect();
    serde_json::json!({ "limits": limits }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_rates_are_not_rounded_to_zero() {
        for (number, expected) in [
            (0.0, "0"),
            (1.0 / 86_400.0, "0.000012"),
            (0.2, "0.2"),
            (0.999, "1"),
            (5.0, "5"),
            (9.96, "10"),
            (1_234.5, "1234"),
        ] {
            assert_eq!(rounded(number), expected);
        }
    }
}

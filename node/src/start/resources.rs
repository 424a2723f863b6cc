//! The resources that a daemon opens with its privileges. If a step fails, nothing is left behind.

use std::{fs::File, net::TcpListener, os::unix::net::UnixListener, path::Path};

use anyhow::Context;
use tracing::warn;
use weir_console::access::MIN_TOKEN_BYTES;
use weir_coord::{grpc::Security, zookeeper};
use weir_loader::{Dataplane, LoadOptions};
use weir_model::NodeId;
use weir_tls::{Credentials, NamedServers, SecretFile, issue::Subject};

use super::{
    options::{load_options, owner, scope},
    protection::Protection,
    systemd::NeedsOperator,
};
use crate::{
    config::{Coordinator, NodeConfig},
    daemon::StateFile,
    fleet_traffic::FleetTraffic,
    privileges::Unprivileged,
    serve::{
        http::{AccessSettings, Secret},
        sockets::{self, SocketError},
    },
};

/// Mode of the state directory.
pub(super) const STATE_MODE: u32 = 0o700;

/// All resources that need privileges to open, but not to use.
pub(super) struct OpenedResources {
    pub(super) state_file: StateFile,
    /// `None` with the embedded coordinator.
    pub(super) ensemble: Option<zookeeper::Settings>,
    pub(super) protection: Protection,
    /// The security of connections to other nodes.
    pub(super) security: Security,
    /// The access settings for HTTP.
    pub(super) guard: AccessSettings,
    pub(super) sockets: Sockets,
    /// Remove the local sockets at the end.
    pub(super) unlink: Vec<sockets::Unlink>,
    /// `None` without interfaces.
    pub(super) dataplane: Option<Dataplane>,
}

impl OpenedResources {
    /// Opens all resources for a daemon that will run as `user`.
    pub(super) fn new(config: &NodeConfig, user: &Unprivileged) -> anyhow::Result<Self> {
        let protection = Protection::read(config).context(NeedsOperator)?;
        let mut state_file = state_file(&config.state_dir, config.node.id, &config.fleet, user)?;
        // Steps that change nothing come first.
        let ensemble = ensemble_settings(config, &protection, user).context(NeedsOperator)?;
        let security = security(config, &protection, user).context(NeedsOperator)?;
        let guard = guard(config, user).context(NeedsOperator)?;
        let sockets = Sockets::bind(config, user)?;
        let unlink = [
            Some(config.admin_socket.clone()),
            config.locks_socket(),
            config.gate_socket(),
            config.services_socket(),
        ];
        let unlink = unlink.into_iter().flatten();
        let unlink = unlink.map(|path| sockets::Unlink::on_drop(&path)).collect();
        let dataplane = if config.interfaces.is_empty() {
            detach_former(config);
            None
        } else {
            let policy = user.run_as_user(|| state_file.expanded_policy(scope(config)))?;
            let traffic = user.run_as_user(|| FleetTraffic::open(config))?;
            let options = LoadOptions {
                peers: traffic.map(|traffic| traffic.entries()).unwrap_or_default(),
                ..load_options(config, policy, state_file.membership_end())
            };
            Some(
                weir_loader::load(&options).map_err(|error| match error.needs_operator() {
                    true => anyhow::Error::from(error).context(NeedsOperator),
                    false => error.into(),
                })?,
            )
        };
        Ok(Self {
            state_file,
            ensemble,
            protection,
            security,
            guard,
            sockets,
            unlink,
            dataplane,
        })
    }
}

/// Removes the programs that this daemon attached while its file had interfaces, if it may read their pins.
fn detach_former(config: &NodeConfig) {
    let bpffs = &config.xdp.bpffs;
    match weir_loader::group_of_owner(bpffs, &owner(config))
        .map(|group| weir_loader::detach(bpffs, &group))
    {
        Some(Ok(interfaces)) => super::log_detached(&interfaces),
        Some(Err(error)) => warn!("cannot remove the limits from the former interfaces: {error}"),
        None => {}
    }
}

/// Opens the saved state, in a directory that belongs to the user.
pub(super) fn state_file(
    directory: &Path,
    node: NodeId,
    fleet: &str,
    user: &Unprivileged,
) -> anyhow::Result<StateFile> {
    user.prepare_directory(directory, STATE_MODE)?;
    let opened = user.run_as_user(|| StateFile::open(directory, node, fleet))?;
    opened.with_context(|| format!("as user {}", user.name()))
}

/// The listening sockets.
pub(super) struct Sockets {
    pub(super) local: UnixListener,
    pub(super) http: Option<TcpListener>,
    /// `None` with the embedded coordinator.
    pub(super) fleet: Option<FleetSockets>,
}

/// The further sockets of a fleet's member. Limits do not depend on the local ones, which are `None` after an error.
pub(super) struct FleetSockets {
    pub(super) nodes: TcpListener,
    /// For `weir lock`.
    pub(super) locks: Option<UnixListener>,
    /// For gates, with the file of their locks.
    pub(super) gates: Option<(UnixListener, File)>,
    /// For `weir register`.
    pub(super) services: Option<UnixListener>,
}

impl Sockets {
    /// Returns further handles of the same sockets.
    pub(super) fn try_clone(&self) -> std::io::Result<Self> {
        Ok(Self {
            local: self.local.try_clone()?,
            http: self.http.as_ref().map(TcpListener::try_clone).transpose()?,
            fleet: self
                .fleet
                .as_ref()
                .map(FleetSockets::try_clone)
                .transpose()?,
        })
    }

    fn bind(config: &NodeConfig, user: &Unprivileged) -> Result<Self, SocketError> {
        let http = match &config.http {
            Some(http) => Some(sockets::tcp("http.listen", http.listen)?),
            None => None,
        };
        let nodes = match &config.coordinator {
            Coordinator::ZooKeeper(fleet) => Some(sockets::tcp("grpc.listen", fleet.grpc.listen)?),
            Coordinator::Embedded => None,
        };
        Ok(Self {
            local: sockets::unix(&config.admin_socket, sockets::OPERATORS, user)?,
            http,
            fleet: nodes.map(|nodes| FleetSockets::bind(nodes, config, user)),
        })
    }
}

impl FleetSockets {
    fn try_clone(&self) -> std::io::Result<Self> {
        let unix = |listener: &Option<UnixListener>| {
            listener.as_ref().map(UnixListener::try_clone).transpose()
        };
        Ok(Self {
            nodes: self.nodes.try_clone()?,
            locks: unix(&self.locks)?,
            gates: match &self.gates {
                Some((listener, locks)) => Some((listener.try_clone()?, locks.try_clone()?)),
                None => None,
            },
            services: unix(&self.services)?,
        })
    }

    fn bind(nodes: TcpListener, config: &NodeConfig, user: &Unprivileged) -> Self {
        Self {
            nodes,
            locks: config.locks_socket().and_then(|path| {
                let listener = sockets::unix(&path, sockets::LOCKERS, user);
                let warn = |error| warn!(%error, "`weir lock` does not work on this host");
                listener.map_err(warn).ok()
            }),
            gates: config.gate_socket().and_then(|path| {
                let opened = sockets::unix(&path, sockets::GATES, user).and_then(|listener| {
                    let locks = weir_proto::gate::locks_beside(&path);
                    Ok((listener, sockets::lock_file(&locks, sockets::GATES, user)?))
                });
                let warn = |error| warn!(%error, "`weir-gate` does not work on this host");
                opened.map_err(warn).ok()
            }),
            services: config.services_socket().and_then(|path| {
                let warn = |error| warn!(%error, "`weir register` does not work on this host");
                sockets::unix(&path, sockets::SERVICES, user)
                    .map_err(warn)
                    .ok()
            }),
        }
    }
}

/// Returns the settings for ZooKeeper; `None` with the embedded coordinator.
fn ensemble_settings(
    config: &NodeConfig,
    protection: &Protection,
    user: &Unprivileged,
) -> anyhow::Result<Option<zookeeper::Settings>> {
    let Coordinator::ZooKeeper(fleet) = &config.coordinator else {
        return Ok(None);
    };
    let ensemble = &fleet.zookeeper;
    let mut settings = zookeeper::Settings::new(&ensemble.servers, &config.fleet)?
        .with_session_timeout(ensemble.session_timeout)
        .with_safeguards(protection.safeguards(fleet));
    if let Some(secret) = &protection.secret {
        settings = settings.with_secret(secret);
    }
    if let Some(files) = &ensemble.tls {
        let tls = NamedServers::load(files.clone()).context("[zookeeper] tls")?;
        warn_about_unreadable_files(user, || tls.unreadable())?;
        settings = settings.with_tls(tls.announced_as("zookeeper"));
    }
    if let Some(auth) = &ensemble.auth {
        let password = SecretFile::load(auth.password_file.clone(), 1);
        let password = password.context("[zookeeper] password_file")?;
        warn_about_unreadable_files(user, || password.unreadable())?;
        let credentials = zookeeper::Credentials::from_file(&auth.user, password);
        settings = settings.with_credentials(credentials.with_scheme(auth.scheme));
    }
    Ok(Some(settings))
}

/// Returns the certificates for connections to other nodes.
fn security(
    config: &NodeConfig,
    protection: &Protection,
    user: &Unprivileged,
) -> anyhow::Result<Security> {
    let Coordinator::ZooKeeper(fleet) = &config.coordinator else {
        return Ok(Security::Plain);
    };
    let Some(files) = &fleet.grpc.tls else {
        let Some(secret) = &protection.secret else {
            return Ok(Security::Plain);
        };
        let node = &config.node;
        let credentials = Credentials::derive(secret, Subject::Node(node.id), &node.name)?;
        return Ok(match protection.is_insecure {
            true => Security::Optional(credentials),
            false => Security::Tls(credentials),
        });
    };
    let credentials = Credentials::load(files.clone()).context("[grpc] tls")?;
    let (own, shown) = (config.node.id, credentials.identity().node);
    anyhow::ensure!(
        shown == Some(own),
        "[grpc] tls: {} does not belong to this node, {own}: it needs the URI name \
         `weir:node:{own}`; `weir cert node --id {own}` makes one",
        files.certificate.display()
    );
    if let Err(reason) = credentials.check_own() {
        warn!(
            certificate = %files.certificate.display(),
            reason,
            "other hosts will refuse the certificate of this host, named by `[grpc] tls`"
        );
    }
    warn_about_unreadable_files(user, || credentials.unreadable())?;
    Ok(Security::Tls(credentials.announced_as("grpc")))
}

/// Returns the access settings for HTTP.
fn guard(config: &NodeConfig, user: &Unprivileged) -> anyhow::Result<AccessSettings> {
    let Some(http) = &config.http else {
        return Ok(AccessSettings::default());
    };
    let security = match &http.tls {
        Some(files) => {
            let credentials = Credentials::load(files.clone()).context("[http] tls")?;
            warn_about_unreadable_files(user, || credentials.unreadable())?;
            Security::Tls(credentials.announced_as("http"))
        }
        None => Security::Plain,
    };
    let token = match &http.token_file {
        Some(file) => {
            let name = file.display();
            let token = SecretFile::load(file.clone(), MIN_TOKEN_BYTES).with_context(|| {
                format!(
                    "[http] token_file: create one with `head -c 32 /dev/urandom | base64 > {name}`"
                )
            })?;
            warn_about_unreadable_files(user, || token.unreadable())?;
            Some(Secret::from(token))
        }
        None => None,
    };
    Ok(AccessSettings {
        security,
        token,
        has_public_metrics: http.has_public_metrics,
    })
}

/// Warns about files that cannot be read again after a rotation.
fn warn_about_unreadable_files<'f>(
    user: &Unprivileged,
    unreadable: impl FnOnce() -> Vec<&'f Path>,
) -> anyhow::Result<()> {
    for file in user.run_as_user(unreadable)? {
        warn!(
            file = %file.display(),
            user = %user.name(),
            "the daemon's user cannot read this file, which is necessary after a rotation: \
             give it to the user's group"
        );
    }
    Ok(())
}

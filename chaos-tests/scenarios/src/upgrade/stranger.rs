//! A client without the secret, which tries the ports and the znodes of the test's own fleet.
//!
//! Each of its attempts succeeds while the fleet is open, so a later refusal is not a fault of the attempt.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use zookeeper_client::{Acls, Client, CreateMode, Error, MultiWriteError};

use super::none;
use crate::{
    command,
    finding::Finding,
    fleet::plan::{GRPC_PORT, PEERS_PORT, Site, ZOOKEEPER_PORT},
    process, progress,
    world::{Region, World},
};

/// The root of the fleet in ZooKeeper.
const ROOT: &str = "/weir/us";
/// The znodes below the root that describe locks. Other programs may read them.
const OF_LOCKS: [&str; 7] = [
    "named-locks",
    "lock-slots",
    "kept-locks",
    "kept-commands",
    "done-jobs",
    "lock-notes",
    "fence-base",
];
/// A version that no znode has. ZooKeeper checks the ACL first, so a write with it shows the permission and changes nothing.
const NO_VERSION: i32 = i32::MAX;

/// The ports and znodes that were open at the beginning.
pub(super) struct Stranger {
    client: Site,
    nodes: Vec<SocketAddr>,
    gates: Vec<SocketAddr>,
    znodes: BTreeSet<String>,
    /// A secret that the fleet never has.
    other_secret: PathBuf,
}

impl Stranger {
    /// Lists the znodes, and fails unless all of them and all ports are open. `peer_ports` are those of gates with peers.
    pub(super) fn enter_open_fleet(world: &World, peer_ports: &[u16]) -> Result<Self> {
        let plan = &world.fleet.plan;
        let on_hosts =
            |port: u16| (plan.hosts.iter()).map(move |host| SocketAddr::from((host.v4(), port)));
        let gate_ports = [&[PEERS_PORT], peer_ports].concat();
        let mut stranger = Self {
            client: plan.clients[0].clone(),
            nodes: on_hosts(GRPC_PORT).collect(),
            gates: gate_ports.into_iter().flat_map(on_hosts).collect(),
            znodes: BTreeSet::from([ROOT.to_owned()]),
            other_secret: world.fleet.directory().join("other.secret"),
        };
        world.fleet.operator.create_secret(&stranger.other_secret)?;
        stranger.znodes = stranger.open_znodes(world)?;
        let ports = stranger.open_ports(&[])?;
        ensure!(
            ports.len() == stranger.nodes.len() + stranger.gates.len()
                && stranger.znodes.contains(&format!("{ROOT}/api-keys")),
            "the earlier release is not open: the ports {ports:?} and the znodes {:?} are",
            stranger.znodes
        );
        progress::note(&format!(
            "{} ports and {} znodes are open",
            ports.len(),
            stranger.znodes.len()
        ));
        Ok(stranger)
    }

    /// Counts the open ports and znodes, also for a holder of `old_secret`. Fails if the fleet's secret is refused.
    pub(super) fn judge(
        &self,
        world: &World,
        state: &str,
        old_secret: Option<&Path>,
    ) -> Result<[Finding; 2]> {
        for node in &self.nodes {
            self.read_keys(*node, Some(&world.fleet.secret_file()))
                .context("an operator with the secret")?;
        }
        world.run(Region::Us, "status")?;
        let secrets = Vec::from_iter([self.other_secret.as_path()].into_iter().chain(old_secret));
        let (ports, znodes) = (self.open_ports(&secrets)?, self.open_znodes(world)?);
        if !ports.is_empty() || !znodes.is_empty() {
            progress::note(&format!("open: {ports:?} {znodes:?}"));
        }
        Ok([
            none(&format!("{state}: ports open to a stranger"), ports.len()),
            none(&format!("{state}: znodes open to a stranger"), znodes.len()),
        ])
    }

    /// Returns the ports that serve a caller in plain text, without a certificate, or with one of these secrets.
    fn open_ports(&self, secrets: &[&Path]) -> Result<Vec<SocketAddr>> {
        let mut open = Vec::new();
        for node in &self.nodes {
            let mut secrets = secrets.iter().copied().map(Some).chain([None]);
            if secrets.any(|secret| self.read_keys(*node, secret).is_ok()) {
                open.push(*node);
            }
        }
        for gate in &self.gates {
            if self.has_response("http", *gate)? || self.has_response("https", *gate)? {
                open.push(*gate);
            }
        }
        Ok(open)
    }

    /// Lists the API keys through a node's port.
    fn read_keys(&self, node: SocketAddr, secret: Option<&Path>) -> Result<String> {
        let mut weir = self.client.namespace.command(process::program("weir")?);
        match secret {
            Some(file) => weir
                .args(["--address", &format!("https://{node}"), "--secret-file"])
                .arg(file),
            None => weir.args(["--address", &format!("http://{node}")]),
        };
        command::run(weir.args(["key", "list"]))
    }

    /// Returns true if a port responds to any request in HTTP/2.
    fn has_response(&self, scheme: &str, port: SocketAddr) -> Result<bool> {
        let mut curl = self.client.namespace.command("curl");
        curl.args([
            "--silent",
            "--insecure",
            "--http2-prior-knowledge",
            "--noproxy",
            "*",
            "--max-time",
            "10",
        ]);
        Ok(curl
            .arg(format!("{scheme}://{port}/"))
            .output()?
            .status
            .success())
    }

    /// Returns the open znodes among those of the beginning and those that a listing shows now.
    fn open_znodes(&self, world: &World) -> Result<BTreeSet<String>> {
        let server = format!("{}:{ZOOKEEPER_PORT}", world.fleet.plan.servers[0].v4());
        let search = async {
            let client = Client::connect(&server).await?;
            let mut known = self.znodes.clone();
            let mut waiting = Vec::from_iter(known.iter().cloned());
            let mut open = BTreeSet::new();
            while let Some(path) = waiting.pop() {
                let children = client.list_children(&path).await;
                let is_readable = is_permitted(children.as_ref().map(drop))?;
                for name in children.unwrap_or_default() {
                    let child = format!("{path}/{name}");
                    if known.insert(child.clone()) {
                        waiting.push(child);
                    }
                }
                let is_lock = OF_LOCKS
                    .iter()
                    .any(|name| path.starts_with(&format!("{ROOT}/{name}")));
                if is_readable && !is_lock || is_writable(&client, &path).await? {
                    open.insert(path);
                }
            }
            Ok(open)
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        self.client.namespace.inside(|| runtime.block_on(search))?
    }
}

/// Returns true if the client may change a znode's data, ACL or children. It changes none of them.
async fn is_writable(client: &Client, path: &str) -> Result<bool> {
    let data = client.set_data(path, &[], Some(NO_VERSION)).await;
    let acl = client
        .set_acl(path, &Acls::anyone_all(), Some(NO_VERSION))
        .await;
    let mut creation = client.new_multi_writer();
    let options = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    creation.add_create(&format!("{path}/stranger"), &[], &options)?;
    creation.add_check_version("/", NO_VERSION)?;
    let child = creation.commit().await.map_err(|error| match error {
        MultiWriteError::RequestFailed { source }
        | MultiWriteError::OperationFailed { source, .. } => source,
    });
    // The parent's ACL decides about a deletion.
    let removal = match path == ROOT {
        true => Err(Error::NoAuth),
        false => client.delete(path, Some(NO_VERSION)).await,
    };
    let mut is_writable = false;
    for result in [data.map(drop), acl.map(drop), child.map(drop), removal] {
        is_writable |= is_permitted(result.as_ref().copied())?;
    }
    Ok(is_writable)
}

/// Returns true if a request has passed the ACL.
fn is_permitted(result: Result<(), &Error>) -> Result<bool> {
    match result {
        Ok(()) | Err(Error::BadVersion | Error::NoChildrenForEphemerals) => Ok(true),
        Err(Error::NoAuth | Error::NoNode) => Ok(false),
        Err(error) => Err(error.clone().into()),
    }
}

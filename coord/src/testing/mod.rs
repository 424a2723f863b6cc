//! Test support: real ZooKeeper servers, an unreliable network in front of them, and nodes that use them.

mod ensemble;
mod nodes;
mod proxy;
mod server;

use std::time::Duration;

use zookeeper_client::{Acls, Client, CreateMode};

pub use ensemble::Ensemble;
pub use nodes::{Node, program, wait_until};
pub use proxy::{Fault, Proxy, request};
pub use server::{Options, ZooKeeperServer, free_port};

/// A session timeout that suffices for the first answer of a new server on a busy machine.
const SLOW_MACHINE: Duration = Duration::from_secs(60);

/// Creates a path in ZooKeeper.
///
/// # Errors
///
/// The server's answer.
pub async fn make_path(servers: &str, path: &str) -> Result<(), zookeeper_client::Error> {
    let client = Client::connector()
        .with_session_timeout(SLOW_MACHINE)
        .connect(servers)
        .await?;
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    client.mkdir(path, &options).await
}

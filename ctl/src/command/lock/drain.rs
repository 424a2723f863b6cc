//! `--drain`: other hosts use this host's share while it holds a lock.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::time::{sleep, timeout};
use weir_proto::admin::v1;

use crate::{
    cli::Cli,
    client::{self, Client, ClientError},
    view::Node,
};

/// The pause between two checks of the share.
const POLL: Duration = Duration::from_millis(50);
/// The factor by which rounding may leave a share above its floor.
const ROUNDING: f64 = 1.001;

/// The drain of this host.
pub(super) struct Drain<'c> {
    cli: &'c Cli,
    /// The node's UUID.
    node: String,
    /// True if this process has drained the host. An operator's own drain stays.
    pub(super) has_drained: bool,
}

impl<'c> Drain<'c> {
    /// Checks that the operators' socket can be used, before anybody waits for the lock.
    pub(super) async fn prepare(cli: &'c Cli) -> anyhow::Result<Self> {
        let status = connect(cli).await?.status(v1::StatusRequest {}).await;
        let node = status.map_err(ClientError::from)?.into_inner().node;
        ensure!(node.is_some(), "the daemon does not name its node");
        Ok(Self {
            cli,
            node: Node::of(node).node,
            has_drained: false,
        })
    }

    /// Drains the host, and waits until it has given its share back.
    pub(super) async fn begin(&mut self) -> anyhow::Result<()> {
        // Without an answer the leader may have drained the host.
        self.has_drained = true;
        self.has_drained = !set_drained(self.cli, &self.node, true).await?;
        let moved = async {
            let mut client = connect(self.cli).await?;
            while self.has_share(&mut client).await? {
                sleep(POLL).await;
            }
            anyhow::Ok(())
        };
        let moved = timeout(self.cli.timeout, moved).await;
        moved.context("this host still has its share; see `weir nodes`")?
    }

    async fn has_share(&self, client: &mut Client) -> Result<bool, ClientError> {
        let nodes = client.nodes(v1::NodesRequest {}).await?.into_inner().nodes;
        let own = nodes
            .iter()
            .filter(|row| Node::of(row.node.clone()).node == self.node);
        let is_leased =
            |limit: &&v1::NodeLimit| limit.lease_left_ms.is_some() && limit.per.is_none();
        let mut leased = own.flat_map(|row| &row.limits).filter(is_leased);
        Ok(leased.any(|limit| limit.share > limit.floor * ROUNDING))
    }

    /// Gives the host its share again, or says how to do that.
    pub(super) async fn end(self) {
        if self.has_drained
            && let Err(error) = set_drained(self.cli, &self.node, false).await
        {
            let node = &self.node;
            eprintln!(
                "weir: this host may still be drained: {error}; run `weir drain {node} --undo`"
            );
        }
    }
}

/// Drains a member, or undoes that. Returns true if it was drained before.
pub(super) async fn set_drained(
    cli: &Cli,
    node: &str,
    is_drained: bool,
) -> Result<bool, ClientError> {
    let request = v1::DrainRequest {
        node: node.to_owned(),
        undo: !is_drained,
    };
    Ok(connect(cli)
        .await?
        .drain(request)
        .await?
        .into_inner()
        .was_drained)
}

/// Connects anew, since the daemon may have restarted.
async fn connect(cli: &Cli) -> Result<Client, ClientError> {
    client::connect(cli).await
}

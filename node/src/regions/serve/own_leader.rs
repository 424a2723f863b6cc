//! The connection over which a node passes calls about the world to the leader of its own region.

use std::time::Duration;

use tokio::{sync::watch, time::timeout};
use tonic::{Request, Response, Status, transport::Channel};
use weir_model::NodeId;

use crate::{
    regions::world::World,
    rpc::permission::{forwarded_request, is_forwarded},
    serve::admin::channel_to,
};

/// The last leader, with the connection to it.
#[derive(Debug, Default)]
pub(super) struct OwnLeader(watch::Sender<Option<(NodeId, Channel)>>);

impl OwnLeader {
    /// Returns the leader's response to a request; `None` if this node has to respond itself.
    pub(super) async fn forward<M: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        world: &World,
        request: &Request<M>,
        time_limit: Duration,
        call: impl FnOnce(Channel, Request<M>) -> F,
    ) -> Option<Response<T>> {
        let leader = world
            .tick_state()
            .remote_leader
            .filter(|_| !is_forwarded(request))?;
        let open = self
            .0
            .borrow()
            .clone()
            .filter(|(node, _)| *node == leader.node);
        let attempt = async {
            let channel = match open {
                Some((_, channel)) => channel,
                None => channel_to(leader.node, &leader.address, world.security())
                    .await
                    .ok()?,
            };
            let response = call(
                channel.clone(),
                forwarded_request(request.get_ref().clone()),
            )
            .await
            .ok()?;
            Some(((leader.node, channel), response))
        };
        let (open, response) = timeout(time_limit, attempt).await.ok().flatten().unzip();
        self.0.send_replace(open);
        response
    }
}

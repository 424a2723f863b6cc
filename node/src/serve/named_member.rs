//! Passes an operator's question on to the member that it names, as for `weir --node`.
//!
//! The member gets an ordinary call with this node's certificate, so it may run any release. Only calls that change
//! nothing take this path.

use std::time::Duration;

use tokio::time::timeout;
use tonic::{Code, Request, Response, Status, transport::Channel};
use uuid::Uuid;
use weir_coord::grpc::Security;
use weir_model::NodeId;
use weir_proto::admin::{
    MAX_REPLY_BYTES, MEMBER_KEY,
    v1::{self, admin_client::AdminClient},
};

use super::admin::channel_to;

/// Time limit for a reply that has only the member's own data.
pub(super) const OWN_DATA_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for a reply for which the member asks the leader.
pub(super) const FLEET_DATA_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the name or identity of the member that is to answer a request.
pub(super) fn wanted_by<T>(request: &Request<T>) -> Result<Option<String>, Status> {
    let Some(value) = request.metadata().get_bin(MEMBER_KEY) else {
        return Ok(None);
    };
    let text = value.to_bytes().ok();
    let text = text.and_then(|bytes| String::from_utf8(bytes.into()).ok());
    text.map(Some)
        .ok_or_else(|| Status::invalid_argument(format!("`{MEMBER_KEY}` is not UTF-8")))
}

/// Returns the member with this name or identity; `None` if it is the node whose status this is.
pub(super) fn find(status: v1::StatusReply, wanted: &str) -> Result<Option<v1::Node>, Status> {
    let own = status.node.unwrap_or_default();
    let id = Uuid::try_parse(wanted).ok().map(NodeId);
    let members = status.members.into_iter().filter_map(|member| member.node);
    let others = members.filter(|node| node.id != own.id);
    let mut found = others
        .chain([own.clone()])
        .filter(|node| node.name == wanted || id.is_some() && node.node_id().ok() == id);
    match (found.next(), found.next()) {
        (Some(node), None) => Ok(Some(node).filter(|node| node.id != own.id)),
        (Some(_), Some(_)) => Err(Status::failed_precondition(format!(
            "several members are called {wanted:?}: use the identity, which `weir nodes --json` shows"
        ))),
        (None, _) => Err(Status::not_found(format!(
            "no member is called {wanted:?}; `weir status` lists them"
        ))),
    }
}

/// Makes one call to a member. Every error names it.
pub(super) async fn ask<T>(
    member: &v1::Node,
    security: &Security,
    time_limit: Duration,
    call: impl AsyncFnOnce(AdminClient<Channel>) -> Result<Response<T>, Status>,
) -> Result<T, Status> {
    let v1::Node { name, address, .. } = member;
    let Some(id) = member.node_id().ok().filter(|_| !address.is_empty()) else {
        return Err(Status::unavailable(format!(
            "cannot reach {name}: its daemon is not registered in the fleet"
        )));
    };
    let unreachable =
        |reason: &str| Status::unavailable(format!("cannot reach {name} at {address}: {reason}"));
    let exchange = async {
        let channel = channel_to(id, address, security).await;
        let channel = channel.map_err(|error| unreachable(&weir_tls::explain(&error)))?;
        let reply =
            call(AdminClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES)).await;
        reply
            .map(Response::into_inner)
            .map_err(|status| match status.code() {
                Code::Unknown | Code::Cancelled => unreachable(&weir_tls::explain(&status)),
                code => Status::new(code, format!("{name}: {}", status.message())),
            })
    };
    let late = |_| {
        Err(unreachable(&format!(
            "no reply within {} s",
            time_limit.as_secs()
        )))
    };
    timeout(time_limit, exchange).await.unwrap_or_else(late)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_its_identity_or_by_a_unique_name() {
        let node =
            |id, name: &str| v1::Node::new(NodeId::from_u128(id), name.to_owned(), String::new());
        let nodes = [
            node(1, "own"),
            node(2, "other"),
            node(3, "twin"),
            node(4, "twin"),
        ];
        let member = |node: &v1::Node| v1::Member {
            node: Some(node.clone()),
            ..v1::Member::default()
        };
        let status = v1::StatusReply {
            node: Some(nodes[0].clone()),
            members: nodes.iter().map(member).collect(),
            ..v1::StatusReply::default()
        };
        let found = |wanted: &str| find(status.clone(), wanted).map_err(|status| status.code());
        assert_eq!(found("own"), Ok(None));
        assert_eq!(found("other"), Ok(Some(nodes[1].clone())));
        assert_eq!(
            found(&NodeId::from_u128(4).to_string()),
            Ok(Some(nodes[3].clone()))
        );
        assert_eq!(found("twin"), Err(Code::FailedPrecondition));
        assert_eq!(found("192.0.2.1:7946"), Err(Code::NotFound));
    }
}

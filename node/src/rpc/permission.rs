//! The permissions of clients, and the mark of requests that a node forwards for them.

use tonic::{Request, Status};
use weir_proto::admin::v1;
use weir_tls::{Peer, Role};

/// Metadata key that marks forwarded requests, which are not forwarded again.
const FORWARDED: &str = "weir-forwarded";

pub(crate) fn forwarded_request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert(FORWARDED, tonic::metadata::MetadataValue::from_static("1"));
    request
}

pub(crate) fn is_forwarded<T>(request: &Request<T>) -> bool {
    request.metadata().contains_key(FORWARDED)
}

/// Returns an error if the client lacks a permission. Without TLS, and on the local socket, every client has
/// all permissions.
///
/// A node may forward the requests of its own operators, so forwarded requests have all permissions. A node's
/// key therefore allows changing limits, like the node's access to ZooKeeper.
pub(crate) fn check_permission<T>(request: &Request<T>, needed: Role) -> Result<(), Status> {
    let peer = request.extensions().get::<Peer>();
    let Some(identity) = peer.and_then(|peer| peer.identity) else {
        return Ok(());
    };
    let is_forwarded = identity.node.is_some() && is_forwarded(request);
    let is_permitted = match needed {
        Role::Read => identity.may_read(),
        Role::Operate => identity.may_operate() || is_forwarded,
    };
    if is_permitted {
        return Ok(());
    }
    Err(Status::permission_denied(format!(
        "this request needs a certificate with the URI name `{}`; create one with `weir cert operator`",
        needed.uri()
    )))
}

/// Returns the role that a request to apply needs. A dry run only needs to read.
pub(crate) const fn role_to_apply(request: &v1::ApplyRequest) -> Role {
    if request.dry_run {
        Role::Read
    } else {
        Role::Operate
    }
}

/// The mark of a request to apply that gets this error unless it is a dry run.
#[derive(Clone, Debug)]
pub(crate) struct DryRunOnly(pub(crate) Status);

/// Returns the error of a change that is marked as [`DryRunOnly`].
pub(crate) fn check_dry_run(request: &Request<v1::ApplyRequest>) -> Result<(), Status> {
    match request.extensions().get() {
        Some(DryRunOnly(refusal)) if !request.get_ref().dry_run => Err(refusal.clone()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use weir_tls::Identity;

    use super::*;

    fn asked_by(identity: Option<Identity>, is_forwarded: bool) -> [bool; 2] {
        let mut request = if is_forwarded {
            forwarded_request(())
        } else {
            Request::new(())
        };
        request.extensions_mut().insert(Peer {
            address: ([192, 0, 2, 1], 7946).into(),
            identity,
            name: None,
        });
        [Role::Read, Role::Operate].map(|role| check_permission(&request, role).is_ok())
    }

    #[test]
    fn readers_may_not_change_anything() {
        let role = |role| Identity {
            role: Some(role),
            ..Identity::default()
        };
        let node = Identity {
            node: Some(weir_model::NodeId::from_u128(1)),
            ..Identity::default()
        };
        assert_eq!(asked_by(Some(role(Role::Read)), false), [true, false]);
        assert_eq!(asked_by(Some(role(Role::Read)), true), [true, false]);
        assert_eq!(asked_by(Some(role(Role::Operate)), false), [true, true]);
        assert_eq!(asked_by(Some(node), false), [true, false]);
        assert_eq!(
            asked_by(Some(node), true),
            [true, true],
            "its operator's word"
        );
        assert_eq!(asked_by(Some(Identity::default()), true), [false, false]);
        assert_eq!(asked_by(None, false), [true, true], "in plain text");
        let apply = |dry_run| v1::ApplyRequest {
            dry_run,
            ..v1::ApplyRequest::default()
        };
        assert_eq!(role_to_apply(&apply(true)), Role::Read);
        assert_eq!(role_to_apply(&apply(false)), Role::Operate);
        assert!(
            check_permission(&Request::new(()), Role::Operate).is_ok(),
            "local"
        );
    }
}

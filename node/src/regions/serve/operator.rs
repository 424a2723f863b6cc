//! The operator behind a call that one region passes to another.

use tonic::{Request, Status, metadata::MetadataValue};
use weir_tls::{Identity, Peer, Role};

use crate::rpc::permission::check_permission;

/// Metadata key with the operator's role. It marks a call as relayed.
const ROLE: &str = "weir-operator-role";
/// Metadata key with the name in the operator's certificate.
const NAME: &str = "weir-operator-name-bin";
/// The role of an operator on a local socket, who has all permissions and no certificate.
const LOCAL: &str = "local";

pub(super) fn is_relayed<T>(request: &Request<T>) -> bool {
    request.metadata().contains_key(ROLE)
}

/// Writes the caller's role and name into the metadata, in place of any that the caller has sent.
pub(super) fn describe<T>(request: &mut Request<T>) -> Result<(), Status> {
    check_permission(request, Role::Read)?;
    let peer = request.extensions().get::<Peer>().cloned();
    let role = match peer.as_ref().and_then(|peer| peer.identity) {
        Some(identity) => identity.role.unwrap_or(Role::Read).uri(),
        None => LOCAL,
    };
    let name = peer.and_then(|peer| peer.name).unwrap_or_default();
    let metadata = request.metadata_mut();
    metadata.insert(ROLE, MetadataValue::from_static(role));
    metadata.insert_bin(NAME, MetadataValue::from_bytes(name.as_bytes()));
    Ok(())
}

/// Makes the described operator the caller, in place of a node that is known to belong to this world.
pub(super) fn adopt<T>(request: &mut Request<T>) -> Result<(), Status> {
    let with_role = |role| Identity {
        role: Some(role),
        ..Identity::default()
    };
    let identity = match request.metadata().get(ROLE) {
        Some(role) if role == LOCAL => None,
        Some(role) if role == Role::Operate.uri() => Some(with_role(Role::Operate)),
        Some(role) if role == Role::Read.uri() => Some(with_role(Role::Read)),
        _ => return Err(Status::permission_denied(format!("`{ROLE}` names no role"))),
    };
    let name = request
        .metadata()
        .get_bin(NAME)
        .and_then(|name| Some(str::from_utf8(&name.to_bytes().ok()?).ok()?.into()));
    if let Some(peer) = request.extensions_mut().get_mut::<Peer>() {
        peer.identity = identity;
        peer.name = name;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use weir_model::NodeId;

    use super::*;
    use crate::rpc::{author::by_reader, permission::forwarded_request};

    #[test]
    fn a_reader_gains_nothing_from_metadata_or_from_the_relaying_node() {
        let mut request = by_reader(());
        *request.metadata_mut() = forwarded_request(()).metadata().clone();
        request
            .metadata_mut()
            .insert(ROLE, MetadataValue::from_static(LOCAL));
        request
            .metadata_mut()
            .insert_bin(NAME, MetadataValue::from_bytes(b"root"));
        request.extensions_mut().get_mut::<Peer>().unwrap().name = Some("åsa".into());
        describe(&mut request).unwrap();

        let node = request.extensions_mut().get_mut::<Peer>().unwrap();
        node.identity = Some(Identity {
            node: Some(NodeId::from_u128(1)),
            ..Identity::default()
        });
        node.name = Some("edge-1".into());
        adopt(&mut request).unwrap();
        assert!(check_permission(&request, Role::Read).is_ok());
        assert!(check_permission(&request, Role::Operate).is_err());
        assert_eq!(
            request.extensions().get::<Peer>().unwrap().name.as_deref(),
            Some("åsa")
        );
    }
}

//! The identity in a certificate.

use std::fmt;

use rustls::pki_types::CertificateDer;
use thiserror::Error;
use weir_model::NodeId;

/// Start of all URI names of Weir.
const SCHEME: &str = "weir:";
const NODE: &str = "weir:node:";
const GATE: &str = "weir:gate:";
const READ: &str = "weir:role:read";
const OPERATE: &str = "weir:role:operate";

/// Permissions of a client that is not a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Read access to the fleet.
    Read,
    /// Also changes of limits and members.
    Operate,
}

/// The holder of a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The node, if it is one.
    pub node: Option<NodeId>,
    /// The host, if the holder is its gate. A gate is no node and has no role.
    pub gate: Option<NodeId>,
    /// Its role, if it has one.
    pub role: Option<Role>,
}

/// The reason why a certificate names no identity.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum IdentityError {
    /// The certificate cannot be parsed.
    #[error("it is not a certificate: {0}")]
    Malformed(String),
    /// It has no name of Weir.
    #[error(
        "it has no URI name `{NODE}UUID`, `{GATE}UUID`, `{READ}` or `{OPERATE}`; `weir cert` creates such certificates"
    )]
    Nobody,
    /// It has an invalid name of Weir.
    #[error(
        "its URI name {0:?} is neither `{NODE}UUID` nor `{GATE}UUID` nor `{READ}` nor `{OPERATE}`"
    )]
    Unknown(String),
    /// It names two nodes, which must not share a key.
    #[error("it names two nodes, {0} and {1}")]
    Ambiguous(NodeId, NodeId),
    /// It names a gate, which parses hostile input, together with a node or a role.
    #[error("it names a gate and also a node or a role; a gate needs a certificate of its own")]
    GateWithRights,
}

impl Role {
    /// Returns the URI name of the role.
    #[must_use]
    pub const fn uri(self) -> &'static str {
        match self {
            Self::Read => READ,
            Self::Operate => OPERATE,
        }
    }
}

impl Identity {
    /// Returns the URI name of a node.
    #[must_use]
    pub fn uri_of(node: NodeId) -> String {
        format!("{NODE}{node}")
    }

    /// Returns the URI name of a host's gate.
    #[must_use]
    pub fn uri_of_gate(host: NodeId) -> String {
        format!("{GATE}{host}")
    }

    /// Reads the names of a certificate. Does not check its signature.
    ///
    /// # Errors
    ///
    /// [`IdentityError`] has the reason.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let malformed = |error: webpki::Error| IdentityError::Malformed(error.to_string());
        let parsed = webpki::EndEntityCert::try_from(certificate).map_err(malformed)?;
        Self::of_names(parsed.valid_uri_names())
    }

    fn of_names<'n>(names: impl Iterator<Item = &'n str>) -> Result<Self, IdentityError> {
        let mut identity = Self::default();
        for name in names.filter(|name| name.starts_with(SCHEME)) {
            let unknown = || IdentityError::Unknown(name.to_owned());
            match name {
                READ => identity.role = identity.role.max(Some(Role::Read)),
                OPERATE => identity.role = Some(Role::Operate),
                _ => {
                    let (holder, id) = match name.strip_prefix(GATE) {
                        Some(id) => (&mut identity.gate, id),
                        None => (
                            &mut identity.node,
                            name.strip_prefix(NODE).ok_or_else(unknown)?,
                        ),
                    };
                    let node = id.parse().map(NodeId).map_err(|_| unknown())?;
                    if let Some(other) = holder.replace(node)
                        && other != node
                    {
                        return Err(IdentityError::Ambiguous(other, node));
                    }
                }
            }
        }
        if identity == Self::default() {
            return Err(IdentityError::Nobody);
        }
        if identity.gate.is_some() && identity.may_read() {
            return Err(IdentityError::GateWithRights);
        }
        Ok(identity)
    }

    /// Returns true if the holder may read the state of the fleet.
    #[must_use]
    pub const fn may_read(&self) -> bool {
        self.role.is_some() || self.node.is_some()
    }

    /// Returns true if the holder may change the fleet. A node may not; it forwards requests of its
    /// own operators.
    #[must_use]
    pub const fn may_operate(&self) -> bool {
        matches!(self.role, Some(Role::Operate))
    }
}

/// Shows the URI names.
impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = [
            self.node.map(Self::uri_of),
            self.gate.map(Self::uri_of_gate),
            self.role.map(|role| role.uri().to_owned()),
        ];
        let names: Vec<String> = names.into_iter().flatten().collect();
        f.write_str(&names.join(" and "))
    }
}

/// The expected peer of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// This node and no other.
    Node(NodeId),
    /// Any node of the fleet.
    AnyNode,
    /// Any node of another region. The handshake marks the connection as a link between regions.
    OtherRegion,
    /// The gate of this host and no other.
    Gate(NodeId),
    /// Any gate of the fleet.
    AnyGate,
    /// Any holder of a certificate of the authority.
    AnyCertificate,
}

impl Expected {
    /// Returns an error message if another peer answers.
    pub(crate) fn check(self, found: Identity) -> Result<(), String> {
        match (self, found.node) {
            (Self::AnyCertificate, _) | (Self::AnyNode | Self::OtherRegion, Some(_)) => Ok(()),
            (Self::AnyGate, _) if found.gate.is_some() => Ok(()),
            (Self::Gate(expected), _) if found.gate == Some(expected) => Ok(()),
            (Self::AnyGate, _) => Err(format!("{found} answers where a gate was expected")),
            (Self::Gate(expected), _) => Err(format!(
                "{found} answers where {GATE}{expected} was expected"
            )),
            (Self::Node(expected), Some(node)) if node == expected => Ok(()),
            (Self::Node(expected), Some(node)) => Err(format!(
                "node {node} answers where node {expected} was expected"
            )),
            (_, None) => Err("the peer's certificate does not name a node".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "00000000-0000-0000-0000-000000000007";

    fn read(names: &[&str]) -> Result<Identity, IdentityError> {
        Identity::of_names(names.iter().copied())
    }

    #[test]
    fn uri_names_determine_the_identity() {
        let node = NodeId::from_u128(7);
        let uri = Identity::uri_of(node);
        assert_eq!(uri, format!("weir:node:{ID}"));
        let identity = read(&["https://example.org", &uri]).expect("a node");
        assert_eq!((identity.node, identity.role), (Some(node), None));
        assert!(identity.may_read() && !identity.may_operate());
        let operator = read(&[READ, OPERATE]).expect("an operator");
        assert_eq!(operator, read(&[OPERATE, READ]).expect("the same"));
        assert!(operator.may_operate() && operator.node.is_none());
        assert!(!read(&[READ]).expect("a reader").may_operate());
    }

    #[test]
    fn a_gate_has_no_right_and_is_no_node() {
        let (host, other) = (NodeId::from_u128(7), NodeId::from_u128(8));
        let uri = Identity::uri_of_gate(host);
        let gate = read(&[&uri]).expect("a gate");
        assert_eq!(gate.to_string(), format!("weir:gate:{ID}"));
        assert!(!gate.may_read() && !gate.may_operate());
        for name in [READ, OPERATE, &Identity::uri_of(host)] {
            assert_eq!(read(&[&uri, name]), Err(IdentityError::GateWithRights));
        }
        let node = read(&[&Identity::uri_of(host)]).expect("a node");
        for (expected, accepted) in [
            (Expected::Gate(host), [true, false]),
            (Expected::Gate(other), [false, false]),
            (Expected::AnyGate, [true, false]),
            (Expected::Node(host), [false, true]),
            (Expected::AnyNode, [false, true]),
            (Expected::OtherRegion, [false, true]),
        ] {
            let found = [gate, node].map(|found| expected.check(found).is_ok());
            assert_eq!(found, accepted, "{expected:?}");
        }
    }

    #[test]
    fn other_uri_names_are_rejected() {
        assert_eq!(read(&[]), Err(IdentityError::Nobody));
        assert_eq!(read(&["urn:weir:node"]), Err(IdentityError::Nobody));
        for name in ["weir:role:root", "weir:node:edge-1", "weir:node:", "weir:"] {
            let unknown = IdentityError::Unknown(name.to_owned());
            assert_eq!(read(&[OPERATE, name]), Err(unknown));
        }
        let two = [1, 2].map(|id| Identity::uri_of(NodeId::from_u128(id)));
        let refused = read(&[&two[0], &two[1]]);
        assert!(
            matches!(refused, Err(IdentityError::Ambiguous(..))),
            "{refused:?}"
        );
    }
}

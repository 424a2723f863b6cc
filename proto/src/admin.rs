//! The operator's service: generated types, and conversions from domain types.

use uuid::Uuid;
use weir_model::{
    Cost, NodeId,
    policy::{Key, KeyAddress, Mode, Promise},
    requests::ApiKey,
};

use crate::error::{WireError, node_id};

/// Code generated from `weir/admin/v1/`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.admin.v1");
}

/// Maximum size of a reply. [`v1::NodesReply`] has a row of some 100 bytes for every limit on every
/// node.
pub const MAX_REPLY_BYTES: usize = 64 << 20;

/// Metadata key with the name or identity of the member that is to answer one of the [`MEMBER_CALLS`]. The response
/// has the key too, unless the node has release 0.8.0 and has answered itself.
pub const MEMBER_KEY: &str = "weir-member-bin";
/// The calls of `Admin` whose replies have data of the answering node.
pub const MEMBER_CALLS: [&str; 6] = ["Status", "Limits", "Overview", "Nodes", "Explain", "Demand"];

/// Returns true if a leader has listed these members. Only then do they have reports and gates.
#[must_use]
pub fn is_from_leader(members: &[v1::Member]) -> bool {
    members.iter().any(|member| member.last_report_ms.is_some())
}

impl v1::StatusReply {
    /// Returns true if a node is a member whose daemon runs.
    #[must_use]
    pub fn is_live(&self, node: &v1::Node) -> bool {
        let live = self.members.iter().filter(|member| member.live);
        live.filter_map(|member| member.node.as_ref())
            .any(|one| one.id == node.id)
    }

    /// Returns true if this host belongs to a fleet, and has no connection to its ZooKeeper.
    #[must_use]
    pub fn lacks_zookeeper(&self) -> bool {
        self.zookeeper.as_ref().is_some_and(|one| !one.connected)
    }
}

impl From<ApiKey> for v1::ApiKey {
    fn from(key: ApiKey) -> Self {
        Self {
            hash: key.hash.to_vec(),
            auth: key.auth,
            customer: key.customer,
            plan: key.plan,
            scopes: key.scopes,
            created_at_seconds: key.created_at_seconds,
            expires_at_seconds: key.expires_at_seconds,
        }
    }
}

impl TryFrom<v1::ApiKey> for ApiKey {
    type Error = WireError;

    fn try_from(key: v1::ApiKey) -> Result<Self, WireError> {
        let missing = WireError::Missing {
            field: "ApiKey.hash",
        };
        let (auth, end) = Self::split_stored_auth(key.auth);
        Ok(Self {
            hash: key.hash.try_into().map_err(|_| missing)?,
            auth,
            customer: key.customer,
            plan: key.plan,
            scopes: key.scopes,
            created_at_seconds: key.created_at_seconds,
            expires_at_seconds: end.or(key.expires_at_seconds),
        })
    }
}

impl v1::Node {
    /// Creates a node from its identity, name and address.
    #[must_use]
    pub fn new(id: NodeId, name: impl Into<String>, address: impl Into<String>) -> Self {
        Self {
            id: Uuid::into_bytes(id.0).to_vec(),
            name: name.into(),
            address: address.into(),
        }
    }

    /// Returns the identity.
    ///
    /// # Errors
    ///
    /// [`WireError::Identity`] unless `id` has 16 bytes.
    pub fn node_id(&self) -> Result<NodeId, WireError> {
        node_id("node.id", &self.id)
    }
}

impl From<Cost> for v1::Unit {
    fn from(cost: Cost) -> Self {
        match cost {
            Cost::Packets => Self::Packets,
            Cost::Bits => Self::Bits,
            Cost::Connections => Self::Connections,
        }
    }
}

impl v1::Unit {
    /// Returns the name; `None` for a value of a newer version.
    #[must_use]
    pub const fn name(self) -> Option<&'static str> {
        match self {
            Self::Packets => Some(Cost::Packets.name()),
            Self::Bits => Some(Cost::Bits.name()),
            Self::Connections => Some(Cost::Connections.name()),
            Self::Unspecified => None,
        }
    }
}

impl From<Key> for v1::Key {
    fn from(key: Key) -> Self {
        let (v4, v6) = (key.length_v4.into(), key.length_v6.into());
        match key.address {
            KeyAddress::Source => Self {
                source_v4: v4,
                source_v6: v6,
                ..Self::default()
            },
            KeyAddress::Destination => Self {
                destination_v4: v4,
                destination_v6: v6,
                ..Self::default()
            },
        }
    }
}

impl From<Promise> for v1::Promise {
    fn from(promise: Promise) -> Self {
        match promise {
            Promise::Strict => Self::Strict,
            Promise::Elastic => Self::Elastic,
            Promise::Local => Self::Local,
        }
    }
}

impl v1::Promise {
    /// Returns the name; `None` for a value of a newer version.
    #[must_use]
    pub const fn name(self) -> Option<&'static str> {
        match self {
            Self::Strict => Some(Promise::Strict.name()),
            Self::Elastic => Some(Promise::Elastic.name()),
            Self::Local => Some(Promise::Local.name()),
            Self::Unspecified => None,
        }
    }
}

impl From<Mode> for v1::Mode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Enforce => Self::Enforce,
            Mode::Shadow => Self::Shadow,
        }
    }
}

impl v1::Mode {
    /// Returns the name; `None` for a value of a newer version.
    #[must_use]
    pub const fn name(self) -> Option<&'static str> {
        match self {
            Self::Enforce => Some(Mode::Enforce.name()),
            Self::Shadow => Some(Mode::Shadow.name()),
            Self::Unspecified => None,
        }
    }
}

impl v1::GateState {
    /// Returns the worst problem that the leader has found.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        if self.awaited > 0 {
            let count = self.awaited;
            Some(format!(
                "{count} partitions wait for its counters; start its gate with the earlier state directory. If that is lost or \
                 damaged, `weir remove` each such host, and the quotas of these partitions begin anew"
            ))
        } else if !self.live {
            Some("it does not report to the leader; start it, or read its log".to_owned())
        } else if self.lacks_disk {
            Some(
                "it cannot write its state directory; strict limits refuse the keys that it owns"
                    .to_owned(),
            )
        } else {
            let count = self.incomplete;
            (count > 0).then(|| {
            format!("{count} partitions lack counters; strict quotas refuse until their earlier gates run again")
        })
        }
    }
}

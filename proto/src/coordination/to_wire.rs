//! Conversions from domain types to wire messages.

use prost::Message as _;
use weir_model::{Amount, NodeId, health::HostHealth, message, register, time::nanos_of};

use super::{envelopes::to_columns, v1};
use crate::partitions::{encode_gates, encode_version};

fn identity(node: NodeId) -> Vec<u8> {
    node.0.into_bytes().to_vec()
}

impl From<message::FromNode> for v1::FromNode {
    fn from(message: message::FromNode) -> Self {
        use v1::from_node::Message;
        let message = match message {
            message::FromNode::Report(report) => Message::Report(report.into()),
            message::FromNode::Ack(ack) => Message::Ack(ack.into()),
            message::FromNode::Refuse(refuse) => Message::Refuse(refuse.into()),
            message::FromNode::Promise(promise) => Message::Promise(promise.into()),
        };
        Self {
            message: Some(message),
        }
    }
}

impl From<message::ToNode> for v1::ToNode {
    fn from(message: message::ToNode) -> Self {
        use v1::to_node::Message;
        let message = match message {
            message::ToNode::Propose(propose) => Message::Propose(propose.into()),
            message::ToNode::Commit(commit) => Message::Commit(commit.into()),
            message::ToNode::CampaignRequest(prepare) => Message::Prepare(prepare.into()),
            message::ToNode::Lease(lease) => Message::Lease(lease.into()),
        };
        Self {
            message: Some(message),
        }
    }
}

impl From<message::Report> for v1::Report {
    fn from(report: message::Report) -> Self {
        Self {
            node: identity(report.node),
            token: Some(report.timestamp.into()),
            promised: report.promised.0,
            seen: Some(report.seen.into()),
            policy: report.policy.0,
            limits: report.limits.into_iter().map(Into::into).collect(),
            abstains: report.abstains,
            is_stopping: report.is_stopping,
            period_ns: report.period.map(nanos_of),
            prepared: report.prepared.0,
            heavy: report.heavy.into_iter().map(Into::into).collect(),
            has_open_interface: report.has_open_interface,
            health: (report.health != HostHealth::default()).then(|| report.health.into()),
            lists: report.lists.into_iter().map(Into::into).collect(),
            gates: encode_gates(&report.gates),
        }
    }
}

impl From<message::ListReport> for v1::ListReport {
    fn from(list: message::ListReport) -> Self {
        let message::ListReport {
            path,
            digest,
            has_fault,
        } = list;
        Self {
            path,
            digest,
            has_fault,
        }
    }
}

impl From<message::LimitReport> for v1::LimitReport {
    fn from(row: message::LimitReport) -> Self {
        Self {
            limit: row.limit.0,
            offered: row.offered,
            admitted: row.admitted,
            dropped: row.dropped,
            held: Some(row.held.into()),
            expires_ns: row.expires.0,
            usual: row.usual,
        }
    }
}

impl From<message::Ack> for v1::Ack {
    fn from(ack: message::Ack) -> Self {
        Self {
            node: identity(ack.node),
            incarnation: ack.incarnation.0,
            position: Some(ack.position.into()),
            holds: ack.holds,
            votes: ack.votes,
            partitions: encode_version(ack.partitions),
        }
    }
}

impl From<message::CampaignRequest> for v1::Prepare {
    fn from(prepare: message::CampaignRequest) -> Self {
        Self {
            term: prepare.term.0,
            leader: identity(prepare.leader),
        }
    }
}

impl From<message::Promise> for v1::Promise {
    fn from(promise: message::Promise) -> Self {
        Self {
            node: identity(promise.node),
            token: Some(promise.timestamp.into()),
            term: promise.term.0,
            abstains: promise.abstains,
            register: promise.register.map(Into::into),
            partitions: promise.partitions.as_deref().map(Into::into),
        }
    }
}

impl From<register::Register> for v1::Register {
    fn from(record: register::Register) -> Self {
        let position = message::ProposalId {
            term: record.term,
            generation: record.generation,
        };
        Self {
            position: Some(position.into()),
            lease_ns: nanos_of(record.lease),
            policy: record.policy.0,
            envelopes: Some(to_columns(&record.nodes)),
        }
    }
}

impl From<&register::RegisterUpdate> for v1::RegisterUpdate {
    fn from(update: &register::RegisterUpdate) -> Self {
        Self {
            base: update.base.map(|base| base.0),
            lease_ns: nanos_of(update.lease),
            envelopes: Some(to_columns(&update.nodes)),
            partitions: update.partitions.as_deref().map(Into::into),
        }
    }
}

impl From<message::Refuse> for v1::Refuse {
    fn from(refuse: message::Refuse) -> Self {
        Self {
            node: identity(refuse.node),
            promised: refuse.promised.0,
            leader: refuse.leader.map(identity),
            policy: refuse.policy.0,
        }
    }
}

impl From<message::Propose> for v1::Propose {
    fn from(propose: message::Propose) -> Self {
        Self {
            position: Some(propose.position.into()),
            leader: identity(propose.leader),
            policy: propose.policy.0,
            replaced_policy: propose.replaced.map(|version| version.0),
            anchor: Some(propose.anchor.into()),
            lease_ns: nanos_of(propose.lease),
            membership_ns: propose.membership.map(nanos_of),
            period_ns: propose.period.map(nanos_of),
            rows: propose.rows.iter().copied().map(Into::into).collect(),
            register: propose.register.as_deref().map(encoded_register),
            hot: propose.hot.map(|hot| v1::HotKeys {
                keys: hot.into_iter().map(Into::into).collect(),
            }),
        }
    }
}

/// Encodes the register in a proposal.
pub(super) fn encoded_register(update: &register::RegisterUpdate) -> Vec<u8> {
    v1::RegisterUpdate::from(update).encode_to_vec()
}

impl From<message::Row> for v1::Row {
    fn from(row: message::Row) -> Self {
        Self {
            limit: row.limit.0,
            amount: Some(row.amount.into()),
            floor: Some(row.floor.into()),
        }
    }
}

impl From<message::Commit> for v1::Commit {
    fn from(commit: message::Commit) -> Self {
        Self {
            position: Some(commit.position.into()),
            may_stop: commit.may_stop,
            boot_unix_ms: commit.boot_unix_ms,
            borrowed_ppm: commit.borrowed.0,
        }
    }
}

impl From<message::ProposalId> for v1::Position {
    fn from(position: message::ProposalId) -> Self {
        Self {
            term: position.term.0,
            generation: position.generation.0,
        }
    }
}

impl From<message::Timestamp> for v1::Token {
    fn from(timestamp: message::Timestamp) -> Self {
        Self {
            incarnation: timestamp.incarnation.0,
            at_ns: timestamp.at.0,
        }
    }
}

impl From<Amount> for v1::Amount {
    fn from(amount: Amount) -> Self {
        Self {
            rate: amount.rate.0,
            burst: amount.burst.0,
        }
    }
}

impl From<HostHealth> for v1::HostHealth {
    fn from(health: HostHealth) -> Self {
        Self {
            boot_unix_ms: health.boot_unix_ms,
            machine: health.machine,
            has_bad_disk: health.has_bad_disk,
            has_doubted_its_link: health.has_doubted_its_link,
            has_rejected_file: health.has_rejected_file,
            has_blocked_log: health.process.has_blocked_log,
            certificate_end_s: health.process.certificate_end_s,
        }
    }
}

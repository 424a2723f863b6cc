//! Connects the [partition table](crate::partitions) to the leader's proposals and commits.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use weir_model::{Nanos, NodeId, message::ToNode, partition::Table, regions::Portion};

use super::state::{Command, Leader};
use crate::partitions::GateView;

impl Leader {
    /// Adopts the partition table in ZooKeeper, unless a voter returns a newer one. A fleet without a table gets
    /// one of `row_count` rows. Call it before the first input.
    pub fn inherit_partitions(&mut self, stored: Option<&Table>, row_count: usize) {
        self.partitions.set_row_count(row_count);
        if let Some(table) = stored {
            self.partitions.adopt(table);
        }
    }

    /// Sets the nodes that have to report before a first table is made.
    pub(crate) fn set_awaited_nodes(&mut self, nodes: impl Iterator<Item = NodeId>) {
        let before = &self.roster.awaited;
        let has_reported = |node| (node, before.get(&node) == Some(&true));
        self.roster.awaited = nodes.map(has_reported).collect();
    }

    /// Sets this node's copy of the fleet's portion, which is `None` outside a world. Leaving a world raises `revision` too.
    pub fn set_portion(&mut self, revision: u64, portion: Option<&Portion>) {
        self.partitions.set_portion(revision, portion);
    }

    /// Returns true if no gate can admit a strict request under a portion below this revision any more.
    #[must_use]
    pub fn gates_enforce(&self, revision: u64, now: Nanos) -> bool {
        self.campaign.is_none() && self.partitions.enforces(revision, now)
    }

    /// Returns the gates of the fleet.
    #[must_use]
    pub fn gates(&self, now: Nanos) -> Vec<GateView> {
        self.partitions
            .view(self.roster.strict_since, self.timing, now)
    }

    /// Returns the hosts whose files have missing counters, each with the number of partitions that lack them.
    #[must_use]
    pub fn awaited_hosts(&self) -> BTreeMap<NodeId, u32> {
        self.partitions.awaited_hosts(self.roster.strict_since)
    }

    /// Returns the hosts because of which strict limits refuse requests.
    #[must_use]
    pub fn blocking_hosts(&self, now: Nanos) -> BTreeSet<NodeId> {
        (self.partitions).blocking_hosts(self.roster.strict_since, self.timing, now)
    }

    /// Changes rows, unless this leader's own pause may be the reason why leases have ended.
    pub(super) fn update_partitions(&mut self, now: Nanos) {
        // Rule 18, *new fleets*: a node that stays out of this term may have the table that ZooKeeper has lost.
        // Once this fleet has a policy, only its members can still bring that table.
        let is_awaited = |(node, has_reported): (&NodeId, &bool)| {
            !has_reported
                && (self.policies.version.0 == 0 || self.roster.members.contains_key(node))
        };
        if self.partitions.awaits_nodes(self.timing, now)
            && self.roster.awaited.iter().any(is_awaited)
        {
            return;
        }
        let is_committing = now - self.proposals.productive_at <= self.timing.step_down_timeout();
        if self.campaign.is_none() && is_committing && !self.voters.is_empty() {
            let members = &self.roster.members;
            let is_member = |node| members.contains_key(&node);
            self.partitions.update(is_member, self.timing, now);
        }
    }

    /// Sends the leases of the latest proposal once a majority stores its table.
    pub(super) fn commit_partitions(&mut self) {
        let Some(table) = self.partitions.proposed().cloned() else {
            return;
        };
        let stores = |voter| (self.voters).stores(voter, table.version, self.proposals.latest);
        if !self.voters.has_majority(stores) {
            return;
        }
        self.partitions.commit(|to, lease| {
            let message = ToNode::Lease(lease);
            self.commands.push_back(Command::Send { to, message });
        });
        if self.stored_partitions != table.version {
            self.stored_partitions = table.version;
            self.commands.push_back(Command::StorePartitions(table));
        }
    }
}

//! The members, and the nodes that are joining or leaving.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use weir_model::{Amount, Generation, Incarnation, Limit, Nanos, NodeId};

use super::member::{Count, Member};
use crate::{
    book::LimitSlot,
    partitions::StrictSince,
    record::{LiveNode, MemberRecord},
    voters::Zone,
};

/// A member that is being removed.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Removal {
    pub(crate) is_powered_off: bool,
    /// True if its membership lease has ended. It gets no further proposal, which would renew that.
    pub(crate) is_forgotten: bool,
    /// True while the roster is being written.
    pub(crate) is_asked: bool,
    /// The member's incarnation at the first such write. A later one may have started as a non-member.
    pub(crate) incarnation: Option<Incarnation>,
    /// True if a listing of the roster lacks it already. The result of the write comes later.
    pub(crate) is_unlisted: bool,
    /// The first proposal that withdraws its unleased share. All later ones do so too.
    pub(crate) proposed_in: Option<Generation>,
}

/// A member that was removed.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct RemovedMember {
    /// The last known incarnation. The node is admitted again only after a restart of its daemon.
    pub(crate) incarnation: Incarnation,
    pub(crate) is_back: bool,
}

/// A node that is joining, or a member whose floors are changing.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Admission {
    /// The record to be written to the roster.
    pub(crate) record: MemberRecord,
    pub(crate) stage: AdmissionStage,
    /// The time of its latest request; `None` for a member, which need not ask.
    pub(crate) asked: Option<Nanos>,
}

/// The progress of a node towards membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum AdmissionStage {
    /// Other members shrink until its floors fit.
    Waiting,
    /// Its floors are in the ledger, but in no proposal yet.
    Reserved,
    /// Its floors are in the register of this proposal and all later ones.
    Proposed(Generation),
    /// The roster is being written.
    Asked,
}

/// The members, and the nodes that are joining or leaving.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Roster {
    pub(crate) members: BTreeMap<NodeId, Member>,
    pub(crate) admissions: BTreeMap<NodeId, Admission>,
    pub(crate) removals: BTreeMap<NodeId, Removal>,
    /// Members removed in this term. An outdated listing of the roster does not restore them.
    pub(crate) removed: BTreeMap<NodeId, RemovedMember>,
    /// The nodes for which a first partition table waits, and for each whether it has reported in this term.
    pub(crate) awaited: BTreeMap<NodeId, bool>,
    /// Members and registered nodes whose latest registration in this term had no interfaces.
    pub(crate) without_interfaces: BTreeSet<NodeId>,
    /// Members and registered nodes whose latest registration in this term was of [too old a release](crate::release).
    /// The leader ignores their messages, so they get no grant or loan, and have no vote.
    pub(crate) too_old: BTreeSet<NodeId>,
    /// The zones in the latest registrations of this term.
    pub(crate) zones: BTreeMap<NodeId, Zone>,
    /// The hosts that keep slots of locks; `None` while they are unknown.
    pub(crate) lock_keepers: Option<BTreeSet<NodeId>>,
    /// The time since which strict limits need their counters.
    pub(crate) strict_since: StrictSince,
}

impl Roster {
    /// Records the zones of the registered nodes, and which of them have interfaces or are too old.
    pub(crate) fn set_live(&mut self, live: &[LiveNode]) {
        let members = &mut self.members;
        self.without_interfaces
            .retain(|node| members.contains_key(node));
        self.too_old.retain(|node| members.contains_key(node));
        self.zones.retain(|node, _| members.contains_key(node));
        for LiveNode { record, .. } in live {
            match &record.zone {
                Some(name) => self.zones.insert(record.node, Zone::of(name)),
                None => self.zones.remove(&record.node),
            };
            match crate::release::is_too_old(&record.version) {
                true => self.too_old.insert(record.node),
                false => self.too_old.remove(&record.node),
            };
            let has_changed = match record.limits_packets() {
                true => self.without_interfaces.remove(&record.node),
                false => self.without_interfaces.insert(record.node),
            };
            if has_changed && let Some(member) = members.get_mut(&record.node) {
                member.needs_review.0 = true;
            }
        }
    }

    /// Returns the floor of a limit that the roster should reserve for a node.
    pub(crate) fn wanted_floor(&self, node: NodeId, limit: &Limit) -> Amount {
        match self.without_interfaces.contains(&node) {
            true => Amount::ZERO,
            false => limit.floor,
        }
    }

    /// Returns the counters that a member has reported for a limit.
    pub(crate) fn count(&self, node: NodeId, limit: LimitSlot) -> Option<&Count> {
        self.members.get(&node)?.count(limit)
    }

    /// Returns true if a member gets neither a share nor floors: it is being removed, or has no interfaces.
    pub(crate) fn gets_nothing(&self, node: NodeId) -> bool {
        self.removals.contains_key(&node) || self.without_interfaces.contains(&node)
    }

    /// Returns true if floors are reserved that no register contains yet.
    pub(crate) fn has_unproposed_floors(&self) -> bool {
        let mut admissions = self.admissions.values();
        admissions.any(|admission| admission.stage == AdmissionStage::Reserved)
    }

    /// Records that a proposal was sent, whose register contains every floor in the ledger.
    pub(crate) fn mark_floors_proposed(&mut self, latest: Generation) {
        for admission in self.admissions.values_mut() {
            if admission.stage == AdmissionStage::Reserved {
                admission.stage = AdmissionStage::Proposed(latest);
            }
        }
    }

    /// Returns the number of members and joining nodes.
    pub(crate) fn count_with_candidates(&self) -> usize {
        let newcomers = self.admissions.keys();
        let newcomers = newcomers.filter(|node| !self.members.contains_key(node));
        self.members.len() + newcomers.count()
    }

    /// Removes waiting nodes that have stopped asking, so that no more room is made for them.
    pub(crate) fn drop_silent_candidates(&mut self, stale: Duration, now: Nanos) {
        self.admissions.retain(|_, admission| {
            let is_stale = admission.asked.is_some_and(|asked| now - asked > stale);
            admission.stage != AdmissionStage::Waiting || !is_stale
        });
    }

    /// Drains a member, or gives it a share again.
    pub(crate) fn drain(&mut self, node: NodeId, is_drained: bool) {
        if let Some(member) = self.members.get_mut(&node) {
            member.wants_drained = (member.record.is_drained != is_drained).then_some(is_drained);
        }
    }

    /// Starts the removal of a member. An operator may declare later that it is powered off. The
    /// last member stays: without it there would be no voter to complete the removal.
    pub(crate) fn remove(&mut self, node: NodeId, is_powered_off: bool) {
        let stays = |other: &NodeId| *other != node && !self.removals.contains_key(other);
        if self.members.contains_key(&node) && self.members.keys().any(stays) {
            let removal = self.removals.entry(node).or_insert(Removal {
                is_powered_off: false,
                is_forgotten: false,
                is_asked: false,
                incarnation: None,
                is_unlisted: false,
                proposed_in: None,
            });
            removal.is_powered_off |= is_powered_off;
        }
    }

    /// Starts the removal of a member whose membership lease has ended. Like a host without power it spends
    /// nothing, and may join again at once.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.remove(node, true);
        if let Some(removal) = self.removals.get_mut(&node) {
            removal.is_forgotten = true;
        }
    }

    /// Records that the current proposal withdraws the unleased shares of all members being
    /// removed.
    pub(crate) fn mark_removals_proposed(&mut self, latest: Generation) {
        for removal in self.removals.values_mut() {
            removal.proposed_in.get_or_insert(latest);
        }
    }

    /// Returns true if a member is being removed and no proposal has withdrawn its unleased share
    /// yet.
    pub(crate) fn has_unproposed_removals(&self) -> bool {
        let mut removals = self.removals.values();
        removals.any(|removal| removal.proposed_in.is_none())
    }

    /// Returns true if proposals should leave a node its unleased share: it is a member and is not
    /// being removed. A voter that is not a member may still use one.
    pub(crate) fn may_hold_unleased_share(&self, node: NodeId) -> bool {
        let removal = self.removals.get(&node);
        let is_withdrawn = removal.is_some_and(|removal| removal.proposed_in.is_some());
        self.members.contains_key(&node) && !is_withdrawn
    }

    /// Returns true if a node was removed and has not restarted since.
    pub(crate) fn was_removed(&self, node: NodeId) -> bool {
        self.removed
            .get(&node)
            .is_some_and(|removed| !removed.is_back)
    }

    /// Records a node's incarnation, to detect the restart of a removed member.
    pub(crate) fn record_restart(&mut self, node: NodeId, incarnation: Incarnation) {
        if let Some(removed) = self.removed.get_mut(&node) {
            removed.is_back |= incarnation != removed.incarnation;
        }
    }

    /// Returns true if a member gets no share: it is drained, or [gets nothing](Self::gets_nothing).
    pub(crate) fn gets_no_share(&self, node: NodeId) -> bool {
        let is_drained = |member: &super::member::Member| member.record.is_drained;
        self.gets_nothing(node) || self.members.get(&node).is_some_and(is_drained)
    }
}

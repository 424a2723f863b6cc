//! Rule 10, *members*: the nodes that may spend without a lease, and their floors.
//!
//! Leases end by themselves; floors do not. So a floor is in the roster before it may be spent, and
//! no other member gets it before the roster has released it. To join, or to get a larger floor:
//!
//! 1. Other members shrink until the floor fits beside all amounts that may be held.
//! 2. The floor is reserved in the ledger.
//! 3. A proposal commits whose register contains it.
//! 4. The roster is written.
//! 5. Proposals may include the floor.
//!
//! To get a smaller floor: proposals include the smaller one, the node acknowledges, the roster is
//! written, and then the ledger frees the difference.
//!
//! If a new member used a floor before there was room, it would spend budget that another node
//! still holds. If it used the floor before a majority has stored the change, a new leader could
//! adopt an older register and give the same budget to another node. If only voters stored the
//! floor, the member would continue to spend it after they have lost the register.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{Amount, Generation, Incarnation, Limit, LimitId, Nanos, NodeId, Scale};

use super::{
    member::{Count, MemberState},
    state::{Command, Leader, StepDown, coordinated},
};
use crate::{
    ledger::LimitSlot,
    partitions::StrictSince,
    record::{LiveNode, MemberRecord, ReservedFloor, StoreOutcome},
    rules::Mutation,
    slots::Cached,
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
    pub(crate) members: BTreeMap<NodeId, MemberState>,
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
                *member.needs_review = true;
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
        let is_drained = |member: &super::member::MemberState| member.record.is_drained;
        self.gets_nothing(node) || self.members.get(&node).is_some_and(is_drained)
    }
}

impl Leader {
    /// Sets the registered daemons. Those without interfaces give up their shares and floors.
    pub fn set_live(&mut self, live: &[LiveNode]) {
        self.roster.set_live(live);
    }

    /// Returns the records that the roster has, or may have after the writes in progress.
    pub fn roster_records(&self) -> Vec<MemberRecord> {
        let members = self.roster.members.iter();
        let mut records: BTreeMap<_, _> = members.map(|(node, one)| (node, &one.record)).collect();
        for (node, admission) in &self.roster.admissions {
            let may_be_written = match admission.stage {
                AdmissionStage::Asked => true,
                AdmissionStage::Proposed(generation) => generation <= self.proposals.committed,
                AdmissionStage::Waiting | AdmissionStage::Reserved => false,
            };
            if may_be_written {
                records.insert(node, &admission.record);
            }
        }
        records.into_values().cloned().collect()
    }

    /// Continues with each node that is joining or whose floors are changing.
    pub(super) fn admit(&mut self) {
        self.review_floors();
        let mut admissions = core::mem::take(&mut self.roster.admissions);
        for (node, admission) in &mut admissions {
            if admission.stage == AdmissionStage::Waiting {
                let floors: BTreeMap<LimitId, Amount> = coordinated(&self.policies.active)
                    .map(|limit| (limit.id, admission.record.floor(limit)))
                    .collect();
                let skips = self.rules.breaks(Mutation::AdmitWithoutRoom);
                let has_room = self.ledger.has_room(*node, &floors)
                    && self.portions_have_room(*node, |limit| admission.record.floor(limit));
                if has_room || skips {
                    for floor in &admission.record.floors {
                        self.ledger
                            .reserve(*node, floor.limit, floor.scale, floor.amount);
                    }
                    admission.stage = AdmissionStage::Reserved;
                }
            }
            let is_known = match admission.stage {
                AdmissionStage::Proposed(generation) => self.proposals.committed >= generation,
                AdmissionStage::Reserved => self.rules.breaks(Mutation::AdmitBeforeCommitted),
                AdmissionStage::Waiting | AdmissionStage::Asked => false,
            };
            if is_known {
                admission.stage = AdmissionStage::Asked;
                self.commands
                    .push_back(Command::Admit(admission.record.clone()));
            }
        }
        self.roster.admissions = admissions;
    }

    /// Returns the floor that the roster reserves for a member, whatever the result of a write in
    /// progress. While a smaller floor is being written, a policy that raises it again has to wait.
    pub(super) fn reserved_floor(
        &self,
        node: NodeId,
        member: &MemberState,
        limit: &Limit,
    ) -> Amount {
        let known = member.floor(limit);
        match self.roster.admissions.get(&node) {
            Some(admission)
                if matches!(
                    admission.stage,
                    AdmissionStage::Asked | AdmissionStage::Proposed(_)
                ) =>
            {
                known.min(admission.record.floor(limit))
            }
            _ => known,
        }
    }

    /// Compares the reserved floors with the policy for each member, and for each waiting node,
    /// since the policy may have changed.
    fn review_floors(&mut self) {
        let mut to_review = Vec::new();
        for (node, member) in &mut self.roster.members {
            *member.needs_review |= self.ledger.take_floor_flag(member.slot);
            let has_cause = *member.needs_review || member.wants_drained.is_some();
            let is_moving = self.roster.admissions.contains_key(node)
                || self.roster.removals.contains_key(node);
            if has_cause && !is_moving {
                *member.needs_review = false;
                to_review.push(*node);
            }
        }
        let due: Vec<(NodeId, MemberRecord, AdmissionStage)> = to_review
            .into_iter()
            .filter_map(|node| self.due_record(node))
            .collect();
        for (node, record, stage) in due {
            if stage == AdmissionStage::Asked && self.rules.breaks(Mutation::FloorGivenAwayEarly) {
                self.reserve_exactly(node, &record.floors);
            }
            if stage == AdmissionStage::Asked {
                self.commands.push_back(Command::Admit(record.clone()));
            }
            let admission = Admission {
                record,
                stage,
                asked: None,
            };
            self.roster.admissions.insert(node, admission);
        }
        for (node, admission) in &mut self.roster.admissions {
            if admission.stage == AdmissionStage::Waiting {
                let wanted = coordinated(&self.policies.active)
                    .filter(|_| !self.roster.without_interfaces.contains(node))
                    .map(|limit| (limit.id, limit.scale, limit.floor));
                admission.record.floors = merged(self.ledger.reserved(*node), wanted);
            }
        }
    }

    /// Writes another membership lease to the roster, unless the member's record is changing already.
    pub(super) fn record_membership(&mut self, node: NodeId, membership_lease: Option<Duration>) {
        let member = self.roster.members.get(&node);
        let Some(member) = member.filter(|_| !self.roster.admissions.contains_key(&node)) else {
            return;
        };
        let record = MemberRecord {
            floors: merged(self.ledger.reserved(node), core::iter::empty()),
            membership_lease,
            ..member.record.clone()
        };
        self.write_record(record);
    }

    /// Writes a member's record that needs no further room.
    pub(super) fn write_record(&mut self, record: MemberRecord) {
        self.commands.push_back(Command::Admit(record.clone()));
        let admission = Admission {
            record,
            stage: AdmissionStage::Asked,
            asked: None,
        };
        self.roster
            .admissions
            .insert(admission.record.node, admission);
    }

    /// Returns the record that the roster should have for a member, if it differs from the current
    /// one.
    fn due_record(&self, node: NodeId) -> Option<(NodeId, MemberRecord, AdmissionStage)> {
        let member = self.roster.members.get(&node)?;
        let (record, drained) = (&member.record, member.wants_drained);
        let (floors, stage) = self.due_floors(node).or_else(|| {
            drained?;
            let same = merged(self.ledger.reserved(node), core::iter::empty());
            Some((same, AdmissionStage::Asked))
        })?;
        let record = MemberRecord {
            floors,
            is_drained: drained.unwrap_or(record.is_drained),
            ..record.clone()
        };
        Some((node, record, stage))
    }

    /// Returns the floors that the roster should reserve for a member, if they differ. Larger
    /// floors go through all stages; smaller ones only have to be written.
    fn due_floors(&self, node: NodeId) -> Option<(Vec<ReservedFloor>, AdmissionStage)> {
        let floor_of = |limit: &Limit| self.roster.wanted_floor(node, limit);
        let wanted = coordinated(&self.policies.active)
            .map(|limit| (limit.id, limit.scale, floor_of(limit)));
        let slot = self.roster.members.get(&node)?.slot;
        let leased_limits = &*self.planner.leased_limits;
        let is_larger = leased_limits.iter().any(|leased| {
            let (reserved, _) = self.ledger.floors(slot, leased.slot);
            let named = leased.named(&self.policies.active);
            named.is_some_and(|limit| !floor_of(limit).fits(reserved))
        });
        if is_larger {
            return Some((
                merged(self.ledger.reserved(node), wanted),
                AdmissionStage::Waiting,
            ));
        }
        let is_smaller = leased_limits.iter().any(|leased| {
            let (reserved, spendable) = self.ledger.floors(slot, leased.slot);
            let floor = leased.named(&self.policies.active).map(floor_of);
            floor.is_some_and(|floor| reserved != floor && spendable.fits(floor))
        });
        is_smaller.then(|| {
            let least = self.ledger.reserved(node).map(|(limit, scale, reserved)| {
                let found = self.ledger.limit_slot(limit);
                let floors = found.map(|limit| self.ledger.floors(slot, limit));
                let (_, spendable) = floors.unwrap_or_default();
                let wanted = self.policies.active.limit(limit).map(floor_of);
                // A limit that is not active keeps its floor, since it may be activated again.
                let least = wanted.map_or(reserved, |wanted| wanted.max(spendable).min(reserved));
                (limit, scale, least)
            });
            (merged(least, core::iter::empty()), AdmissionStage::Asked)
        })
    }

    /// Handles the report of a non-member. A node beyond `max_members` is rejected, since floors
    /// are computed for that number.
    pub(super) fn join(&mut self, record: MemberRecord, now: Nanos) {
        if self.roster.members.contains_key(&record.node) || self.roster.was_removed(record.node) {
            return;
        }
        if let Some(admission) = self.roster.admissions.get_mut(&record.node) {
            admission.asked = Some(now);
        } else if !self.is_full() {
            let admission = Admission {
                record,
                stage: AdmissionStage::Waiting,
                asked: Some(now),
            };
            self.roster
                .admissions
                .insert(admission.record.node, admission);
        }
    }

    /// Returns true if a node's request to join is rejected.
    #[must_use]
    pub fn rejects_join(&self, node: NodeId) -> bool {
        let is_known =
            self.roster.members.contains_key(&node) || self.roster.admissions.contains_key(&node);
        !is_known && self.is_full()
    }

    /// Returns true if there are as many members as the policies allow.
    fn is_full(&self) -> bool {
        self.roster.count_with_candidates() >= self.max_members()
    }

    pub(super) fn admitted(&mut self, node: NodeId, outcome: StoreOutcome, now: Nanos) {
        match outcome {
            StoreOutcome::Fenced => self.step_down(StepDown::Fenced),
            StoreOutcome::Unknown => {
                // The roster may have been written, so the floors stay reserved; try again in the
                // next tick.
                if let Some(admission) = self.roster.admissions.get_mut(&node) {
                    admission.stage = AdmissionStage::Proposed(Generation(0));
                }
            }
            StoreOutcome::Committed => {
                if let Some(admission) = self.roster.admissions.remove(&node) {
                    self.reserve_exactly(node, &admission.record.floors);
                    if !self.roster.members.contains_key(&node) {
                        // A former member may have stored floors, and may use them again as soon as
                        // the roster reserves them.
                        self.ledger.assume_reserved(node);
                    }
                    self.roster.removed.remove(&node);
                    let slot = self.ledger.account(node);
                    self.planner.cache.is_outdated = true;
                    let member = self.roster.members.entry(node);
                    let member = member.or_insert_with(|| {
                        let mut admitted = MemberState::new(admission.record.clone(), slot);
                        admitted.heard_at = now;
                        admitted
                    });
                    // `merged` returns the floors in order.
                    member.record = admission.record;
                    member.follow_recorded_membership(now);
                    member.has_floors = Cached::new(None);
                    self.planner.cache.is_outdated = true;
                    let is_drained = member.record.is_drained;
                    member.wants_drained =
                        member.wants_drained.filter(|wants| *wants != is_drained);
                }
            }
        }
    }

    /// Replaces the reserved floors of a node by these.
    fn reserve_exactly(&mut self, node: NodeId, floors: &[ReservedFloor]) {
        let before: Vec<(LimitId, Scale, Amount)> = self.ledger.reserved(node).collect();
        for (limit, scale, _) in before {
            self.ledger.reserve(node, limit, scale, Amount::ZERO);
        }
        for floor in floors {
            self.ledger
                .reserve(node, floor.limit, floor.scale, floor.amount);
        }
    }

    /// Handles the roster. The reserved floors in it count for members that are new to this leader.
    /// For the others this leader has newer values, since only the leader writes the roster.
    pub(super) fn set_members(&mut self, records: Vec<MemberRecord>, now: Nanos) {
        for (node, removal) in &mut self.roster.removals {
            removal.is_unlisted = records.iter().all(|record| record.node != *node);
        }
        // Members are removed after all records are known, because the last member stays.
        let without_power = records.iter().filter(|record| record.is_powered_off);
        let without_power: Vec<NodeId> = without_power.map(|record| record.node).collect();
        for mut record in records {
            if record.is_powered_off && !self.roster.removed.contains_key(&record.node) {
                self.exclude_powered_off_voter(record.node, now);
            }
            if let Some(member) = self.roster.members.get_mut(&record.node) {
                record.floors = core::mem::take(&mut member.record.floors);
                record.is_drained = member.record.is_drained;
                record.membership_lease = member.record.membership_lease;
                member.record = record;
            } else if !self.roster.admissions.contains_key(&record.node)
                && !self.roster.removed.contains_key(&record.node)
            {
                if !self.rules.breaks(Mutation::FloorsUnrecorded) {
                    self.reserve_exactly(record.node, &record.floors);
                    self.ledger.assume_reserved(record.node);
                }
                let slot = self.ledger.account(record.node);
                self.planner.cache.is_outdated = true;
                let mut member = MemberState::new(record, slot);
                member.begin_membership(now);
                self.roster.members.insert(member.record.node, member);
            }
        }
        for node in without_power {
            self.roster.remove(node, true);
        }
    }
}

/// Returns the larger of the reserved and the wanted floor of each limit.
fn merged(
    reserved: impl Iterator<Item = (LimitId, Scale, Amount)>,
    wanted: impl Iterator<Item = (LimitId, Scale, Amount)>,
) -> Vec<ReservedFloor> {
    let mut floors: BTreeMap<LimitId, ReservedFloor> = BTreeMap::new();
    // The ledger stores an active limit in the units of the policy.
    for (limit, scale, amount) in reserved.chain(wanted) {
        if amount == Amount::ZERO {
            continue;
        }
        floors
            .entry(limit)
            .and_modify(|floor| floor.amount = floor.amount.max(amount))
            .or_insert(ReservedFloor {
                limit,
                scale,
                amount,
            });
    }
    floors.into_values().collect()
}

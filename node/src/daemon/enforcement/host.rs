//! Performs the decisions about this host's limits: writes to the kernel and to the state file.

use std::{collections::BTreeMap, time::Duration};

use tracing::{error, info, warn};
use weir_coord::broken;
use weir_coord_core::{
    follower::Grant,
    host::{FirstGrant, Host, Preparation, SavedFloor},
};
use weir_loader::{Dataplane, DataplaneError, GrantRequest, InstallOutcome, PreparedTables};
use weir_model::{
    Amount, HotKey, Limit, LimitId, Nanos, NodeId, Policy, PolicyDocument, PolicyVersion, Term,
};

use super::{
    staging::{Staging, StagingError},
    trace::PolicyTrace,
};
use crate::daemon::{
    known::Known, observation::Observation, rates::LocalRates, state_file::StateFile,
};

/// The kernel's maps and the state file, with what the daemon reads from the kernel.
pub(super) struct LocalHost {
    pub(super) node: NodeId,
    /// `None` without interfaces. Such a host accepts every policy and grant, and uses none.
    pub(super) dataplane: Option<Dataplane>,
    pub(super) state_file: StateFile,
    pub(super) rates: LocalRates,
    pub(super) observation: Observation,
    pub(super) known: Known,
    /// The tables of the prepared policy, until something overwrites them.
    prepared: Option<(PolicyDocument, PreparedTables)>,
    pub(super) staging: Staging,
    /// The next policy, while its preparation waits for lists.
    pub(super) awaited: Option<PolicyVersion>,
    /// True until the changed lists of the active policy are in force, or refused.
    has_changed_lists: bool,
    /// The saved policy before the latest change.
    former: Option<(PolicyVersion, String)>,
    /// The span of the latest policy that is not active yet.
    trace: Option<(PolicyVersion, PolicyTrace)>,
}

/// Returns the expiry that the kernel gets. It only differs from the lease's in a build with a broken rule.
fn kernel_expiry(expires: Nanos) -> Nanos {
    const LONG_AFTER: Duration = Duration::from_secs(3_600);
    if broken::leases_are_endless() {
        expires + LONG_AFTER
    } else {
        expires
    }
}

fn grant_request(grant: &Grant) -> GrantRequest {
    GrantRequest {
        limit: grant.limit,
        amount: grant.amount,
        floor: grant.floor,
        expires: kernel_expiry(grant.expires),
    }
}

/// Returns true if keys of limits with `keep` get their share before this host has read the roster, as after a reboot.
fn keeps_key_shares(state_file: &StateFile) -> bool {
    state_file.members() > 0 && !state_file.has_given_up()
}

impl LocalHost {
    pub(super) fn new(node: NodeId, dataplane: Option<Dataplane>, state_file: StateFile) -> Self {
        Self {
            node,
            known: Known::new(
                dataplane.as_ref(),
                state_file.directory(),
                weir_loader::now(),
            ),
            dataplane,
            state_file,
            rates: LocalRates::new(),
            observation: Observation::new(weir_loader::now()),
            prepared: None,
            staging: Staging::default(),
            awaited: None,
            has_changed_lists: false,
            former: None,
            trace: None,
        }
    }

    /// Looks for changes in the lists of the active policy.
    pub(super) fn check_lists(&mut self, active: &PolicyDocument) {
        if self.dataplane.is_some() {
            self.has_changed_lists |= self.state_file.lists.check_files(&active.policy);
        }
    }

    /// Puts the changed lists of the active policy in force once they are built, and then copies them to the second side.
    pub(super) fn follow_lists(&mut self, active: &PolicyDocument) {
        if self.has_changed_lists {
            let loaded = self.load(active, &[]);
            self.has_changed_lists = matches!(loaded, Ok(false));
            if let Err(error) = loaded {
                error!(%error, "cannot enforce the changed lists here; keeping the previous ones");
            }
        } else if let Some(dataplane) = &mut self.dataplane
            && self.prepared.is_none()
        {
            self.staging.mirror(dataplane);
        }
    }

    /// Removes the limits of another fleet.
    pub(super) fn remove_limits(&mut self) -> Result<(), DataplaneError> {
        self.prepared = None;
        self.staging.activated();
        let remove = |maps: &mut Dataplane| maps.activate(&Policy::default(), PolicyVersion(0));
        self.dataplane.as_mut().map_or(Ok(()), remove)
    }

    /// Writes a policy beside the active one, unless it is there. Returns false while its lists are not ready.
    pub(super) fn write(&mut self, document: &PolicyDocument) -> Result<bool, StagingError> {
        // After a restore of ZooKeeper a version may have another text.
        let is_this = |(prepared, _): &(PolicyDocument, _)| {
            prepared.version == document.version && prepared.text == document.text
        };
        let Some(dataplane) = &mut self.dataplane else {
            return Ok(true);
        };
        if self.prepared.as_ref().is_some_and(is_this) {
            return Ok(true);
        }
        if self.staging.is_taken(document.version) {
            return Ok(false);
        }
        self.prepared = None;
        dataplane.set_keeps_key_shares(keeps_key_shares(&self.state_file));
        let tables = (self.staging).write(document, &mut self.state_file.lists, dataplane)?;
        self.prepared = tables.map(|tables| (document.clone(), tables));
        Ok(self.prepared.is_some())
    }

    /// Activates a policy, prepared or not, whose new buckets begin with `first`. Returns false while its lists are not
    /// ready.
    fn load(
        &mut self,
        document: &PolicyDocument,
        first: &[FirstGrant],
    ) -> Result<bool, StagingError> {
        if !self.write(document)? {
            return Ok(false);
        }
        if let Some(((_, tables), dataplane)) = self.prepared.take().zip(self.dataplane.as_mut()) {
            let first = first.iter();
            let first = Vec::from_iter(first.map(|one| (grant_request(&one.grant), one.tokens)));
            dataplane.start_buckets(&tables, &first)?;
            dataplane.activate_prepared(&document.policy, tables)?;
            self.staging.activated();
        }
        Ok(true)
    }

    /// Gives the keyed limits of the active policy the shares that this host has now.
    fn update_key_shares(&mut self, active: &PolicyDocument) -> Result<(), DataplaneError> {
        let Some(dataplane) = &mut self.dataplane else {
            return Ok(());
        };
        dataplane.set_keeps_key_shares(keeps_key_shares(&self.state_file));
        dataplane.update_key_shares(&active.policy)
    }

    /// Ends the span of a policy.
    fn end_trace(&mut self, version: PolicyVersion, is_in_force: bool) {
        if let Some((_, trace)) = self.trace.take_if(|(traced, _)| *traced == version) {
            trace.end(is_in_force);
        }
    }

    fn trace(&mut self, version: PolicyVersion) -> &PolicyTrace {
        self.trace.take_if(|(traced, _)| *traced != version);
        let begin = || (version, PolicyTrace::begin(self.node, version));
        &self.trace.get_or_insert_with(begin).1
    }
}

impl Host for LocalHost {
    fn held(&self, limit: &Limit) -> Grant {
        let held = self.dataplane.as_ref().map(|maps| maps.held(limit.id));
        match held.unwrap_or(Ok(None)) {
            Ok(Some(held)) => Grant {
                limit: limit.id,
                amount: held.amount,
                floor: held.floor,
                expires: held.expires,
            },
            Ok(None) => Grant::floor(limit.id, Amount::ZERO),
            Err(error) => {
                error!(%error, limit = limit.name, "could not read the limit's grant from the kernel");
                Grant::floor(limit.id, limit.budget)
            }
        }
    }

    fn install(&mut self, grants: &[Grant]) -> Option<Vec<Grant>> {
        let Some(dataplane) = &mut self.dataplane else {
            return Some(grants.to_vec());
        };
        let requests = Vec::from_iter(grants.iter().map(grant_request));
        let outcomes = match dataplane.install(&requests) {
            Ok(outcomes) => outcomes,
            Err(error) => {
                error!(%error, "could not install the grants, or only some of them");
                return None;
            }
        };
        let mut installed = Vec::with_capacity(grants.len());
        for (grant, outcome) in grants.iter().zip(&outcomes) {
            match outcome {
                InstallOutcome::Installed { .. } => installed.push(*grant),
                outcome => warn!(limit = %grant.limit, ?outcome, "the kernel refused a grant"),
            }
        }
        Some(installed)
    }

    fn fill(&mut self, limits: &[LimitId]) {
        if let Some(Err(error)) = self.dataplane.as_ref().map(|maps| maps.fill(limits)) {
            error!(%error, "could not fill the buckets of the new limits");
        }
    }

    fn hot_keys(&self) -> Vec<HotKey> {
        self.dataplane
            .iter()
            .flat_map(Dataplane::hot_keys)
            .collect()
    }

    fn set_hot_keys(&mut self, hot: &[HotKey]) -> bool {
        let set = self
            .dataplane
            .as_mut()
            .map_or(Ok(()), |maps| maps.set_hot_keys(hot));
        if let Err(error) = &set {
            error!(%error, "could not set the hot keys; will retry");
        }
        set.is_ok()
    }

    fn has_unleased_share(&self) -> bool {
        self.dataplane
            .as_ref()
            .is_some_and(Dataplane::has_unleased_share)
    }

    fn set_unleased_share(&mut self, has_share: bool, active: Option<&PolicyDocument>) -> bool {
        // The prepared policy was compiled for the former value.
        self.prepared = None;
        let Some(dataplane) = &mut self.dataplane else {
            return true;
        };
        dataplane.set_unleased_share(has_share);
        let Some(active) = active else {
            return true;
        };
        match self.update_key_shares(active) {
            Ok(()) => {
                info!(has_share, "changed this host's share for keyed limits");
                true
            }
            Err(error) => {
                error!(%error, has_share, "could not change this host's share for keyed limits");
                if let Some(dataplane) = &mut self.dataplane {
                    dataplane.set_unleased_share(!has_share);
                }
                false
            }
        }
    }

    fn prepare(&mut self, next: &PolicyDocument) -> Preparation {
        let PolicyDocument {
            version,
            text,
            policy,
        } = next;
        // While the lists are built, this is called in each tick.
        let is_repeated = self.awaited.take() == Some(*version);
        if !is_repeated && let Err(error) = self.state_file.reserve_space(*version, text) {
            error!(%version, %error, "could not save the next policy; will retry");
            return Preparation::Postponed;
        }
        let Some(active) = self.dataplane.as_ref().map(Dataplane::active_policy) else {
            return Preparation::Done;
        };
        let preparing = (*version > active && !is_repeated).then(|| self.trace(*version).prepare());
        let written = self.write(next);
        drop(preparing);
        match written {
            Ok(true) => {
                info!(%version, limits = policy.limits.len(), "policy ready");
                Preparation::Done
            }
            Ok(false) => {
                self.awaited = Some(*version);
                Preparation::Postponed
            }
            Err(error) => {
                error!(%version, %error, "the next policy cannot be enforced here");
                self.end_trace(*version, false);
                Preparation::Refused
            }
        }
    }

    fn activate(&mut self, document: &PolicyDocument, first: &[FirstGrant]) -> bool {
        let PolicyDocument {
            version, policy, ..
        } = document;
        let traced = self.trace.as_ref().filter(|(traced, _)| traced == version);
        let activating = traced.map(|(_, trace)| trace.activate());
        let activated = self.load(document, first);
        drop(activating);
        if matches!(activated, Ok(false)) {
            info!(%version, "the policy waits for its lists; keeping the previous one");
            return false;
        }
        self.end_trace(*version, activated.is_ok());
        if let Err(error) = activated {
            error!(%version, %error, "cannot enforce the policy here; keeping the previous one");
            return false;
        }
        info!(%version, limits = policy.limits.len(), "policy in force");
        self.awaited.take_if(|awaited| awaited == version);
        self.rates.set_policy(policy);
        self.observation.set_policy(policy);
        if let Some(dataplane) = &self.dataplane {
            self.known.set_policy(policy, dataplane, weir_loader::now());
        }
        true
    }

    fn save_policy(&mut self, policy: &PolicyDocument) -> bool {
        let PolicyDocument { version, text, .. } = policy;
        self.trace(*version);
        let former = self.state_file.policy();
        let saved = self.state_file.set_policy(*version, text);
        match &saved {
            Ok(()) => self.former = former,
            Err(error) => {
                error!(%version, %error, "could not save the policy, so it is not enforced; will retry");
                self.end_trace(*version, false);
            }
        }
        saved.is_ok()
    }

    fn restore_saved_policy(&mut self) {
        self.state_file.restore_policy(self.former.take());
    }

    fn save_term(&mut self, term: Term) -> Term {
        self.state_file.set_term(term);
        self.state_file.term()
    }

    fn reset_term(&mut self, term: Term) {
        self.state_file.reset_term(term);
    }

    fn save_membership(&mut self, is_member: bool) {
        if is_member != self.state_file.is_member() {
            info!(is_member, "membership changed");
            self.state_file.set_member(is_member);
        }
    }

    fn saved_members(&self) -> u32 {
        self.state_file.members()
    }

    fn save_members(&mut self, members: u32, active: Option<&PolicyDocument>) {
        let has_ended = members == 0;
        self.state_file.set_members(members);
        let has_kept_keys = |active: &&PolicyDocument| {
            active
                .policy
                .limits
                .iter()
                .any(|limit| limit.per.is_some() && limit.is_kept())
        };
        if has_ended {
            // It was compiled for a member.
            self.prepared = None;
        }
        if let Some(active) = active.filter(|_| has_ended).filter(has_kept_keys)
            && let Err(error) = self.update_key_shares(active)
        {
            error!(%error, "could not end this host's kept share of keyed limits");
        }
    }

    fn saved_membership_end(&self) -> Nanos {
        self.state_file.membership_end()
    }

    fn save_membership_end(&mut self, end: Nanos) {
        self.state_file.set_membership_end(end);
    }

    fn enforced_membership_end(&self) -> Nanos {
        let in_kernel = self.dataplane.as_ref().map(Dataplane::membership_end);
        in_kernel.unwrap_or_else(|| self.state_file.membership_end())
    }

    fn enforce_membership_end(&mut self, end: Nanos) -> bool {
        if let Some(dataplane) = &mut self.dataplane
            && let Err(error) = dataplane.set_membership_end(end)
        {
            error!(%error, "could not change the end of the membership lease; will retry");
            return false;
        }
        true
    }

    fn saved_floors(&self) -> &BTreeMap<LimitId, SavedFloor> {
        self.state_file.floors()
    }

    fn save_floors(&mut self, floors: BTreeMap<LimitId, SavedFloor>) -> bool {
        self.state_file.set_floors(floors)
    }

    fn has_given_up(&self) -> bool {
        self.state_file.has_given_up()
    }

    fn save_given_up(&mut self, has_given_up: bool) -> bool {
        self.state_file.set_given_up(has_given_up)
    }
}

//! This host's limits: the core decides about them, and [`LocalHost`] writes them to the kernel and to the disk.

mod host;
mod joining;
mod staging;
#[cfg(test)]
mod tests;
mod trace;

use std::{io, time::Duration};

use tracing::{error, info};
use weir_coord::{broken, zookeeper::SavedTrial};
use weir_coord_core::{
    demand::Rates,
    follower::{Follower, Grant},
    host::{Host, HostConfig, HostLimits},
    member::{HostUpdate, Memory},
    pace::Pace,
};
use weir_language::Scope;
use weir_loader::Dataplane;
use weir_model::{
    Incarnation, Limit, LimitId, Nanos, NodeId, PolicyDocument, PolicyVersion, Term,
    message::{FromNode, ToNode},
    prefix::Prefix,
};

use super::{
    arms,
    known::Known,
    lists::Lists,
    observation::{Excess, Observation},
    state_file::{LocalTrial, StateFile},
};
use crate::judging::PendingTallies;
use host::LocalHost;

/// The limits that this host enforces.
pub struct Enforcement {
    scope: Scope,
    limits: HostLimits,
    host: LocalHost,
}

impl Enforcement {
    /// Takes over the limits that the kernel enforces, or the policy from before a reboot. A host without
    /// interfaces has no `dataplane`: it follows the protocol, and holds nothing.
    pub fn new(node: NodeId, dataplane: Option<Dataplane>, state_file: StateFile) -> Self {
        Self::within(Scope::Fleet, node, dataplane, state_file)
    }

    /// Waits only briefly for the disk from now on, as a member of a fleet has to.
    pub const fn stop_waiting_for_disk(&mut self) {
        self.host.state_file.stop_waiting();
    }

    /// Returns true while the saved state cannot be written in time.
    pub const fn has_bad_disk(&self) -> bool {
        self.host.state_file.is_outdated()
    }

    /// Saves what is still due, and returns the kernel's maps.
    pub fn into_dataplane(mut self) -> Option<Dataplane> {
        self.host.state_file.flush();
        self.host.dataplane
    }

    /// As [`Self::new`], for a host that shares its limits with no other.
    pub fn alone(node: NodeId, dataplane: Option<Dataplane>, mut state_file: StateFile) -> Self {
        state_file.set_alone();
        Self::within(Scope::OneHost, node, dataplane, state_file)
    }

    fn within(
        scope: Scope,
        node: NodeId,
        dataplane: Option<Dataplane>,
        state_file: StateFile,
    ) -> Self {
        let config = HostConfig {
            node,
            rules: broken::rules(),
            is_alone: scope == Scope::OneHost,
            continues_as_member: state_file.is_member()
                && dataplane
                    .as_ref()
                    .is_some_and(|maps| maps.active_policy() != PolicyVersion(0)),
        };
        let saved = state_file.policy();
        let saved = saved.and_then(|(version, text)| parse(scope, version, &text));
        let mut host = LocalHost::new(node, dataplane, state_file);
        let limits = HostLimits::new(config, saved, &mut host, weir_loader::now());
        host.staging.stop_waiting();
        Self {
            scope,
            limits,
            host,
        }
    }

    /// Returns the kind of fleet that its limits are for.
    pub const fn scope(&self) -> Scope {
        self.scope
    }

    /// Returns the active policy.
    pub const fn policy(&self) -> Option<&PolicyDocument> {
        self.limits.policy()
    }

    /// Returns the version of the active policy; 0 if there is none.
    pub fn policy_version(&self) -> PolicyVersion {
        self.limits.policy_version()
    }

    /// Returns the protocol state of this incarnation; `None` until the node has registered.
    pub const fn follower(&self) -> Option<&Follower> {
        self.limits.follower()
    }

    /// Returns this host's prefix lists.
    pub(super) const fn lists(&self) -> &Lists {
        &self.host.state_file.lists
    }

    /// Returns the kernel's maps; `None` on a host without interfaces.
    pub const fn dataplane(&self) -> Option<&Dataplane> {
        self.host.dataplane.as_ref()
    }

    /// Returns the kernel's maps for the writes of bans, which do not depend on the policy.
    pub(super) const fn dataplane_mut(&mut self) -> Option<&mut Dataplane> {
        self.host.dataplane.as_mut()
    }

    /// Returns what the kernel holds of a limit. If that cannot be read, returns the whole budget.
    pub fn held_of(&self, limit: &Limit) -> Grant {
        self.host.held(limit)
    }

    /// Makes a host alone the owner of its limits, in the only incarnation and term that it needs.
    pub fn start_alone(&mut self, incarnation: Incarnation, term: Term) {
        let now = weir_loader::now();
        self.limits.set_alone(&mut self.host, now);
        self.limits
            .start_incarnation(incarnation, term, Duration::ZERO, &self.host, now);
    }

    /// Applies a change that this node's part in the fleet returned.
    pub fn update(&mut self, update: HostUpdate) {
        if let HostUpdate::StartIncarnation {
            incarnation, term, ..
        } = &update
        {
            self.give_up_local_limits();
            if self.limits.follower().is_none() {
                info!(%incarnation, %term, "registered");
            }
        }
        self.limits
            .update(update, &mut self.host, weir_loader::now());
    }

    /// Saves the newest records of ZooKeeper, if they have changed.
    pub fn save_memory(&mut self, memory: Memory) {
        self.host.state_file.set_memory(memory);
    }

    /// Handles a message from the leader. Passes the answers to `reply`.
    pub fn receive(&mut self, message: ToNode, reply: impl FnMut(FromNode)) {
        self.limits.handle(message, weir_loader::now());
        self.perform(reply);
    }

    /// Sets the pace of the host's clock, which holds since `since`.
    pub fn set_pace(&mut self, pace: Pace, since: Nanos) {
        self.limits.set_pace(pace, since, weir_loader::now());
        // This causes no messages.
        self.perform(drop);
    }

    fn perform(&mut self, reply: impl FnMut(FromNode)) {
        let commands = std::iter::from_fn(|| {
            let command = self.limits.poll_command()?;
            Some(
                self.limits
                    .perform(command, &mut self.host, weir_loader::now()),
            )
        });
        commands.flatten().for_each(reply);
    }

    /// Returns a policy that this host has received, if it still knows it.
    pub fn document(&self, version: PolicyVersion) -> Option<&PolicyDocument> {
        self.limits.document(version)
    }

    /// Parses a stored limits file, unless this host knows that version. Returns `None` if it is not valid.
    pub fn parse(&self, version: PolicyVersion, text: &str) -> Option<PolicyDocument> {
        let known = self.document(version);
        let known = known.filter(|known| *known.text == *text);
        known.cloned().or_else(|| parse(self.scope, version, text))
    }

    /// Handles the active policy that ZooKeeper reports.
    pub fn follow_policy(&mut self, reported: PolicyDocument) {
        self.limits
            .follow_policy(reported, &mut self.host, weir_loader::now());
    }

    /// Prepares a policy, so that a leader can activate it at any time.
    pub fn prepare_policy(&mut self, next: PolicyDocument) {
        self.limits.prepare_policy(next, &mut self.host);
    }

    /// Activates a policy. If that fails, [`Self::retry_policy`] tries again.
    pub fn set_policy(&mut self, next: PolicyDocument) {
        self.limits
            .set_policy(next, &mut self.host, weir_loader::now());
    }

    /// Drops the failed policy: the operator was told that it failed, so it must not become active later.
    pub fn drop_failed_policy(&mut self) {
        self.limits.drop_failed_policy();
    }

    /// Retries a failed policy once its pause is over. Returns true if it is active now.
    pub fn retry_policy(&mut self) -> bool {
        self.limits.retry_policy(&mut self.host, weir_loader::now())
    }

    /// Writes a policy beside the active one, for a host alone. Returns false while its lists are not ready.
    ///
    /// # Errors
    ///
    /// The reason why the kernel refuses it.
    pub fn stage_policy(&mut self, next: &PolicyDocument) -> Result<bool, String> {
        self.host.write(next).map_err(|error| error.to_string())
    }

    /// Goes on with all that has waited for the building of lists. Call it in each tick.
    pub fn follow_lists(&mut self) {
        if self.host.awaited.is_some() {
            self.limits.retry_preparation(&mut self.host);
        }
        if let Some(active) = self.limits.policy() {
            self.host.follow_lists(active);
        }
    }

    /// Retries what could not be saved or prepared, and looks for changed lists. Call it about once a second.
    pub fn retry_persisting(&mut self) {
        self.host.state_file.retry_persisting();
        if let Some(active) = self.limits.policy() {
            self.host.check_lists(active);
        }
        self.limits.retry_preparation(&mut self.host);
    }

    /// Adds the packets that the kernel has counted for experiments. Call it about once a second.
    pub fn tally_arms(&mut self, tallies: &PendingTallies) {
        let Some(dataplane) = &mut self.host.dataplane else {
            return;
        };
        match dataplane.take_split_counts() {
            Ok(counts) => {
                for (key, tally) in counts.iter().map(arms::tally) {
                    tallies.add(key, tally);
                }
            }
            Err(error) => error!(%error, "could not read the counts of experiments"),
        }
    }

    /// Returns the saved policy, which a restart would activate.
    pub fn saved_policy(&self) -> Option<(PolicyVersion, String)> {
        self.host.state_file.policy()
    }

    /// Returns the saved records of ZooKeeper.
    pub const fn saved_memory(&self) -> Option<&Memory> {
        self.host.state_file.memory()
    }

    /// Returns the saved trial of a host alone.
    pub fn saved_trial(&self) -> Option<LocalTrial> {
        self.host.state_file.trial()
    }

    /// Saves a trial, or that there is none.
    ///
    /// # Errors
    ///
    /// The error of the file system. The saved state is unchanged then.
    pub fn save_trial(&mut self, trial: Option<LocalTrial>) -> io::Result<()> {
        let saved = self.host.state_file.set_trial(trial);
        if let Err(error) = &saved {
            error!(%error, "could not save the state of the trial");
        }
        saved
    }

    /// Returns the saved trial of the fleet.
    pub const fn saved_fleet_trial(&self) -> Option<&SavedTrial> {
        self.host.state_file.fleet_trial()
    }

    /// Saves the trial of the fleet, if it has changed.
    pub fn save_fleet_trial(&mut self, trial: Option<&SavedTrial>) {
        self.host.state_file.set_fleet_trial(trial);
    }

    /// Processes the packet samples since the last tick, and retries a failed change of the unleased share.
    pub fn process_samples(&mut self) {
        self.limits.retry_unleased_share(&mut self.host);
        self.limits
            .sync_kept_shares(&mut self.host, weir_loader::now());
        let LocalHost {
            observation,
            known,
            dataplane,
            ..
        } = &mut self.host;
        let policy = self.limits.policy().map(|active| &active.policy);
        if let Some(dataplane) = dataplane {
            let samples = observation.tick(dataplane, policy, weir_loader::now());
            if let Some(policy) = policy {
                known.tick(&samples, policy, dataplane);
            }
        }
    }

    /// Returns the keys that exceed a limit with `ban_for`, once a second. Call it after [`Self::process_samples`].
    pub(super) fn poll_excesses(&mut self, now: Nanos) -> Option<Vec<Excess>> {
        let policy = &self.limits.policy()?.policy;
        let detector = self.host.observation.excesses_mut();
        detector.poll(policy, self.host.known.sources(), now)
    }

    /// Lets the excesses of some keys begin anew.
    pub(super) fn forget_excesses(&mut self, is_selected: impl Fn(Prefix) -> bool) {
        self.host.observation.excesses_mut().forget(is_selected);
    }

    /// Stops the sampling of packets, since nobody will process them, and saves what was learned from them.
    pub fn stop_sampling(&mut self) {
        if let Some(dataplane) = &mut self.host.dataplane {
            self.host.observation.stop(dataplane);
        }
        self.host.known.stop();
    }

    /// Returns the sources that limits with `prefer` know.
    pub(super) const fn known(&self) -> &Known {
        &self.host.known
    }

    /// Returns the results of packet sampling.
    pub(super) const fn observation(&self) -> &Observation {
        &self.host.observation
    }

    /// Returns this tick's report; `None` if none is due, or before the node has registered.
    pub fn report(&mut self) -> Option<FromNode> {
        // Until it has registered, a host that was alone keeps its limits.
        self.limits.follower()?;
        // A host becomes a member with its first report.
        if !self.give_up_local_limits() {
            return None;
        }
        let now = weir_loader::now();
        if !self.limits.begin_report(now) {
            return None;
        }
        let hot = self.host.hot_keys();
        let LocalHost {
            dataplane,
            state_file,
            rates,
            observation,
            known,
            ..
        } = &mut self.host;
        let policy = self.limits.policy().map(|active| &active.policy);
        let counters = policy.zip(dataplane.as_ref()).map(|(policy, dataplane)| {
            let count = |limits: &[LimitId]| dataplane.count_all(limits);
            rates.read(policy, &hot, now, count)
        });
        let mut report = self.limits.report(now, &counters.unwrap_or_default())?;
        for row in &mut report.limits {
            row.usual = known.sources().usual(row.limit);
        }
        report.lists = state_file.lists.report().to_vec();
        if let Some(policy) = policy {
            let offered = |id| rates.of(id).offered;
            let leader = report.seen.term;
            report.heavy = observation.heavy_keys(leader, policy, &hot, offered, now);
        }
        Some(FromNode::Report(report))
    }

    /// Returns this host's rates for a limit, between the two latest readings: two ticks for a limit with a
    /// lease, at most a few seconds for others.
    pub fn rates(&self, limit: LimitId) -> Rates {
        self.host.rates.of(limit)
    }

    /// Returns true if every shared limit has an active grant or a kept share.
    pub fn has_grants_or_kept_shares(&self, now: Nanos) -> bool {
        let limits = self
            .policy()
            .into_iter()
            .flat_map(|active| &active.policy.limits);
        limits.filter(|limit| limit.is_leased()).all(|limit| {
            let held = self.held_of(limit);
            let has_kept_share =
                limit.is_kept() && self.host.saved_members() > 0 && held.floor.rate.0 > 0;
            has_kept_share
                || (now < held.expires && held.expires != Nanos::NEVER && self.follower().is_some())
        })
    }

    /// Returns true if all shared limits have an active grant; `None` if this host enforces none.
    pub fn has_grants(&self, now: Nanos) -> Option<bool> {
        self.dataplane()?;
        let mut held = self.follower()?.held().peekable();
        held.peek()?;
        Some(held.all(|grant| now < grant.expires && grant.expires != Nanos::NEVER))
    }
}

/// Parses a stored limits file, and logs its problems.
fn parse(scope: Scope, version: PolicyVersion, text: &str) -> Option<PolicyDocument> {
    let parsed = scope.parse(text);
    for problem in parsed.as_ref().err().into_iter().flatten() {
        error!(%version, "the limits document has a problem: {problem}");
    }
    Some(PolicyDocument {
        version,
        text: text.into(),
        policy: parsed.ok()?,
    })
}

//! The replies that need more than a [`View`].

use std::net::IpAddr;

use tokio::sync::oneshot;
use weir_coord::{
    fleet::Fleet,
    zookeeper::{old_members, problem_of_old_hosts},
};
use weir_model::{Limit, PolicyVersion};
use weir_proto::admin::v1;

use super::{conditions::rejected_files, metrics::Snapshot, view::View};
use crate::daemon::Daemon;

impl Daemon {
    pub(in crate::daemon) fn view(&self) -> View<'_> {
        View {
            node_info: &self.node_info,
            enforcement: &self.enforcement,
            mode: &self.mode,
            clock: &self.clock,
            traffic_history: &self.traffic_history,
            bans: &self.bans,
        }
    }

    /// Returns this host's part of `weir status`.
    pub(in crate::daemon) fn status(&self) -> v1::StatusReply {
        let mut status = v1::StatusReply {
            trial: self.trial(),
            interfaces: self.interfaces(),
            interface_problems: self.attachments.problems(),
            rejected_files: rejected_files(),
            ..self.view().status()
        };
        let Some(mode) = self.mode.in_fleet() else {
            status.revision_problems.extend(self.lost_policy_problem());
            return status;
        };
        let name = &self.node_info.name;
        let (requests_version, is_unreadable) = mode.services.requests.latest_version();
        // Release 0.8.0 tests this.
        status.requests_version = Some(requests_version);
        status.has_unreadable_requests = is_unreadable;
        status.fleet_id = (mode.services.home.id().map(|id| id.to_string())).unwrap_or_default();
        let gates = mode.services.gates.iter();
        let old_gate = gates.filter(|gates| gates.old.is_refusing());
        let old_gate = old_gate.map(|_| format!("{name} (its gate)"));
        let old_daemons = old_members(mode.fleet.live().iter().map(|live| &live.record));
        status.old_programs = problem_of_old_hosts(old_daemons.chain(old_gate)).unwrap_or_default();
        let of_trial = mode.trial_watch.problem(name, self.clock.steady());
        status.revision_problems = Vec::from_iter(of_trial.into_iter().chain(self.slot_problems()));
        status
    }

    /// Returns the problem of a host alone whose kernel has limits that its state directory lacks.
    fn lost_policy_problem(&self) -> Option<String> {
        let in_kernel = self.enforcement.dataplane()?.active_policy();
        (in_kernel != PolicyVersion(0) && self.enforcement.policy().is_none()).then(|| {
            format!(
                "the kernel enforces revision {in_kernel} until the next reboot, but the daemon cannot use its \
                 saved file; run `weir apply FILE`"
            )
        })
    }

    /// Explains the treatment of a source's packets.
    pub(in crate::daemon) fn explain(&self, source: IpAddr, shows_arms: bool) -> v1::ExplainReply {
        let mut reply = self.view().explain(source, shows_arms);
        let traffic = self
            .mode
            .in_fleet()
            .and_then(|mode| mode.services.traffic.as_ref());
        (reply.management).extend(traffic.iter().flat_map(|traffic| traffic.describe(source)));
        reply
    }

    /// Sends the metrics, which another thread formats.
    pub(in crate::daemon) fn send_metrics(&self, reply_to: oneshot::Sender<String>) {
        let services = self.mode.in_fleet().map(|mode| &mode.services);
        let discovered = services.map(|services| services.discovered.borrow().clone());
        let experiments = services.map(|services| services.judging.local());
        let of_world = services.map(|services| services.requests.world().metrics());
        let snapshot = Snapshot::take(
            &self.view(),
            &self.attachments,
            (&self.ticks, self.outages.counts()),
            discovered.unwrap_or_default(),
            experiments.unwrap_or_default(),
        );
        tokio::task::spawn_blocking(move || {
            let _ = reply_to.send(snapshot.text() + &of_world.unwrap_or_default());
        });
    }

    /// Returns the revision that is on trial, as far as this node knows.
    pub(in crate::daemon) fn trial(&self) -> Option<v1::Version> {
        let now = self.clock.steady();
        let trial = self.mode.countdown(now)?;
        Some(v1::Version {
            version: trial.version().0,
            in_force: true,
            confirm_within_ms: Some(weir_model::time::millis(trial.left(now))),
            ..v1::Version::default()
        })
    }

    /// Returns the interfaces to protect, for operators.
    fn interfaces(&self) -> Vec<v1::Interface> {
        let states = self.attachments.states().into_iter();
        states
            .map(|state| v1::Interface {
                name: state.name,
                mode: state.hook.name().to_owned(),
                is_enforced: state.condition == weir_loader::Condition::Protected,
                reason: state.reason,
            })
            .collect()
    }

    /// Returns an error while this host is not ready. Missing interfaces do not count: limits hold on the
    /// others. A host alone grants itself its share. A host without interfaces only has to be a member.
    pub(in crate::daemon) fn readiness(&self) -> Result<(), &'static str> {
        if self.attachments.has_lost_program() {
            return Err(
                "the program was removed from an interface; the next start attaches it again\n",
            );
        }
        if self.mode.fleet().is_some_and(Fleet::is_removed) {
            return Err(
                "the host is not a member of its fleet: it was removed; restart weir-node to join again\n",
            );
        }
        if let (None, Some(fleet)) = (self.enforcement.dataplane(), self.mode.fleet()) {
            let mut members = fleet.members().iter();
            let is_member = members.any(|member| member.node == self.node_info.node);
            return is_member
                .then_some(())
                .ok_or("the host is not a member of its fleet\n");
        }
        let Some(active) = self.enforcement.policy() else {
            return Err("no policy is active\n");
        };
        // After a boot the kernel has no grant at all.
        let needs_grants = self.mode.fleet().is_some()
            && active.policy.limits.iter().any(|limit| limit.is_leased());
        let now = weir_loader::now();
        let has_kept_shares = || {
            active.policy.limits.iter().any(Limit::is_kept)
                && self.enforcement.has_grants_or_kept_shares(now)
        };
        match self.enforcement.has_grants(now).unwrap_or(!needs_grants) || has_kept_shares() {
            true => Ok(()),
            false => Err("the host is on its floors: it has no grants from a leader\n"),
        }
    }
}

//! The region's portion of the packet limits, which the leader stamps on the limits in force.
//!
//! No other version can follow during a trial, so a changed portion waits for its end.

use std::{mem, sync::Arc, time::Duration};

use tokio::{
    sync::oneshot::{self, error::TryRecvError},
    time::{Instant, timeout},
};
use tonic::Status;
use weir_coord::{
    fleet::Fleet,
    zookeeper::{COMMANDS_MAX, PolicyError, StoredWorld, ZooKeeperHandle},
};
use weir_coord_core::leader::PortionDelay;
use weir_model::{Policy, PolicyVersion, Term, names::join_names};

use super::Portions;
use crate::rpc::{DaemonRequest, versions};

/// Pause after a failed attempt. Attempts go on for as long as this node leads.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Time for which an attempt waits until its version is active. Deferred requests go ahead after it.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(2);
/// The state of a change that needs no operator.
const UNDER_WAY: &str = "the packet limits with the new portion are coming into force";

/// The version that has the latest portion.
type Stamped = Result<PolicyVersion, PolicyError>;

/// The facts for which the result of an attempt holds.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Situation {
    term: Term,
    version: PolicyVersion,
    is_on_trial: bool,
    /// The revision of the portion; `None` in a fleet that has left its world.
    portion: Option<u64>,
}

/// The leader's attempts to stamp the limits in force, one at a time.
#[derive(Default)]
pub(crate) struct PacketPortion {
    running: Option<(Situation, oneshot::Receiver<Stamped>)>,
    finished: Option<(Situation, Stamped, Instant)>,
    /// Changes of operators, which would conflict with the running attempt. Beyond [`COMMANDS_MAX`] they do not wait.
    deferred: Vec<DaemonRequest>,
    /// Each change that is under way holds a clone.
    changes: Arc<()>,
}

impl PacketPortion {
    /// Runs an operator's change. No attempt starts meanwhile, since it would replace the version that the change expects.
    pub(crate) fn spawn_change(&self, change: impl Future<Output = ()> + Send + 'static) {
        let under_way = Arc::clone(&self.changes);
        tokio::spawn(async move {
            change.await;
            drop(under_way);
        });
    }

    /// Returns a request, unless it has to wait for the running attempt.
    pub(crate) fn defer(&mut self, request: DaemonRequest) -> Option<DaemonRequest> {
        let is_change = matches!(
            request,
            DaemonRequest::Apply(..) | DaemonRequest::Rollback(..)
        );
        if is_change && self.running.is_some() && self.deferred.len() < COMMANDS_MAX {
            self.deferred.push(request);
            return None;
        }
        Some(request)
    }

    /// Takes the result of an attempt that has ended, and returns the requests that have waited for it.
    pub(crate) fn take_deferred(&mut self) -> Vec<DaemonRequest> {
        if let Some((situation, result)) = &mut self.running {
            match result.try_recv() {
                Ok(stamped) => self.finished = Some((*situation, stamped, Instant::now())),
                Err(TryRecvError::Empty) => return Vec::new(),
                Err(TryRecvError::Closed) => {}
            }
        }
        self.running = None;
        mem::take(&mut self.deferred)
    }

    /// Returns the last result for a situation, and starts an attempt if one is due.
    fn follow(&mut self, situation: Situation, zookeeper: &ZooKeeperHandle) -> Option<&Stamped> {
        let finished = self
            .finished
            .as_ref()
            .filter(|(known, ..)| *known == situation);
        let is_due = finished.is_none_or(|(_, stamped, at)| {
            !situation.is_settled(stamped) && at.elapsed() >= RETRY_PAUSE
        });
        let is_idle = self.running.is_none() && Arc::strong_count(&self.changes) == 1;
        if is_due && is_idle {
            let (mut sender, result) = oneshot::channel();
            let attempt = restamp(zookeeper.clone(), situation.version);
            // The attempt has a handle, which must not keep the session open after the daemon.
            tokio::spawn(async move {
                tokio::select! {
                    stamped = attempt => drop(sender.send(stamped)),
                    () = sender.closed() => {}
                }
            });
            self.running = Some((situation, result));
        }
        finished.map(|(_, stamped, _)| stamped)
    }
}

impl Situation {
    /// Returns true if a result shows that no version with an older portion can follow the active one.
    fn is_settled(self, stamped: &Stamped) -> bool {
        match stamped {
            Ok(version) => *version == self.version,
            Err(error) => self.is_on_trial && matches!(error, PolicyError::OnTrial(_)),
        }
    }
}

async fn restamp(zookeeper: ZooKeeperHandle, active: PolicyVersion) -> Stamped {
    let version = zookeeper.restamp(active).await?;
    let activated = timeout(ACTIVATION_TIMEOUT, zookeeper.activated(version)).await;
    activated
        .map(|_| version)
        .map_err(|_| PolicyError::Pending(version))
}

impl PacketPortion {
    /// Puts the portion in force while this node leads. Returns the missing step, until rule 11 holds for the portion.
    pub(super) fn enforce(&mut self, fleet: &Fleet, stored: &StoredWorld) -> Result<(), String> {
        // The fleet has never had a regions file.
        if stored.revision == 0 {
            return Ok(());
        }
        let leader = fleet.leader().ok_or("this node does not lead")?;
        // After a loss of data, only the voters' registers show that a later version is in force.
        if leader.is_campaigning() || leader.lacks_active_policy() {
            return Err(UNDER_WAY.to_owned());
        }
        let situation = Situation {
            term: leader.term(),
            version: leader.policy_version(),
            is_on_trial: fleet.trial().is_some(),
            portion: stored.portion().map(|portion| portion.revision),
        };
        let stamped = self.follow(situation, fleet.zookeeper()).ok_or(UNDER_WAY)?;
        let Some(portion) = stored.portion() else {
            return Ok(());
        };
        match (leader.check_portion(portion.places.percent()), stamped) {
            (Ok(()), _) if situation.is_settled(stamped) => Ok(()),
            (Err(PortionDelay::Members(nodes)), _) => {
                let members = fleet
                    .members()
                    .iter()
                    .filter(|member| nodes.contains(&member.node));
                Err(format!(
                    "{} may still enforce earlier packet limits; reconnect each, or run `weir remove NODE --powered-off`",
                    join_names(members.map(|member| member.name.as_str())).ok_or(UNDER_WAY)?
                ))
            }
            (_, Err(error)) => Err(format!("the packet limits cannot change yet: {error}")),
            _ => Err(UNDER_WAY.to_owned()),
        }
    }
}

impl Portions {
    /// Checks that the portions of a limits file suffice for their hosts. The source refuses a file for all regions.
    /// Another region has to take the source's files, so it only returns warnings about its own portion.
    pub(crate) fn check(&self, text: &str, policy: &Policy) -> Result<Vec<String>, Status> {
        let stored = self.world.stored();
        let Some(state) = stored
            .state
            .as_ref()
            .filter(|_| policy.portion_percent().is_some())
        else {
            return Ok(Vec::new());
        };
        let smallest = (state.record().regions.iter())
            .filter(|region| state.is_source() || region.fleet == Some(state.fleet()))
            .map(|region| region.places.percent())
            .filter(|percent| *percent > 0)
            .min();
        let problems = smallest.and_then(|percent| {
            weir_language::check_with_portion(text, percent)
                .into_result()
                .err()
        });
        let lines: Vec<String> = problems.iter().flatten().map(ToString::to_string).collect();
        match state.is_source() && !lines.is_empty() {
            true => Err(Status::invalid_argument(versions::lines(&lines))),
            false => Ok(lines),
        }
    }
}

//! Writes bans and offenders to the kernel, in short steps between the daemon's other events.

mod changes;
mod metrics;

use std::{collections::BTreeSet, future::pending, net::IpAddr, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tracing::{error, info};
use weir_coord::zookeeper::table::unix_ms;
use weir_loader::Dataplane;
use weir_model::{Nanos, PolicyDocument, prefix::Prefix, time::millis};
use weir_proto::admin::v1;

pub(super) use metrics::BanMetrics;

use super::{
    Enforcement,
    offenders::{Offence, Offenders, prefix_of},
};
use crate::{
    bans::{Bans, InForce, Inherited, Protection},
    config::ManagementEntry,
    serve::Offender,
};
use changes::{Changes, Clocks};

/// The pause between two steps of a large change, in which the daemon's other tasks run.
const STEP_PAUSE: Duration = Duration::from_millis(10);
/// The pause after a failed write, unless a tick comes first.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The origin under which replies list an offender.
const OFFENCE_ORIGIN: &str = "(drop_for)";

/// See the [module](self).
pub(super) struct BanWriter {
    bans: Bans,
    in_force: watch::Receiver<InForce>,
    changes: Changes,
    offenders: Offenders,
    /// The policy whose `except` applies.
    policy: Option<PolicyDocument>,
    /// The time of the next step, while there is more to do.
    next_step: Option<Instant>,
    has_failed: bool,
}

impl Enforcement {
    /// Returns the bans that the kernel holds, and the prefixes that the saved policy protects.
    pub fn inherited_bans(&self) -> Inherited {
        let clocks = Clocks::read();
        let held = |maps| {
            let in_unix_time = held_bans(maps).map(|(prefix, end)| (prefix, clocks.unix_ms(end)));
            in_unix_time.collect()
        };
        Inherited {
            held: self.dataplane().map(held),
            except: never_banned(self.policy()).to_vec(),
        }
    }
}

fn held_bans(dataplane: &Dataplane) -> impl Iterator<Item = (Prefix, Nanos)> {
    let ends = dataplane.bans().iter();
    let ends = ends.map(|(prefix, ends)| (*prefix, ends.ban));
    ends.filter(|(_, end)| *end != Nanos::ZERO)
}

fn never_banned(policy: Option<&PolicyDocument>) -> &[Prefix] {
    policy.map_or(&[], |active| &active.policy.fleet.never_banned)
}

impl BanWriter {
    pub(super) fn new(bans: Bans, mut dataplane: Option<&mut Dataplane>) -> Self {
        let mut offenders = Offenders::default();
        if let Some(dataplane) = &mut dataplane {
            offenders = Offenders::held_by(dataplane);
            let protection = bans.protection();
            offenders.release(|prefix| protection.of(prefix).is_some(), dataplane);
        }
        let mut in_force = bans.in_force();
        let held = dataplane.as_deref().into_iter().flat_map(held_bans);
        let first = in_force.borrow_and_update().clone();
        Self {
            changes: Changes::new(held.map(|(prefix, _)| prefix), first, Clocks::read()),
            in_force,
            bans,
            offenders,
            policy: None,
            next_step: Some(Instant::now()),
            has_failed: false,
        }
    }

    /// Waits until a step is due. Can be cancelled.
    pub(super) async fn due(&mut self) {
        match self.next_step {
            Some(at) => sleep_until(at).await,
            None => match self.in_force.changed().await {
                Ok(()) => self.in_force.mark_changed(),
                Err(_) => pending().await,
            },
        }
    }

    /// Writes the next changes. Call it also with each tick, for ended entries and jumps of the wall clock.
    pub(super) fn step(&mut self, dataplane: Option<&mut Dataplane>) {
        if self.changes.is_done() {
            let latest = self.in_force.borrow_and_update();
            if latest.has_changed() {
                self.changes.set_target(latest.clone());
            }
        }
        let Some(dataplane) = dataplane else {
            self.changes.skip();
            self.next_step = None;
            return self.bans.set_enforced(self.changes.generation());
        };
        let clocks = Clocks::read();
        self.changes
            .step(clocks, |prefix, end| dataplane.set_ban(prefix, end));
        let written = dataplane.write_bans(clocks.boot);
        match (&written, self.has_failed) {
            (Err(error), false) => error!(%error, "could not write bans to the kernel; will retry"),
            (Ok(_), true) => info!("bans are written to the kernel again"),
            _ => {}
        }
        self.has_failed = written.is_err();
        self.next_step = match written {
            Ok(0) if self.changes.is_done() => None,
            Ok(_) => Some(Instant::now() + STEP_PAUSE),
            Err(_) => Some(Instant::now() + RETRY_PAUSE),
        };
        if self.next_step.is_none() {
            self.bans.set_enforced(self.changes.generation());
        }
    }

    /// Protects the `except` of the active policy. It is cheap while that policy stays the same.
    pub(super) fn follow_policy(
        &mut self,
        enforcement: &mut Enforcement,
        management: &[ManagementEntry],
    ) {
        let active = enforcement.policy();
        // Clones of a document share its text.
        let identity = |document: &PolicyDocument| document.text.as_ptr();
        if active.map(identity) == self.policy.as_ref().map(identity) {
            return;
        }
        self.policy = active.cloned();
        let protection = Protection::new(never_banned(active), management);
        if let Some(dataplane) = enforcement.dataplane_mut() {
            let is_protected = |prefix| protection.of(prefix).is_some();
            self.offenders.release(is_protected, dataplane);
        }
        self.bans.set_protection(protection);
    }

    /// Drops the packets of offenders that a gate has reported.
    pub(super) fn add_offenders(&mut self, offenders: Vec<Offender>, dataplane: &mut Dataplane) {
        let protection = self.bans.protection();
        self.offenders.forget_ended(weir_loader::now());
        for offender in offenders {
            let added = self
                .offenders
                .add(offender, &protection, weir_loader::now());
            if let Some((prefix, end)) = added {
                dataplane.set_offence(prefix, end);
            }
        }
        self.step(Some(dataplane));
    }

    /// Ends the drops of these offenders, and describes them as bans.
    pub(super) fn release_offenders(
        &mut self,
        prefixes: &BTreeSet<Prefix>,
        dataplane: &mut Dataplane,
    ) -> Vec<v1::Ban> {
        let clocks = Clocks::read();
        self.offenders.forget_ended(clocks.boot);
        let is_named = |prefix| prefixes.contains(&prefix);
        let released = self.offenders.release(is_named, dataplane);
        self.step(Some(dataplane));
        let describe = |(prefix, offence): (Prefix, Offence)| v1::Ban {
            prefix: prefix.to_string(),
            origin: OFFENCE_ORIGIN.to_owned(),
            reason: offence.limit,
            left_ms: millis(offence.until - clocks.boot),
            ends_at_ms: clocks.unix_ms(offence.until),
            protected_by: None,
        };
        released.into_iter().map(describe).collect()
    }

    pub(super) const fn offenders(&self) -> &Offenders {
        &self.offenders
    }

    /// Describes the bans that cover a source.
    pub(super) fn explain(&self, source: IpAddr) -> Vec<v1::Ban> {
        let client = prefix_of(source);
        self.in_force
            .borrow()
            .describe_covering(&[client], unix_ms())
    }

    pub(super) fn metrics(&self) -> BanMetrics {
        BanMetrics {
            in_force: self.in_force.borrow().clone(),
            is_enforced: self.next_step.is_none(),
        }
    }
}

//! The schedule of the active checks of endpoints.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use tokio::time::{MissedTickBehavior, interval};

use crate::{gateway::Gateway, upstream::checks::check};

/// Maximum number of checks at once. Further ones wait.
const MAX_CHECKS: usize = 64;

/// Checks all endpoints of the services with `health`, forever.
pub(crate) async fn run(gateway: Gateway, period: Duration) {
    let mut rounds = interval(period);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let Some(policy) = gateway.policy() else {
            continue;
        };
        let mut due = Vec::new();
        for (declared, service) in policy.requests.services.iter().zip(&policy.services) {
            for member in service.members.load().iter() {
                match &declared.health {
                    Some(health) => due.push((&declared.name, member.target.clone(), health)),
                    None => member.target.health.forget_checks(),
                }
            }
        }
        stream::iter(due)
            .for_each_concurrent(MAX_CHECKS, |(service, target, health)| {
                check(service, target, health)
            })
            .await;
        for service in &policy.services {
            service.note_checks(Instant::now());
        }
    }
}

//! Active checks of the endpoints' health.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use http::{Request, header};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tracing::{info, warn};
use weir_model::requests::Scheme;

use super::{
    link::{Http1, Http2},
    service::{Target, clock},
    upload::Upload,
};
use crate::proxy::gateway::Gateway;

/// The time after which a check has failed.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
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
                    Some(path) => due.push((&declared.name, member.0.clone(), path)),
                    None => member.0.health.forget_checks(),
                }
            }
        }
        let checks = stream::iter(due).for_each_concurrent(
            MAX_CHECKS,
            |(service, target, path)| async move {
                let found = timeout(CHECK_TIMEOUT, check(&target, path)).await;
                let found = found.unwrap_or_else(|_| Err("no answer in time".into()));
                if target
                    .health
                    .record_check(found.is_ok(), clock(Instant::now()))
                {
                    let endpoint = &target.url;
                    match found {
                        Ok(()) => info!(service, endpoint, "an endpoint passes its checks again"),
                        Err(reason) => warn!(service, endpoint, reason, "took an endpoint out"),
                    }
                }
            },
        );
        checks.await;
    }
}

/// Asks on a new connection. A status from 200 to 399 passes.
async fn check(target: &Target, path: &str) -> Result<(), String> {
    let scheme = target.endpoint.scheme;
    let request = Request::get(path)
        .header(
            header::HOST,
            target.url.rsplit('/').next().unwrap_or_default(),
        )
        .header(header::USER_AGENT, "weir-gate")
        .body(Upload::default())
        .map_err(|error| error.to_string())?;
    let sent = if scheme == Scheme::H2c {
        let link = Http2::connect(target).await.or(Err("no connection"))?;
        link.send(request, scheme).await
    } else {
        let mut link = Http1::connect(target).await.or(Err("no connection"))?;
        link.send(request).await
    };
    let status = sent
        .map_err(|failure| failure.into_error().to_string())?
        .status();
    if status.is_success() || status.is_redirection() {
        Ok(())
    } else {
        Err(format!("{path} answers {status}"))
    }
}

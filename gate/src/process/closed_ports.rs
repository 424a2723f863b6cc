//! The log line for routes, actions or flags that no port of this gate serves.

use std::time::Duration;

use tokio::time::sleep;
use tracing::{info, warn};
use weir_proxy::Gateway;

use super::plan::Plan;

/// Time between two looks at the document in force.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const NO_HTTP: &str = "the requests file has routes, but this gate has no port for them; \
    restart `weir gate`, or add `listen = \"[::]:80\"` to a table [http] of the gate file and reload the gate";
const NO_API: &str = "the requests file has actions, but this gate has no port for applications; \
    restart `weir gate`, or add `redis = \"127.0.0.1:9603\"` to a table [api] of the gate file and reload the gate";

/// Starts a task that logs once when the document needs a port that is closed. Only a new process opens ports.
pub(super) fn report(plan: &Plan, gateway: Gateway) {
    if plan.config.api.http.is_none() {
        tokio::spawn(report_flags(gateway.clone()));
    }
    let serves_http = plan.serves_http();
    if serves_http == plan.config.api.has_port() {
        return;
    }
    let is_in_fleet = plan.is_in_fleet();
    let (entries, remedy) = if serves_http {
        ("actions", NO_API)
    } else {
        ("routes", NO_HTTP)
    };
    let is_unserved = move || match gateway.document() {
        Some(document) if serves_http => !document.requests.actions.is_empty(),
        Some(document) => !document.requests.routes.is_empty(),
        None => false,
    };
    tokio::spawn(async move {
        while !is_unserved() {
            sleep(POLL_INTERVAL).await;
        }
        if is_in_fleet {
            // Other hosts may have that port.
            let table = if serves_http { "[api]" } else { "[http]" };
            info!(
                "this gate does not serve the fleet's {entries}, since its gate file has no {table}"
            );
        } else {
            warn!("{remedy}");
        }
    });
}

/// Logs once that flags reach only headers, which may be all that is wanted.
async fn report_flags(gateway: Gateway) {
    while gateway
        .document()
        .is_none_or(|document| document.requests.flags.is_empty())
    {
        sleep(POLL_INTERVAL).await;
    }
    info!(
        "this gate serves neither OFREP nor /v1/track; for these, restart `weir gate`, or add `http = \"127.0.0.1:9602\"` \
         to a table [api] of the gate file and reload the gate"
    );
}

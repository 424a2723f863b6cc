//! The task that applies a customer's new first day of the month to its running windows.

use std::{sync::Arc, time::Duration};

use tokio::{task::coop::consume_budget, time::sleep};

use crate::parts::RunningGate;

/// Time between two looks at a gate that has no policy or no owners yet.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn follow(parts: Arc<RunningGate>) {
    let changed = &parts.gateway.admission().overrides().changed_months;
    loop {
        for customer in changed.next().await {
            while !(parts.counting.is_ready() && parts.gateway.align_months(&customer).await) {
                sleep(POLL_INTERVAL).await;
            }
            consume_budget().await;
        }
    }
}

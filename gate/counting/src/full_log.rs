//! The log of a full table of keys.

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;
use tracing::warn;
use weir_gate_core::TICK;

use crate::peers::hub::Hub;

/// The least time between two lines.
const PAUSE: Duration = Duration::from_secs(60);

/// Warns for as long as keys find no room.
pub(crate) async fn run(hub: Arc<Hub>, max_keys: usize) {
    let mut logged = 0;
    loop {
        sleep(TICK).await;
        let refused = hub.keys_refused() - logged;
        if refused > 0 {
            warn!(
                refused,
                "no room for new keys; shadow limits give way first, and then other limits refuse new keys; raise WEIR_MAX_KEYS, which is {max_keys}"
            );
            logged += refused;
            sleep(PAUSE).await;
        }
    }
}

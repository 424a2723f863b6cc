//! The report of gates that have started with an older release since the fleet joined.

use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use weir_coord::zookeeper::RequestsStore;
use weir_model::{names::join_names, world::WORLD_LEVEL};

use super::World;

/// Pause between two searches, each of which reads the registrations of all hosts.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// Runs on the leader, and keeps the problem for `weir status` current.
pub(super) async fn report(world: World, store: RequestsStore) {
    loop {
        match store.hosts().await {
            Ok((live, _)) => {
                let old = live
                    .iter()
                    .filter(|host| host.gates_read.is_some_and(|level| level < WORLD_LEVEL));
                let problem = join_names(old.map(|host| &host.daemon.name)).map(|names| {
                    format!("the gate on {names} is too old for regions, and ignores the portion; upgrade it")
                });
                world.set_problem("old gates", problem);
            }
            Err(error) => debug!(%error, "could not look for old gates"),
        }
        sleep(SEARCH_PAUSE).await;
    }
}

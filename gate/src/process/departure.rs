//! Rule 23 for the files of a gate: they are set aside when the node has left their fleet.
//!
//! A gate cannot compare identities, since a fleet that begins anew continues its counters (rule 18).

use std::{fs, io, path::Path};

use tracing::{error, warn};
use weir_counting::{CERTIFICATE_COPY, COUNTERS_PREFIX};
use weir_gate_experiments::SPOOL_DIRECTORY;
use weir_node_client::introduce;
use weir_system::{durable, other_fleet};

use crate::node::{bans, endpoints, feed};

/// The file with the time of the latest departure that this directory has followed, in decimal. Most hosts have none.
const FILE: &str = "departure";

/// Returns the time of the latest departure that the files have followed, in milliseconds since 1970.
pub(super) fn followed(state_dir: &Path) -> u64 {
    let text = fs::read_to_string(state_dir.join(FILE)).unwrap_or_default();
    text.trim().parse().unwrap_or(0)
}

/// Like [`followed`], after it has set the files aside if the node has left their fleet. No other gate may use them.
pub(super) async fn follow(socket: &Path, state_dir: &Path) -> u64 {
    let before = followed(state_dir);
    let departure_ms = introduce(socket).await.map_or(0, |host| host.departure_ms);
    if departure_ms > before
        && let Err(error) = set_aside(state_dir, departure_ms)
    {
        error!(%error, directory = %state_dir.display(), "cannot set the files of another fleet aside");
        return before;
    }
    before.max(departure_ms)
}

fn set_aside(state_dir: &Path, departure_ms: u64) -> io::Result<()> {
    fs::create_dir_all(state_dir)?;
    let is_of_fleet = |name: &str| {
        name.starts_with(COUNTERS_PREFIX)
            || [
                feed::COPY.file,
                bans::COPY.file,
                endpoints::COPY.file,
                CERTIFICATE_COPY.file,
                SPOOL_DIRECTORY,
            ]
            .contains(&name)
    };
    if other_fleet::set_aside(state_dir, departure_ms, is_of_fleet)? {
        let aside = other_fleet::directory(state_dir, departure_ms);
        warn!(kept_in = %aside.display(), "this host has left its fleet; the files of that fleet are set aside");
    }
    durable::replace(&state_dir.join(FILE), departure_ms.to_string().as_bytes())
}

//! The state of each `ca_file` of the policy. Connections read these files only when they need them, which may be long
//! after a bad edit.

use std::{collections::BTreeMap, path::Path, thread, time::Duration};

use weir_admission::system_tls;
use weir_proxy::Gateway;
use weir_system::{
    follow::{FileFollower, Stamp, Wait},
    rejections::FileState,
};

/// Time between two looks at the files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts a thread that checks each new or changed file.
pub(super) fn follow(gateway: Gateway) {
    let mut files = BTreeMap::<String, (FileFollower, FileState)>::new();
    thread::spawn(move || {
        loop {
            thread::sleep(POLL_INTERVAL);
            let Some(document) = gateway.document() else {
                continue;
            };
            let named = document.requests.ca_files();
            files.retain(|path, _| named.contains(path.as_str()));
            for path in named {
                let (follower, state) = files
                    .entry(path.to_owned())
                    .or_insert_with(|| (FileFollower::default(), FileState::new(path)));
                if follower.take_change(Stamp::of(path), Wait::Never) {
                    state.record(&system_tls::config(Some(Path::new(path))));
                }
            }
        }
    });
}

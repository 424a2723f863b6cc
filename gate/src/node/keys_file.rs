//! The API keys of a gate without a node: the file that `weir key --file` writes.

use std::{
    convert::Infallible,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::sleep;
use tracing::{error, info};
use weir_model::{file::decoded, requests::ApiKey};

use crate::proxy::Gateway;

/// Time between two looks at the file.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Gives the file's keys to the gateway at once. The future follows its changes. A missing file has no
/// keys, and one with errors changes nothing.
pub fn follow(path: PathBuf, gateway: Gateway) -> impl Future<Output = Infallible> {
    let stamp = |path: &Path| {
        let found = fs::metadata(path).ok()?;
        Some((found.ino(), found.len(), found.ctime(), found.ctime_nsec()))
    };
    let mut last = stamp(&path);
    load(&path, &gateway);
    async move {
        loop {
            sleep(POLL_INTERVAL).await;
            let now = stamp(&path);
            if std::mem::replace(&mut last, now) != now {
                load(&path, &gateway);
            }
        }
    }
}

/// Reads the keys. A missing file has none.
pub(crate) fn read(path: &Path) -> io::Result<Vec<ApiKey>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        bytes => Ok(parse(&decoded(bytes?).map_err(io::Error::other)?)?),
    }
}

fn load(path: &Path, gateway: &Gateway) {
    let file = path.display();
    match read(path) {
        Ok(keys) => {
            if path.exists() {
                info!(%file, keys = keys.len(), "API keys in force");
            }
            gateway.admission().set_keys(keys);
        }
        Err(error) => error!(%file, %error, "cannot read the API keys; keeping the last ones"),
    }
}

/// Parses keys, one JSON object a line.
pub(super) fn parse(text: &str) -> serde_json::Result<Vec<ApiKey>> {
    serde_json::Deserializer::from_str(text)
        .into_iter()
        .collect()
}

//! The highest fence that this host has seen, in its state directory.

use std::{fs, io::ErrorKind, path::Path};

use tokio::sync::watch;
use tracing::warn;
use weir_coord::zookeeper::MAX_SAVED_FENCE;
use weir_system::durable;

const FILE: &str = "fence";

/// Returns the saved fence, or zero, and saves each later one that is sent. Holders do not wait for that.
#[must_use]
pub fn keep_highest_fence(state_dir: &Path) -> watch::Sender<u64> {
    let path = state_dir.join(FILE);
    let saved = read(&path).unwrap_or_else(|error| {
        warn!(error, path = %path.display(), "ignoring the file of the highest fence");
        0
    });
    let (sender, fences) = watch::channel(saved);
    let encode = |fence: &u64| Ok(format!("{fence}\n").into_bytes());
    tokio::spawn(durable::save_each(
        fences,
        encode,
        path,
        "the highest fence",
    ));
    sender
}

fn read(path: &Path) -> Result<u64, String> {
    let text = match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        read => read.map_err(|error| error.to_string())?,
    };
    if !text.ends_with('\n') {
        warn!(path = %path.display(), "the file of the highest fence has no line end, and may be cut short");
    }
    let fence = text
        .trim()
        .parse()
        .ok()
        .filter(|fence| *fence <= MAX_SAVED_FENCE);
    fence.ok_or_else(|| format!("it does not contain a whole number up to {MAX_SAVED_FENCE}"))
}

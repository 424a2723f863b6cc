//! The directories `other-fleet-TIME`, in which a state directory keeps the files of fleets that its host has left.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::durable;

const PREFIX: &str = "other-fleet-";

/// Returns the directory of a time, in milliseconds since 1970.
#[must_use]
pub fn directory(state_dir: &Path, unix_ms: u64) -> PathBuf {
    state_dir.join(format!("{PREFIX}{unix_ms}"))
}

/// Moves the chosen entries of a state directory to the directory of a time. Returns false if there were none.
///
/// # Errors
///
/// The error of the file system. Some entries may have moved.
pub fn set_aside(
    state_dir: &Path,
    unix_ms: u64,
    is_chosen: impl Fn(&str) -> bool,
) -> io::Result<bool> {
    let aside = directory(state_dir, unix_ms);
    let mut chosen = names(state_dir)?;
    chosen.retain(|name| is_chosen(name));
    for name in &chosen {
        durable::create_private_directory(&aside)?;
        durable::put_in_place(&state_dir.join(name), &aside.join(name))?;
    }
    Ok(!chosen.is_empty())
}

/// Returns the latest time at which files were set aside, in milliseconds since 1970; 0 if there is none.
#[must_use]
pub fn latest_ms(state_dir: &Path) -> u64 {
    let names = names(state_dir).unwrap_or_default();
    let times = names
        .iter()
        .filter_map(|name| name.strip_prefix(PREFIX)?.parse().ok());
    times.max().unwrap_or(0)
}

fn names(directory: &Path) -> io::Result<Vec<String>> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into());
    fs::read_dir(directory)?.map(name).collect()
}

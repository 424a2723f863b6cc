//! `[locks]`: directories that other programs share, and FleetLock.

use weir_coord::locks::{LOCK_NAME_MAX, is_znode_path};
use weir_language::{Diagnostic, Table};

/// Maximum number of shared directories.
const MAX_PATHS: usize = 64;
/// The default of `max_once_names`.
const DEFAULT_ONCE_NAMES: u64 = 10_000;
/// Its bounds. The names have to fit into one reply of ZooKeeper.
const ONCE_NAMES: std::ops::RangeInclusive<u64> = 1..=20_000;

/// `[locks]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocksSettings {
    /// Directories of ZooKeeper in which other programs lock, from the root of the ensemble.
    pub paths: Vec<String>,
    /// True if the node serves FleetLock.
    pub fleetlock: bool,
    /// The number of locks whose keys of `--once` the fleet remembers while this node leads.
    pub max_once_names: usize,
}

/// Reads `[locks]`. `has_http` is false if the daemon does not serve HTTP.
pub(super) fn read(root: &mut Table<'_>, has_http: bool) -> Option<LocksSettings> {
    let mut table = root.table_or_empty("locks")?;
    let paths = table.optional_as("paths", |value| {
        let elements = value.list(MAX_PATHS)?;
        // Every element is read, so that all problems are reported.
        let paths: Vec<_> = elements.iter().map(|path| path.parsed(directory)).collect();
        paths.into_iter().collect::<Option<Vec<_>>>()
    });
    let fleetlock = table.optional_as("fleetlock", |value| {
        let is_served = value.boolean()?;
        if is_served && !has_http {
            value.error(
                Diagnostic::new("FleetLock is served over HTTP, but `[http] listen` is missing")
                    .suggest("add it, with an address that the rebooting hosts reach"),
            );
        }
        Some(is_served)
    });
    let max_once_names = table.optional_as("max_once_names", |value| value.integer(ONCE_NAMES));
    table.finish();
    Some(LocksSettings {
        paths: paths?.unwrap_or_default(),
        fleetlock: fleetlock?.unwrap_or_default(),
        max_once_names: max_once_names?.unwrap_or(DEFAULT_ONCE_NAMES) as usize,
    })
}

fn directory(text: &str) -> Result<String, Diagnostic> {
    let path = text.trim().trim_end_matches('/');
    if path.len() <= LOCK_NAME_MAX && is_znode_path(path) {
        return Ok(path.to_owned());
    }
    Err(Diagnostic::new(format!(
        "\"{}\" is not a directory below the root of ZooKeeper: at most {LOCK_NAME_MAX} letters, digits, \
         -, _, . and /",
        text.escape_debug()
    ))
    .suggest("write it like \"/app/locks\""))
}

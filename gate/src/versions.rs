//! The versions of the requests file that this process has read.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use weir_console::Differences;
use weir_proto::admin::v1;
use weir_system::unix_ms;

/// Maximum number of versions. The oldest is dropped.
const MAX_VERSIONS: usize = 100;

/// The versions, latest first, each with its differences from the one before. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Versions(Arc<Mutex<VecDeque<(v1::Version, Differences)>>>);

impl Versions {
    /// Adds the version that has just come into force.
    pub(crate) fn add(&self, version: u64, differences: Differences) {
        let stored_at_ms = unix_ms().cast_signed();
        let mut versions = self.lock();
        if let Some((replaced, _)) = versions.front_mut() {
            replaced.in_force = false;
        }
        versions.push_front((
            v1::Version {
                version,
                stored_at_ms,
                in_force: true,
                ..v1::Version::default()
            },
            differences,
        ));
        versions.truncate(MAX_VERSIONS);
    }

    pub(crate) fn list(&self) -> Vec<v1::Version> {
        self.lock()
            .iter()
            .map(|(version, _)| version.clone())
            .collect()
    }

    pub(crate) fn differences(&self, version: u64) -> Option<Differences> {
        Some(
            self.lock()
                .iter()
                .find(|(one, _)| one.version == version)?
                .1
                .clone(),
        )
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(v1::Version, Differences)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

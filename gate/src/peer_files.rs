//! The comparison of the files of keys and overrides among gates with peers. Each reads its own, and an operator copies them.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::sleep;
use tracing::{info, warn};
use weir_counting::Counting;
use weir_model::{
    exposition::{Exposition, Kind},
    names::join_names,
};

/// Time between two comparisons.
const INTERVAL: Duration = Duration::from_secs(1);
/// Number of comparisons in a row that must find a difference, so that copying a file to all hosts raises no warning.
const MIN_FINDINGS: u32 = 3;

/// The files that this gate has read, by the extensions of their names.
#[derive(Default)]
pub(crate) struct PeerFiles(Mutex<BTreeMap<&'static str, File>>);

#[derive(Default)]
struct File {
    path: PathBuf,
    /// The digest of the records in force.
    digest: u64,
    /// The number of comparisons in a row that have found a difference.
    findings: u32,
    /// The peers that are reported to have other records.
    others: BTreeSet<SocketAddr>,
}

impl PeerFiles {
    /// Notes the digest of the records that are in force from a file.
    pub(crate) fn note(&self, extension: &'static str, path: &Path, digest: u64) {
        let mut files = self.lock();
        let file = files.entry(extension).or_default();
        file.path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        file.digest = digest;
    }

    /// Exchanges the digests with the peers, and logs each change of the result.
    pub(crate) async fn compare(self: Arc<Self>, counting: Counting) -> Infallible {
        loop {
            self.compare_once(&counting);
            sleep(INTERVAL).await;
        }
    }

    fn compare_once(&self, counting: &Counting) {
        let mut files = self.lock();
        counting.publish_files(files.iter().map(|(name, file)| (*name, file.digest)));
        for (name, file) in &mut *files {
            let others = counting.peers_with_other_file(name, file.digest);
            file.findings = match others.is_empty() {
                true => 0,
                false => file.findings.saturating_add(1),
            };
            if others == file.others || (1..MIN_FINDINGS).contains(&file.findings) {
                continue;
            }
            file.others = others;
            match file.problem() {
                Some(problem) => warn!("{problem}"),
                None => {
                    info!(file = %file.path.display(), "no linked peer has another copy of the file any more")
                }
            }
        }
    }

    /// Returns a line for each file that differs at some peer.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.lock().values().filter_map(File::problem).collect()
    }

    pub(crate) fn write_metrics(&self, page: &mut Exposition) {
        let files = self.lock();
        if files.is_empty() {
            return;
        }
        let help = "Linked peers whose file of API keys or overrides differs from this gate's.";
        let mut family = page.family("weir_peers_with_other_file", Kind::Gauge, help);
        for file in files.values() {
            family.sample(&[("file", &file.path.to_string_lossy())], file.others.len());
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, File>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl File {
    fn problem(&self) -> Option<String> {
        let peers = join_names(self.others.iter().map(SocketAddr::to_string))?;
        Some(format!(
            "{} differs from the file of the gate at {peers}, so a revoked key or a suspended customer may pass at one of \
             them; copy the right file to all hosts",
            self.path.display()
        ))
    }
}

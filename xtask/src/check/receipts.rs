//! The record of the suites that have passed, and of the order in which files have changed.

use std::{cmp::Reverse, collections::BTreeMap, fs, io::ErrorKind, path::PathBuf, time::Duration};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    inputs::{Distance, Inputs},
    snapshot::{Snapshot, hash},
    suite::{Role, Suite},
};
use crate::{output, shell};

/// Number of runs after which a deleted file is forgotten. Until then it shows which suites are nearest.
const MAX_DELETED_RUNS: u64 = 100;

/// The last known state of a file.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
struct FileState {
    /// The hash of its content; `None` if it was deleted.
    content: Option<u64>,
    /// The number of the run that found this content.
    run: u64,
}

/// The record of a suite's last pass.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
struct Receipt {
    /// The hash of its inputs and of the environment; `None` if the receipt is revoked.
    key: Option<u64>,
    run: u64,
    time_ms: u64,
}

/// The receipts of a cache. A receipt is valid while the inputs of its suite and the environment are the same.
#[derive(Clone, Debug)]
pub(super) struct Receipts {
    path: PathBuf,
    /// A hash of all that results depend on besides files.
    environment: u64,
    /// The number of this run. The first is 1.
    run: u64,
    files: BTreeMap<String, FileState>,
    suites: BTreeMap<String, Receipt>,
}

impl Receipts {
    /// Reads the receipts for a new run. There are none if the file is missing or damaged.
    pub(super) fn load(path: PathBuf, environment: &str) -> Self {
        let stored = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Some(Default::default()),
            read => serde_json::from_slice(&read.unwrap_or_default()).ok(),
        };
        let (last_run, files, suites): (u64, _, _) = stored.unwrap_or_else(|| {
            output::note(&format!(
                "{} is damaged, so no suite counts as passed",
                path.display()
            ));
            Default::default()
        });
        Self {
            path,
            environment: hash(environment),
            run: last_run.saturating_add(1),
            files,
            suites,
        }
    }

    pub(super) fn save(&self) -> Result<()> {
        shell::replace_file(
            &self.path,
            &json!([self.run, self.files, self.suites]).to_string(),
        )
    }

    /// Records the files that differ from the last run. The first run takes `latest_changes` for those.
    pub(super) fn note_changes(&mut self, snapshot: &Snapshot, latest_changes: &[String]) {
        let is_first = self.files.is_empty();
        let run = self.run;
        for (path, state) in &mut self.files {
            if state.content.is_some() && !snapshot.0.contains_key(path) {
                *state = FileState { content: None, run };
            }
        }
        self.files.retain(|_, state| {
            state.content.is_some() || run.abs_diff(state.run) < MAX_DELETED_RUNS
        });
        for (path, content) in &snapshot.0 {
            let content = Some(hash(content));
            if self
                .files
                .get(path)
                .is_none_or(|state| state.content != content)
            {
                let is_change = !is_first || latest_changes.contains(path);
                let run = if is_change { run } else { 0 };
                self.files.insert(path.clone(), FileState { content, run });
            }
        }
    }

    /// Returns the paths of all files, with those that were deleted lately.
    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }

    /// Records that a suite has passed.
    pub(super) fn issue(&mut self, suite: &str, inputs: &Inputs, time: Duration) {
        let receipt = Receipt {
            key: Some(self.key(suite, inputs)),
            run: self.run,
            time_ms: time.as_millis() as u64,
        };
        self.suites.insert(suite.to_owned(), receipt);
    }

    /// Makes the receipt of a suite invalid. A suite that fails must run again, even if it once passed with the same
    /// inputs.
    pub(super) fn revoke(&mut self, suite: &str) {
        if let Some(receipt) = self.suites.get_mut(suite) {
            receipt.key = None;
        }
    }

    /// Gives suites the receipts back that they had before they were revoked.
    pub(super) fn restore(&mut self, suites: &[String], before: &Self) {
        let former = |suite: &String| Some((suite.clone(), *before.suites.get(suite)?));
        self.suites.extend(suites.iter().filter_map(former));
    }

    /// Returns the suites of a `check`: those that always run, the nearest one without a valid receipt, the lints,
    /// and then the others without a valid receipt.
    pub(super) fn affected<'s>(&self, suites: &'s [Suite], inputs: &Inputs) -> Vec<&'s Suite> {
        let receipt = |suite: &Suite| self.suites.get(&suite.name);
        let is_affected = |suite: &&Suite| {
            suite.role == Role::Always
                || receipt(suite)
                    .is_none_or(|receipt| receipt.key != Some(self.key(&suite.name, inputs)))
        };
        let mut affected = Vec::from_iter(suites.iter().filter(is_affected));
        let passed_in = |suite: &Suite| receipt(suite).map_or(0, |receipt| receipt.run);
        affected.sort_by_cached_key(|suite| {
            let nearness = self.nearest_change(&suite.name, inputs, passed_in(suite));
            let time_ms = receipt(suite).map(|receipt| receipt.time_ms);
            (nearness, suite.runs_last(), suite.has_fleet(), time_ms)
        });
        // Suites that remain from an earlier change may be nearer to it than any is to the new one.
        let to_new_change = |suite: &&Suite| {
            let (distance, _) = self.nearest_change(&suite.name, inputs, self.run - 1);
            (suite.role != Role::Test, distance)
        };
        if let Some(nearest) =
            (0..affected.len()).min_by_key(|index| to_new_change(&affected[*index]))
        {
            affected[..=nearest].rotate_right(1);
        }
        let with_role = |role| {
            affected
                .iter()
                .copied()
                .filter(move |suite| suite.role == role)
        };
        let mut tests = with_role(Role::Test);
        let always = suites.iter().filter(|suite| suite.role == Role::Always);
        let first = always.chain(tests.next()).chain(with_role(Role::Lint));
        first
            .chain(tests)
            .chain(with_role(Role::Documentation))
            .collect()
    }

    /// Returns the distance and the run of the nearest change after a run. Of two equally near ones the later counts.
    fn nearest_change(&self, suite: &str, inputs: &Inputs, after: u64) -> (Distance, Reverse<u64>) {
        let changes = inputs.files(suite).filter_map(|(path, distance)| {
            let changed_in = self.files.get(path)?.run;
            (changed_in > after).then_some((distance, Reverse(changed_in)))
        });
        changes.min().unwrap_or((Distance::MAX, Reverse(0)))
    }

    fn key(&self, suite: &str, inputs: &Inputs) -> u64 {
        let files = inputs
            .files(suite)
            .filter_map(|(path, _)| Some((path, self.files.get(path)?.content?)));
        hash((self.environment, Vec::from_iter(files)))
    }
}

//! The check of a new revision's lists on this host, before it is stored.

use std::collections::{BTreeMap, BTreeSet};

use tonic::Status;
use tracing::error;
use weir_language::prefix_list;
use weir_loader::{Edition, Listed, check_prefixes};
use weir_model::{Limit, Policy};
use weir_system::{follow::Stamp, in_background};

use super::{Lists, listed_paths, read_list};

/// A check that reads only the files which have changed.
#[derive(Debug)]
pub(in crate::daemon) struct ListCheck {
    node: String,
    /// The known lists, each with the state of its file.
    known: BTreeMap<String, (Stamp, Edition)>,
}

impl ListCheck {
    /// Prepares a check on the host with this name.
    pub(in crate::daemon) fn new(lists: &Lists, node: &str) -> Self {
        let valid = lists.known.iter().filter(|(_, list)| list.fault.is_empty());
        let known = valid.filter_map(|(path, list)| {
            let stamp = (*list.follower.last_read()?)?;
            Some((path.clone(), (stamp, list.newest().prefixes.clone())))
        });
        Self {
            node: node.to_owned(),
            known: known.collect(),
        }
    }

    /// Returns an error if a list has errors, or if the kernel has no room for the addresses. This may take seconds.
    pub(in crate::daemon) async fn run(self, policy: Policy) -> Result<(), Status> {
        let checked = in_background(move || self.check(&policy, |path| self.read(path)));
        checked.await.map_err(Status::failed_precondition)
    }

    /// Like [`Self::run`], but leaves out lists with errors, for which hosts have their last good copies.
    pub(in crate::daemon) async fn check_room(self, policy: Policy) -> Result<(), Status> {
        let checked = in_background(move || {
            self.check(&policy, |path| Ok(self.read(path).unwrap_or_default()))
        });
        checked.await.map_err(Status::failed_precondition)
    }

    fn check(
        &self,
        policy: &Policy,
        read: impl Fn(&str) -> Result<Edition, String>,
    ) -> Result<(), String> {
        let paths: BTreeSet<&str> = listed_paths(policy).collect();
        let editions = paths.into_iter().map(|path| Ok((path, read(path)?)));
        let editions: BTreeMap<&str, Edition> = editions.collect::<Result<_, String>>()?;
        let edition = |path: &Option<String>| editions.get(path.as_deref()?).cloned();
        let listed = |limit: &Limit| Listed {
            to: edition(&limit.matches.to_file),
            from: edition(&limit.matches.from_file),
            except: edition(&limit.matches.except_file),
        };
        check_prefixes(policy, listed)
            .map_err(|error| format!("{} cannot hold the file: {error}", self.node))
    }

    /// Returns the prefixes of a list; none if its file is missing. An error quotes no lines: the client may see limits,
    /// but not this host's files.
    fn read(&self, path: &str) -> Result<Edition, String> {
        if let Some((stamp, edition)) = self.known.get(path)
            && Stamp::of(path) == Some(*stamp)
        {
            return Ok(edition.clone());
        }
        let Ok(content) = read_list(path) else {
            return Ok(Edition::default());
        };
        prefix_list(content).map(Edition::from).map_err(|problems| {
            for problem in &problems {
                error!("{path}:{problem}");
            }
            let lines: Vec<String> = problems.iter().map(|one| one.line.to_string()).collect();
            format!(
                "the list {path} on {} has errors in line {}; see its log, or run `weir check` there",
                self.node,
                lines.join(", ")
            )
        })
    }
}

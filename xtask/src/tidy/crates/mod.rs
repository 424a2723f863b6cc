//! Rules for the source of a library or program as a whole.
//!
//! `outline` reads a crate, with `syntax` for its tokens, and `graph` finds the circles between its modules.

mod graph;
mod outline;
mod syntax;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value;

use self::{graph::Graph, outline::Outline};
use super::{Finding, files::Files};
use crate::metadata::{list, relative};

/// The libraries and programs of the repository.
pub(super) struct Crates<'f>(Vec<Outline<'f>>);

impl<'f> Crates<'f> {
    /// Reads the crates of the workspace, and the kernel programs, which are not in its metadata.
    pub(super) fn read(metadata: &Value, files: &'f Files) -> Self {
        let in_workspace: BTreeSet<String> = list(&metadata["packages"])
            .iter()
            .flat_map(|package| list(&package["targets"]))
            .filter(|target| matches!(target["kind"][0].as_str(), Some("lib" | "bin")))
            .filter_map(|target| relative(metadata, &target["src_path"]))
            .collect();
        let is_root =
            |path: &&String| in_workspace.contains(*path) || path.ends_with("src/main.rs");
        let roots = files.0.keys().filter(is_root);
        Self(roots.map(|root| Outline::read(root, files)).collect())
    }

    /// Checks that no top-level module depends on itself through others. Tests may use any module, and any module
    /// may use the items that the root itself defines.
    pub(super) fn check_circles(&self) -> Finding {
        let mut problems = Vec::new();
        for outline in &self.0 {
            problems.extend_from_slice(&outline.gaps);
            let circles = Graph::new(outline.dependencies()).circles();
            problems.extend(circles.iter().map(|circle| {
                format!(
                    "the modules of {} form a circle: {circle}; move the shared items to a module that uses none of \
                     the others",
                    outline.root
                )
            }));
        }
        (self.0.len(), problems)
    }

    /// Checks that each crate forbids `unsafe`, unless it or its unit tests need it.
    pub(super) fn check_unsafe(&self) -> Finding {
        let problems = (self.0.iter())
            .filter(|outline| !outline.has_unsafe && !outline.forbids_unsafe)
            .map(|Outline { root, .. }| {
                format!("the crate of {root} has no `unsafe`; add `#![forbid(unsafe_code)]` there")
            });
        (self.0.len(), problems.collect())
    }
}

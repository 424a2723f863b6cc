//! Features of libraries, which must be the same in the checks as in the package. Otherwise the checks would test
//! other programs than users get, and compile all that depends on such a library twice.

use std::collections::BTreeSet;

use anyhow::Result;

use super::Finding;
use crate::{package, selection::Selection, shell};

/// Arguments with which Cargo prints a line for each library, with its features after a bar.
const TREE: &str = "tree --quiet --prefix none --format {p}|{f} --edges";

/// Compares the libraries of the packaged programs with those of all tests.
pub(super) fn check() -> Result<Finding> {
    let mut packaged = shell::cargo(&format!("{TREE} normal,no-proc-macro"));
    packaged.args(
        package::PROGRAMS
            .map(|name| ["--package", name])
            .as_flattened(),
    );
    let mut tested = Selection::Product.cargo(&format!("{TREE} normal,dev,no-proc-macro"))?;
    Ok(compare(
        &shell::output(&mut packaged)?,
        &shell::output(&mut tested)?,
    ))
}

fn compare(packaged: &str, tested: &str) -> Finding {
    let packaged = libraries(packaged);
    let tested = libraries(tested);
    let problems = packaged.difference(&tested).map(|(library, features)| {
        let other = tested.iter().find(|(name, _)| name == library);
        format!(
            "{library} has the features [{features}] in the package, and [{}] in the checks; give it these in \
             [workspace.dependencies], and let a package of the product depend on it",
            other.map_or("", |(_, features)| features)
        )
    });
    (packaged.len(), problems.collect())
}

fn libraries(tree: &str) -> BTreeSet<(&str, &str)> {
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    lines.filter_map(|line| line.rsplit_once('|')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_that_only_tests_have_is_named() {
        let packaged = "nix v1|fs\ntokio v1|net\ntokio v1|net (*)\n";
        assert_eq!(
            compare(packaged, "proptest v1|\ntokio v1|net\nnix v1|fs (*)"),
            (2, Vec::new())
        );
        let (_, problems) = compare(packaged, "tokio v1|net\nnix v1|fs,sched");
        assert!(
            problems.len() == 1 && problems[0].contains("[fs,sched] in the checks"),
            "{problems:?}"
        );
    }
}

//! Tests that Cargo would leave out without a message.

use serde_json::Value;

use super::{Finding, files::Files};
use crate::metadata::{list, relative};

/// Checks that every Rust file below the folder `tests` of a package is the root of a test program, or a module
/// that its parent lists. Cargo ignores any other file without a message, so its tests would never run.
pub(super) fn check_listed(metadata: &Value, files: &Files) -> Finding {
    let relative = |path: &Value| relative(metadata, path);
    let (mut checked, mut problems) = (0, Vec::new());
    for package in list(&metadata["packages"]) {
        let manifest = relative(&package["manifest_path"]).unwrap_or_default();
        let folder = format!("{}tests/", manifest.trim_end_matches("Cargo.toml"));
        let roots = list(&package["targets"])
            .iter()
            .map(|target| relative(&target["src_path"]));
        let roots: Vec<String> = roots.flatten().collect();
        let is_test = |path: &&String| path.starts_with(&folder) && path.ends_with(".rs");
        for path in files.0.keys().filter(is_test) {
            checked += 1;
            if !roots.contains(path) && !is_listed(path, &roots, files) {
                problems.push(format!(
                    "{path} is in no test program; list it with `mod` in the `main.rs` or `mod.rs` above it"
                ));
            }
        }
    }
    (checked, problems)
}

/// Returns whether the parent of a module declares it. A `main.rs` is a parent only if it is one of the roots.
fn is_listed(path: &str, roots: &[String], files: &Files) -> bool {
    let module = path.trim_end_matches(".rs").trim_end_matches("/mod");
    let Some((folder, name)) = module.rsplit_once('/') else {
        return false;
    };
    let declares = |parent: &str| modules(files.text(parent)).any(|module| module == name);
    let main = format!("{folder}/main.rs");
    (roots.contains(&main) && declares(&main))
        || declares(&format!("{folder}/mod.rs"))
        || declares(&format!("{folder}.rs"))
}

/// Checks that targets with `test = false` have no tests, and libraries with `doctest = false` no examples. Targets
/// that borrow the sources of another package through `..` match no file, since that package runs their tests.
pub(super) fn check_disabled(metadata: &Value, files: &Files) -> Finding {
    let (mut checked, mut problems) = (0, Vec::new());
    let packages = list(&metadata["packages"]).iter();
    for target in packages.flat_map(|package| list(&package["targets"])) {
        let keys: &[&str] = match target["kind"][0].as_str() {
            Some("lib") => &["test", "doctest"],
            Some("bin") => &["test"],
            _ => &[],
        };
        let root = relative(metadata, &target["src_path"]).unwrap_or_default();
        for key in keys.iter().filter(|key| target[**key] == false) {
            checked += 1;
            let begins_one = if *key == "test" {
                begins_test
            } else {
                begins_example
            };
            for (path, text) in &files.0 {
                if is_source(path, &root, files) && text.lines().map(str::trim).any(begins_one) {
                    problems.push(format!(
                        "{path} has a test that never runs; remove `{key} = false` from its package"
                    ));
                }
            }
        }
    }
    (checked, problems)
}

/// Returns true for a line that begins a test, or a module of tests.
pub(crate) fn begins_test(line: &str) -> bool {
    ["#[test]", "#[tokio::test", "#[cfg(test)]"]
        .iter()
        .any(|start| line.starts_with(start))
}

fn begins_example(line: &str) -> bool {
    let comment = line.strip_prefix("///").or(line.strip_prefix("//!"));
    comment.is_some_and(|comment| comment.trim_start().starts_with("```"))
}

/// Returns whether a file is the root of a target, or belongs to a module that the root declares.
fn is_source(path: &str, root: &str, files: &Files) -> bool {
    let folder = root.trim_end_matches(|letter| letter != '/');
    let module = path
        .strip_prefix(folder)
        .and_then(|rest| rest.split(['/', '.']).next());
    path == root || module.is_some_and(|module| modules(files.text(root)).any(|one| one == module))
}

/// Returns the names of the modules that a source declares in other files.
fn modules(source: &str) -> impl Iterator<Item = &str> {
    source.lines().filter_map(|line| {
        let (visibility, name) = line.strip_suffix(';')?.split_once("mod ")?;
        (visibility.is_empty() || visibility.starts_with("pub")).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the files that are reported for a package with the programs `main.rs` and `own.rs`.
    fn unlisted(files: &Files) -> Vec<String> {
        let metadata = json!({ "workspace_root": "/weir", "packages": [{
            "manifest_path": "/weir/a/Cargo.toml",
            "targets": [{ "src_path": "/weir/a/tests/main.rs" }, { "src_path": "/weir/a/tests/own.rs" }],
        }]});
        let (_, problems) = check_listed(&metadata, files);
        let paths = problems.iter().filter_map(|line| line.split(' ').next());
        paths.map(str::to_owned).collect()
    }

    #[test]
    fn roots_and_listed_modules_are_accepted() {
        let files = Files::from([
            ("a/tests/main.rs", "mod one;\nmod support;\n"),
            ("a/tests/own.rs", ""),
            ("a/tests/one.rs", "mod part;\n"),
            ("a/tests/one/part.rs", ""),
            ("a/tests/support/mod.rs", "pub(crate) mod log;\n"),
            ("a/tests/support/log.rs", ""),
            ("a/tests/fixtures/limits.toml", ""),
            ("a/src/daemon/tests/disk.rs", ""),
        ]);
        assert_eq!(unlisted(&files), [""; 0]);
        assert_eq!(check_listed(&json!({}), &files).0, 0);
    }

    #[test]
    fn files_that_no_parent_lists_are_reported() {
        for forgotten in [
            "a/tests/new.rs",
            "a/tests/disabled.rs",
            "a/tests/folder/mod.rs",
            "a/tests/support/one.rs",
            "a/tests/program/main.rs",
        ] {
            let files = Files::from([
                (
                    "a/tests/main.rs",
                    "// mod disabled;\nmod one;\nmod renew;\nmod support;\n",
                ),
                ("a/tests/support/mod.rs", ""),
                (forgotten, ""),
            ]);
            assert_eq!(unlisted(&files), [forgotten]);
        }
    }

    #[test]
    fn targets_without_a_harness_may_have_no_tests() {
        let metadata = json!({ "workspace_root": "/weir", "packages": [{ "targets": [
            { "kind": ["lib"], "src_path": "/weir/a/src/lib.rs", "test": true, "doctest": false },
            { "kind": ["bin"], "src_path": "/weir/a/src/main.rs", "test": false, "doctest": false },
        ]}]});
        let problems = |path, text| {
            let files = Files::from([
                ("a/src/lib.rs", "pub mod shared;\n"),
                ("a/src/main.rs", "mod own;\n"),
                (path, text),
            ]);
            let (checked, problems) = check_disabled(&metadata, &files);
            assert_eq!(checked, 2);
            problems.len()
        };
        assert_eq!(problems("a/src/shared.rs", "#[test]"), 0);
        assert_eq!(problems("a/src/main.rs", "    #[test]"), 1);
        assert_eq!(problems("a/src/own/part.rs", "#[tokio::test]"), 1);
        assert_eq!(problems("a/src/shared.rs", "/// ```"), 1);
        assert_eq!(problems("a/src/shared/part.rs", "//! ```no_run"), 1);
        assert_eq!(problems("a/src/own.rs", "/// ```"), 0);
    }
}

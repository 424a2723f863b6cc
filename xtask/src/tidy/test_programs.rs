//! Test files that no test program compiles.

use serde_json::Value;

use super::{Finding, files::Files};

/// Checks that every Rust file below the folder `tests` of a package is the root of a test program, or a module
/// that its parent lists. Cargo ignores any other file without a message, so its tests would never run.
pub(super) fn check_listed(metadata: &Value, files: &Files) -> Finding {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let workspace = metadata["workspace_root"].as_str().unwrap_or_default();
    let relative = |path: &Value| {
        let path = path.as_str()?.strip_prefix(workspace)?;
        Some(path.trim_start_matches('/').to_owned())
    };
    let (mut checked, mut problems) = (0, Vec::new());
    for package in list(&metadata["packages"]) {
        let manifest = relative(&package["manifest_path"]).unwrap_or_default();
        let folder = format!("{}tests/", manifest.trim_end_matches("Cargo.toml"));
        let targets = list(&package["targets"]);
        let roots = targets.iter().map(|target| relative(&target["src_path"]));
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
    let declaration = format!("mod {name};");
    let declares = |parent: &str| {
        files.text(parent).lines().any(|line| {
            let visibility = line.strip_suffix(&declaration);
            visibility.is_some_and(|words| words.is_empty() || words.starts_with("pub"))
        })
    };
    let main = format!("{folder}/main.rs");
    (roots.contains(&main) && declares(&main))
        || declares(&format!("{folder}/mod.rs"))
        || declares(&format!("{folder}.rs"))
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
}

//! Finds the files that a source refers to by a relative path, as in `include_str!`, `#[path]` or a manifest.

use super::snapshot::Snapshot;

/// Returns the files that a file refers to. `package` is the folder of its package, at which paths may start too.
///
/// A text that only looks like a path adds a needless input, which is harmless.
pub(super) fn of<'s>(file: &str, package: &str, snapshot: &'s Snapshot) -> Vec<&'s str> {
    if !file.ends_with(".rs") && !file.ends_with("Cargo.toml") {
        return Vec::new();
    }
    let folder = file.trim_end_matches(|letter| letter != '/');
    let mut found = Vec::new();
    let source = snapshot.text(file);
    // Few files have such a path, and this search is much quicker.
    if !source.contains("../") {
        return found;
    }
    for relative in relative_paths(source) {
        for path in [folder, package]
            .into_iter()
            .filter_map(|start| resolve(start, relative))
        {
            found.extend(files_at(&path, file, snapshot));
        }
    }
    found
}

/// Returns the quoted texts that begin with `../` or `/../`, outside of comments.
fn relative_paths(source: &str) -> impl Iterator<Item = &str> {
    let code = source
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    code.flat_map(|line| {
        let starts = line
            .match_indices("\"../")
            .chain(line.match_indices("\"/../"));
        starts.filter_map(|(index, _)| Some(line[index + 1..].split_once('"')?.0))
    })
}

/// Returns the path in the workspace; `None` if it leaves the workspace.
fn resolve(folder: &str, relative: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in folder.split('/').chain(relative.split('/')) {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()?),
            name => names.push(name),
        }
    }
    Some(names.join("/"))
}

/// Returns the file at a path, or the files in a folder. The first file of a module or crate stands for its folder.
fn files_at<'s>(path: &str, referrer: &str, snapshot: &'s Snapshot) -> Vec<&'s str> {
    let module = ["/mod.rs", "/lib.rs"]
        .iter()
        .find_map(|name| path.strip_suffix(name));
    if let (Some((file, _)), None) = (snapshot.0.get_key_value(path), module) {
        return vec![file];
    }
    let folder = format!("{}/", module.unwrap_or(path));
    // Tests of URLs have texts such as "/../", which name no input.
    if referrer.starts_with(&folder) {
        return Vec::new();
    }
    let is_package = snapshot.0.contains_key(&format!("{folder}Cargo.toml"));
    let tests = format!("{folder}tests/");
    let files = snapshot.below(&folder).map(|(file, _)| file.as_str());
    files
        .filter(|file| !(is_package && file.starts_with(&tests)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_start_at_the_file_or_at_its_package() {
        let found = |source| {
            let snapshot = Snapshot::from_iter([
                ("one/tests/a/b.rs", source),
                ("docs/a.md", ""),
                ("docs/b.md", ""),
                ("two/Cargo.toml", ""),
                ("two/src/lib.rs", ""),
                ("two/src/part.rs", ""),
                ("two/tests/main.rs", ""),
            ]);
            of("one/tests/a/b.rs", "one/", &snapshot).join(" ")
        };
        for (source, expected) in [
            (r#"include_str!("../../../docs/a.md")"#, "docs/a.md"),
            (
                r#"concat!(env!("CARGO_MANIFEST_DIR"), "/../docs")"#,
                "docs/a.md docs/b.md",
            ),
            (
                r#"build_script("../two")"#,
                "two/Cargo.toml two/src/lib.rs two/src/part.rs",
            ),
            (
                r#"path = "../two/src/lib.rs""#,
                "two/src/lib.rs two/src/part.rs",
            ),
            (
                r#"["/../", "../", "../../../../../docs/a.md", "../absent", "../docs"#,
                "",
            ),
        ] {
            assert_eq!(found(source), expected, "{source}");
        }
    }

    #[test]
    fn a_path_is_found_in_any_source() {
        const NOISE: [&str; 9] = ["\"", "'\"'", "\\\"", "..", "/", "../", "é", "\n", "x"];
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let depth = random.usize(1..5);
            let mut noise = || {
                String::from_iter(
                    (0..random.usize(..30)).map(|_| NOISE[random.usize(..NOISE.len())]),
                )
            };
            let source = format!(
                "{}\nx\"{}docs/a.md\"{}",
                noise(),
                "../".repeat(depth),
                noise()
            );
            let file = format!("{}lib.rs", "folder/".repeat(depth));
            let snapshot =
                Snapshot::from_iter([(file.as_str(), source.as_str()), ("docs/a.md", "")]);
            assert!(
                of(&file, "folder/", &snapshot).contains(&"docs/a.md"),
                "seed {seed}"
            );
        }
    }
}

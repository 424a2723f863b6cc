//! Copies a checkout. Files that are already equal keep their modification times, so Cargo compiles only changes.

use std::{
    env, fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::Command,
};

use anyhow::{Context as _, Result};

use crate::{
    check::snapshot::{Content, Snapshot},
    output, shell,
};

/// Directories of the tree that are not part of the copy.
const OWN: [&str; 2] = ["target", ".git"];

/// Makes a tree equal to a snapshot, and commits it there. Some checks list the files of a repository.
pub(super) fn write(snapshot: &Snapshot, tree: &Path) -> Result<()> {
    fs::create_dir_all(tree).with_context(|| tree.display().to_string())?;
    prune(snapshot, tree, "")?;
    for (name, content) in &snapshot.0 {
        let path = tree.join(name);
        write_file(&path, content).with_context(|| path.display().to_string())?;
    }
    commit(tree).or_else(|_| {
        output::note("the repository in the cache is damaged; making a new one");
        shell::remove(&tree.join(".git"))?;
        commit(tree)
    })
}

/// Removes everything from a folder of the tree that the snapshot lacks.
fn prune(snapshot: &Snapshot, tree: &Path, folder: &str) -> Result<()> {
    for entry in fs::read_dir(tree.join(folder))? {
        let entry = entry?;
        let name = format!("{folder}{}", entry.file_name().display());
        let inner = format!("{name}/");
        if !entry.file_type()?.is_dir() {
            if !snapshot.0.contains_key(&name) {
                shell::remove(&entry.path())?;
            }
        } else if OWN.contains(&name.as_str()) {
            continue;
        } else if snapshot.below(&inner).next().is_some() {
            prune(snapshot, tree, &inner)?;
        } else {
            shell::remove(&entry.path())?;
        }
    }
    Ok(())
}

fn write_file(path: &Path, content: &Content) -> Result<()> {
    if Content::read(path).is_ok_and(|found| found.as_ref() == Some(content)) {
        return Ok(());
    }
    shell::remove(path)?;
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    match content {
        Content::Link(destination) => symlink(destination, path)?,
        Content::File {
            bytes,
            is_executable,
        } => {
            fs::write(path, bytes)?;
            let mode = if *is_executable { 0o755 } else { 0o644 };
            fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
        }
    }
    Ok(())
}

fn commit(tree: &Path) -> Result<()> {
    let git = |arguments: &str| {
        let mut git = Command::new("git");
        // The user's hooks, signatures and filters are not meant for this repository.
        git.env_clear()
            .envs(env::var_os("PATH").map(|path| ("PATH", path)));
        git.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_DIR", ".git");
        git.args("-c user.name=checks -c user.email= -c gc.autoDetach=false".split(' '));
        shell::output(git.args(arguments.split(' ')).current_dir(tree))
    };
    // The daemon's build script runs again if the repository's configuration is written.
    if !tree.join(".git").exists() {
        git("init --quiet")?;
    }
    git("add --all --force -- . :!target")?;
    if !git("status --porcelain --untracked-files=no")?.is_empty() {
        git("commit --quiet --message snapshot")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn tracked(tree: &Path) -> String {
        let mut git = Command::new("git");
        shell::output(
            git.args(["ls-tree", "-r", "--name-only", "HEAD"])
                .current_dir(tree),
        )
        .unwrap()
    }

    #[test]
    fn the_copy_equals_each_snapshot_and_keeps_its_builds() {
        let tree = tempfile::tempdir().unwrap();
        let tree = tree.path();
        let built = tree.join("target/built");
        fs::create_dir_all(&built).unwrap();
        let mut last = Snapshot::from_iter([("a", "#!"), ("b/c", "3"), ("d/e", "2")]);
        last.0.insert("f".to_owned(), Content::Link("a".into()));
        for snapshot in [
            Snapshot::from_iter([("a/b", "1"), ("b", "2"), ("f", ""), ("gone/too", "")]),
            Snapshot::from_iter([("a", "1"), ("b/c", "2")]),
            last,
        ] {
            write(&snapshot, tree).unwrap();
            for (name, content) in &snapshot.0 {
                let found = Content::read(&tree.join(name)).unwrap();
                assert_eq!(found.as_ref(), Some(content), "{name}");
            }
            assert!(tracked(tree).lines().eq(snapshot.0.keys()));
        }
        assert!(built.exists() && !tree.join("gone").exists());
    }

    #[test]
    fn only_files_that_differ_get_a_new_time() {
        let tree = tempfile::tempdir().unwrap();
        let tree = tree.path();
        let snapshot = Snapshot::from_iter([("same", "1"), ("damaged", "2")]);
        write(&snapshot, tree).unwrap();
        fs::write(tree.join("damaged"), "3").unwrap();
        let files = ["same", "damaged"].map(|name| tree.join(name));
        for file in &files {
            let file = fs::File::open(file).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        write(&snapshot, tree).unwrap();
        let is_old =
            |file: &Path| file.metadata().unwrap().modified().unwrap() == SystemTime::UNIX_EPOCH;
        assert!(is_old(&files[0]) && !is_old(&files[1]));
        assert_eq!(fs::read_to_string(&files[1]).unwrap(), "2");
    }

    #[test]
    fn a_damaged_repository_is_made_again() {
        let tree = tempfile::tempdir().unwrap();
        let snapshot = Snapshot::from_iter([("a", "1")]);
        for file in ["HEAD", "index"] {
            write(&snapshot, tree.path()).unwrap();
            fs::write(tree.path().join(".git").join(file), "damage").unwrap();
            write(&snapshot, tree.path()).unwrap();
            assert_eq!(tracked(tree.path()), "a\n");
        }
    }
}

//! Installs the programs that `cargo xtask applications test` runs behind a gate.

use std::{fs, path::Path, thread};

use anyhow::Result;

use super::{conda, tools, unpacked};
use crate::{output, shell};

/// The folder whose files pin the versions.
const PROGRAMS: &str = "chaos-tests/applications/programs";

/// Installs all of them among the tools, unless these versions are there.
pub(super) fn install() -> Result<()> {
    thread::scope(|scope| {
        let node = scope.spawn(|| pinned("node-applications", "package-lock.json", npm));
        pinned("python-applications", "requirements.txt", pip)?;
        unpacked("nginx", "usr/sbin/nginx")?;
        unpacked("haproxy", "usr/sbin/haproxy")?;
        if conda::is_available() {
            conda::OAUTH2_PROXY.install()?;
        }
        node.join().expect("the installation does not panic")
    })
}

/// Builds `redis-rs/debug/redis-rs-client` among the tools.
pub(super) fn redis_rs() -> Result<()> {
    let mut build = shell::cargo("build --locked --manifest-path");
    build.arg(shell::root().join(PROGRAMS).join("redis-rs/Cargo.toml"));
    shell::run(build.arg("--target-dir").arg(tools().join("redis-rs")))
}

/// Fills a directory anew, unless a complete installation from the same list of versions is there.
fn pinned(name: &str, list: &str, install: fn(&Path, &Path) -> Result<()>) -> Result<()> {
    let list = shell::root().join(PROGRAMS).join(list);
    let wanted = fs::read(&list)?;
    let directory = tools().join(name);
    let receipt = directory.join("installed");
    if fs::read(&receipt).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    output::heading(&format!("installing {name}"));
    install(&list, &shell::emptied(directory)?)?;
    Ok(fs::write(receipt, wanted)?)
}

fn npm(list: &Path, directory: &Path) -> Result<()> {
    for file in ["package.json", "package-lock.json"] {
        fs::copy(list.with_file_name(file), directory.join(file))?;
    }
    let options = "ci --ignore-scripts --no-audit --no-fund --no-update-notifier";
    shell::run(
        shell::command("npm")
            .args(options.split(' '))
            .current_dir(directory),
    )
}

fn pip(list: &Path, directory: &Path) -> Result<()> {
    let options = "-m pip install --quiet --no-compile --no-deps --only-binary :all: --requirement";
    let mut pip = shell::command("python3");
    shell::run(
        pip.args(options.split(' '))
            .arg(list)
            .arg("--target")
            .arg(directory),
    )
}

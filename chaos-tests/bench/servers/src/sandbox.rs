//! The namespaces and the directory of a run.
//!
//! Servers have no password here, so nothing else may reach them. The benchmark is the first process of
//! its namespace, so the kernel ends all servers with it.

use std::{
    env, fs,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, ExitCode},
};

use anyhow::{Context as _, Result, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tempfile::TempDir;
use tokio::{
    signal::unix::{SignalKind, signal},
    task::spawn_blocking,
};

use crate::{command, wait_until};

/// The variable that is set in the sandbox.
const INSIDE: &str = "WEIR_BENCH_SANDBOX";

/// Starts this program again in a sandbox, and does the work there. The work returns true if it has succeeded.
pub async fn in_sandbox(work: impl Future<Output = Result<bool>>) -> ExitCode {
    match around(work).await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn around(work: impl Future<Output = Result<bool>>) -> Result<bool> {
    if env::var_os(INSIDE).is_some() {
        let status = Command::new("ip")
            .args(["link", "set", "lo", "up"])
            .status()?;
        ensure!(status.success(), "cannot bring up loopback");
        return work.await;
    }
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let files = TempDir::with_prefix("weir-bench-")?;
    // A node that root starts continues as another user.
    fs::set_permissions(&files, fs::Permissions::from_mode(0o755))?;
    let mut child = command(Path::new("unshare"))
        .args(["--net", "--pid", "--fork", "--mount-proc", "--kill-child"])
        .arg(env::current_exe()?)
        .args(env::args_os().skip(1))
        .env(INSIDE, "1")
        .env("TMPDIR", files.path())
        .spawn()
        .context("cannot run unshare")?;
    let id = Pid::from_raw(child.id().cast_signed());
    tokio::select! {
        status = spawn_blocking(move || child.wait()) => return Ok(status??.success()),
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    kill(id, Signal::SIGKILL)?;
    // The servers may write for another moment.
    wait_until("the removal of the files", async || {
        Ok(fs::remove_dir_all(&files).is_ok())
    })
    .await?;
    Ok(false)
}

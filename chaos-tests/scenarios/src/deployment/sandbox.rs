//! Namespaces of network, mounts and processes, without a route out, in which a script starts servers.

use std::{
    env,
    fs::{self, File},
    net::Ipv4Addr,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};

use super::terminal::Terminal;
use crate::{clock, command, namespace::Namespace, process::Process};

/// The sandbox's address in the network of its `three_hosts`.
pub(super) const ROUTER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// The addresses of those hosts.
pub(super) const HOSTS: [Ipv4Addr; 3] = [
    Ipv4Addr::new(192, 0, 2, 11),
    Ipv4Addr::new(192, 0, 2, 12),
    Ipv4Addr::new(192, 0, 2, 13),
];
/// Time limit for a script to start its servers.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum age of a sandbox. Then its processes are killed, which fails a command that hangs.
const MAX_AGE: Duration = Duration::from_secs(50 * 60);

/// A running sandbox. All its processes and mounts end when it is dropped, or when this process dies.
#[derive(Debug)]
pub(super) struct Sandbox {
    unshare: Child,
    /// The script, which is the first process of the namespaces.
    init: Process,
    cgroup: String,
    directory: PathBuf,
    _lock: File,
}

impl Sandbox {
    /// Runs `script` after `sandbox.sh` in the new directory `files/name`, and returns when it has run. The
    /// script keeps its processes in the cgroup `$CGROUP`.
    pub(super) fn start(files: &Path, name: &str, script: &str) -> Result<Self> {
        fs::create_dir_all(files)?;
        let lock = File::create(files.join("lock"))?;
        ensure!(
            lock.try_lock().is_ok(),
            "another test uses {}",
            files.display()
        );
        let directory = files.canonicalize()?.join(format!("weir-{name}"));
        if directory.exists() {
            fs::remove_dir_all(&directory).with_context(|| directory.display().to_string())?;
        }
        fs::create_dir(&directory)?;
        let cgroup = format!("weir-{name}");
        remove_cgroups(&cgroup);
        // `read` returns when this process closes the pipe.
        let script = format!(
            "{}\n{script}\ntouch started\nread -r",
            include_str!("sandbox.sh")
        );
        fs::write(directory.join("sandbox.sh"), script)?;
        let log = File::create(directory.join("sandbox.log"))?;
        let unshare = clean_command("unshare", &directory)?
            .args(
                "--net --mount --pid --uts --fork --mount-proc --kill-child bash sandbox.sh"
                    .split(' '),
            )
            .env("CGROUP", &cgroup)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("cannot run unshare")?;
        let failure = || {
            let log = fs::read_to_string(directory.join("sandbox.log")).unwrap_or_default();
            format!(
                "the sandbox has ended; see the logs in {}\n{log}",
                directory.display()
            )
        };
        let init = clock::wait_for("the sandbox's script", START_TIMEOUT, || match Process::of(
            unshare.id(),
        ) {
            Some(parent) => parent.child().map(Some),
            None => Some(None),
        })?;
        let init = init.with_context(failure)?;
        let sandbox = Self {
            unshare,
            init,
            cgroup,
            directory: directory.clone(),
            _lock: lock,
        };
        thread::spawn(move || {
            // An interrupt ends this wait too.
            let _ended = clock::wait_for("its end", MAX_AGE, || (!init.is_alive()).then_some(()));
            init.kill();
        });
        clock::wait_for("the sandbox's servers", START_TIMEOUT, || {
            (directory.join("started").exists() || !init.is_alive()).then_some(())
        })?;
        if !init.is_alive() {
            bail!(failure());
        }
        Ok(sandbox)
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the path at which this process finds a file of the sandbox.
    pub(super) fn path_outside(&self, inside: &str) -> PathBuf {
        format!("/proc/{}/root{inside}", self.init.pid).into()
    }

    pub(super) fn network(&self) -> Namespace {
        Namespace::at("sandbox", self.path_outside("/proc/1/ns/net"))
    }

    /// Opens a terminal in the sandbox's directory.
    pub(super) fn terminal(&self) -> Result<Terminal> {
        self.terminal_of("bash -s")
    }

    /// Opens a terminal with a command that becomes a shell.
    pub(super) fn terminal_of(&self, shell: &str) -> Result<Terminal> {
        let mut enter = clean_command("nsenter", &self.directory)?;
        enter.args(["--net", "--mount", "--pid", "--uts", "--wd", "--target"]);
        enter.arg(self.init.pid.to_string()).process_group(0);
        Terminal::open(enter.args(["bash", "-c", &format!("exec {shell}")]))
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.init.kill();
        // The kernel reports the end of the first process after that of all others.
        let _status = self.unshare.wait();
        remove_cgroups(&self.cgroup);
    }
}

/// Returns a command without the user's variables and files, which could name a real daemon or cluster.
fn clean_command(program: &str, directory: &Path) -> Result<Command> {
    let mut command = Command::new(program);
    // The client of Docker must be the one that was installed with the daemon.
    let path = format!("/usr/sbin:/usr/bin:{}", env::var("PATH")?);
    command
        .env_clear()
        .env("PATH", path)
        .env("HOME", directory)
        .current_dir(directory);
    Ok(command)
}

fn remove_cgroups(name: &str) {
    let script = r#"find /sys/fs/cgroup/{,*/}"$0" -depth -type d -delete"#;
    // Most hierarchies do not have the group.
    let _removed = command::run(Command::new("bash").args(["-c", script, name]));
}

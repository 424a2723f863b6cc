//! Child processes that end with this program.

use std::{
    fs::{self, File},
    net::{Ipv4Addr, TcpListener},
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use nix::{
    sched::{CpuSet, sched_getaffinity, sched_setaffinity},
    sys::signal::{Signal, kill},
    time::clock_getcpuclockid,
    unistd::Pid,
};
use tempfile::NamedTempFile;
use tokio::{net::TcpStream, time::sleep};

/// Time limit for a start, a stop or another condition.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running program. It is killed when this is dropped.
pub struct Process {
    child: Child,
    log: NamedTempFile,
}

/// Returns a command whose process the kernel kills when this program ends.
pub fn command(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]).arg(program);
    command
}

impl Process {
    /// Starts a program, and waits until it listens on a port.
    pub async fn start(command: &mut Command, port: u16) -> Result<Self> {
        let log = NamedTempFile::new()?;
        let output = || File::options().append(true).open(log.path());
        let child = command
            .stdin(Stdio::null())
            .stdout(output()?)
            .stderr(output()?)
            .spawn();
        let child = child.with_context(|| format!("cannot run {command:?}"))?;
        let mut process = Self { child, log };
        let listens = async || {
            ensure!(process.child.try_wait()?.is_none(), "it has ended");
            Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port))
                .await
                .is_ok())
        };
        if let Err(error) = wait_until("its port", listens).await {
            bail!(
                "{command:?}: {error}\n{}",
                fs::read_to_string(process.log.path())?
            );
        }
        Ok(process)
    }

    /// Sends a signal, and waits for the end of the process.
    pub async fn end(&mut self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        wait_until("the end of a server", async || {
            Ok(self.child.try_wait()?.is_some())
        })
        .await
    }

    /// Sends a signal, and does not wait.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(self.pid(), signal)?)
    }

    /// Returns the CPU time of all its threads, including the kernel's work for them.
    pub fn cpu_time(&self) -> Result<Duration> {
        cpu_time(self.id())
    }

    /// Returns the peak of its resident memory, in bytes.
    pub fn peak_memory(&self) -> Result<u64> {
        peak_memory(self.id())
    }

    /// Returns its present resident memory without mapped files, in bytes.
    pub fn private_memory(&self) -> Result<u64> {
        memory(self.id(), "RssAnon:")
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id().cast_signed())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns [`Process::cpu_time`] of any process.
pub fn cpu_time(id: u32) -> Result<Duration> {
    let clock = clock_getcpuclockid(Pid::from_raw(id.cast_signed()))?;
    Ok(clock.now()?.into())
}

/// Returns [`Process::peak_memory`] of any process.
pub fn peak_memory(id: u32) -> Result<u64> {
    memory(id, "VmHWM:")
}

fn memory(id: u32, label: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{id}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(label));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.with_context(|| format!("no {label}"))?.parse::<u64>()? * 1_024)
}

/// The CPUs of this thread, which its children inherit. Dropping this allows all of them again.
pub struct Cpus(CpuSet);

impl Cpus {
    const THIS_THREAD: Pid = Pid::from_raw(0);

    /// Reads the allowed CPUs.
    pub fn new() -> Result<Self> {
        Ok(Self(sched_getaffinity(Self::THIS_THREAD)?))
    }

    /// Moves this thread to one CPU. Numbers beyond the last CPU start at the first again.
    pub fn pin(&self, number: usize) -> Result<()> {
        let allowed = (0..CpuSet::count()).filter(|&cpu| self.0.is_set(cpu) == Ok(true));
        let mut one = CpuSet::new();
        one.set(allowed.cycle().nth(number).context("no CPU")?)?;
        Ok(sched_setaffinity(Self::THIS_THREAD, &one)?)
    }
}

impl Drop for Cpus {
    fn drop(&mut self) {
        let _ = sched_setaffinity(Self::THIS_THREAD, &self.0);
    }
}

/// Returns different free ports of loopback.
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    let listeners = (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
    let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    listeners
        .iter()
        .map(|one| Ok(one.local_addr()?.port()))
        .collect()
}

/// Waits until a condition holds, or fails after 30 s.
pub async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let begun = Instant::now();
    while !holds().await? {
        ensure!(begun.elapsed() < PATIENCE, "waited {PATIENCE:?} for {what}");
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

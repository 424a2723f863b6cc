//! Runs the command of a job with its priority and its logs, and measures its CPU time.

use std::{
    fs::{self, File},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::shell;

/// Maximum time of a command. Then it is stopped, and its job fails.
const MAX_TIME: Duration = Duration::from_secs(45 * 60);
/// Time that a stopped command has for cleaning up. Then it is killed.
const CLEAN_UP_TIME: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The unit of times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Lets a signal stop all commands, instead of ending this process.
pub(super) fn catch_interrupts() -> Result<()> {
    // Under `nohup` the signal is ignored, which a child inherits. A handler would undo that.
    let survives_hang_up = shell::output(Command::new("sh").args(["-c", "kill -HUP $$"])).is_ok();
    let hang_up = (!survives_hang_up).then_some(SIGHUP);
    for signal in [SIGINT, SIGTERM].into_iter().chain(hang_up) {
        signal_hook::flag::register(signal, Arc::clone(&IS_INTERRUPTED))?;
    }
    Ok(())
}

pub(super) fn is_interrupted() -> bool {
    IS_INTERRUPTED.load(Ordering::Relaxed)
}

/// Returns false if `nice` is refused a higher priority. It then prints a warning, and runs its command all the same.
pub(super) fn can_raise_priority() -> bool {
    let probe = Command::new("nice").args(["-n", "-1", "true"]).output();
    probe.is_ok_and(|probe| probe.stderr.is_empty())
}

/// The place and the priority of a job's commands, and the CPU time that they have used.
#[derive(Debug)]
pub(super) struct Launcher {
    /// The path of the logs, without their extensions.
    logs: PathBuf,
    niceness: i8,
    pub cpu_time: Duration,
}

/// The result of a command.
#[derive(Debug)]
pub(super) struct Ended {
    pub status: ExitStatus,
    pub output: String,
    pub errors: String,
}

impl Launcher {
    pub(super) fn new(directory: &Path, job: &str, niceness: i8) -> Self {
        let words = job.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
        Self {
            logs: directory.join(words.join("-")),
            niceness,
            cpu_time: Duration::ZERO,
        }
    }

    /// Runs a command in a process group of its own, and ends all that remains of the group.
    pub(super) fn run(&mut self, command: &Command) -> Result<Ended> {
        let [output, errors] = ["out", "err"].map(|extension| self.logs.with_extension(extension));
        let mut child = self
            .wrapped(command)
            .stdout(File::create(&output)?)
            .stderr(File::create(&errors)?)
            .spawn()
            .context("cannot run setpriv")?;
        let is_in_time = self.wait_for_exit(child.id())?;
        // The id cannot be used again before the process is reaped.
        signal_group(child.id(), "KILL");
        let status = child.wait()?;
        let minutes = MAX_TIME.as_secs() / 60;
        ensure!(
            is_in_time,
            "stopped after {minutes} minutes; see {}",
            errors.display()
        );
        let text = |path| fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        Ok(Ended {
            status,
            output: text(&output)?,
            errors: text(&errors)?,
        })
    }

    fn wrapped(&self, command: &Command) -> Command {
        // The signal ends the command if this process is killed.
        let mut wrapped = shell::command("setpriv");
        wrapped.args([
            "--pdeathsig",
            "TERM",
            "nice",
            "-n",
            &self.niceness.to_string(),
        ]);
        wrapped.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => wrapped.env(name, value),
                None => wrapped.env_remove(name),
            };
        }
        if let Some(directory) = command.get_current_dir() {
            wrapped.current_dir(directory);
        }
        wrapped.stdin(Stdio::null()).process_group(0);
        wrapped
    }

    /// Waits until a process has exited, without reaping it, and adds its CPU time. Returns false if it took too long.
    fn wait_for_exit(&mut self, id: u32) -> Result<bool> {
        let begun = Instant::now();
        let mut stopped: Option<Instant> = None;
        loop {
            let status = Status::of(&id.to_string())?;
            if status.has_exited {
                self.cpu_time += status.cpu_time;
                return Ok(begun.elapsed() < MAX_TIME);
            }
            if stopped.is_some_and(|stopped| stopped.elapsed() > CLEAN_UP_TIME) {
                signal_group(id, "KILL");
            } else if stopped.is_none() && (is_interrupted() || begun.elapsed() >= MAX_TIME) {
                signal_group(id, "TERM");
                stopped = Some(Instant::now());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

fn signal_group(id: u32, signal: &str) {
    // This fails only if the group has ended.
    let _ended = shell::output(Command::new("sh").args(["-c", &format!("kill -{signal} -{id}")]));
}

/// Returns the CPU time of this process, and of the children that it has waited for.
pub(super) fn own_cpu_time() -> Duration {
    Status::of("self").map_or(Duration::ZERO, |status| status.cpu_time)
}

/// Returns the time for which all CPUs of the machine have been busy.
pub(super) fn machine_cpu_time() -> Duration {
    // The first line has user, nice, system, idle, iowait, irq and softirq.
    let text = fs::read_to_string("/proc/stat").unwrap_or_default();
    let fields = Vec::from_iter(text.split_whitespace().take(8));
    let ticks = [1, 2, 3, 6, 7]
        .iter()
        .filter_map(|index| fields.get(*index)?.parse::<u64>().ok());
    TICK.mul_f64(ticks.sum::<u64>() as f64)
}

/// Facts from `/proc/PID/stat`.
#[derive(Debug, PartialEq, Eq)]
struct Status {
    has_exited: bool,
    /// The time of the process, and of all descendants that their parents have waited for.
    cpu_time: Duration,
}

impl Status {
    fn of(process: &str) -> Result<Self> {
        let path = format!("/proc/{process}/stat");
        let text = fs::read(&path).with_context(|| path.clone())?;
        Self::parse(&String::from_utf8_lossy(&text))
            .with_context(|| format!("{path} has an unknown form"))
    }

    fn parse(text: &str) -> Option<Self> {
        // The name of the program comes before, and may have any characters.
        let fields = Vec::from_iter(text.rsplit_once(") ")?.1.split(' '));
        let ticks = fields
            .get(11..15)?
            .iter()
            .map(|ticks| ticks.parse::<u32>().ok());
        Some(Self {
            // The main thread is a zombie before the other threads have ended.
            has_exited: fields[0] == "Z" && *fields.get(17)? == "1",
            cpu_time: ticks.map(|ticks| Some(TICK * ticks?)).sum::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(script: &str) -> (Ended, Duration) {
        let logs = tempfile::tempdir().unwrap();
        let mut launcher = Launcher::new(logs.path(), "a: b/c", 0);
        let mut command = Command::new("sh");
        command
            .args(["-c", script])
            .env("WORD", "found")
            .current_dir("/proc");
        (launcher.run(&command).unwrap(), launcher.cpu_time)
    }

    #[test]
    fn a_command_keeps_its_environment_and_its_result() {
        let (ended, _) = run("echo $WORD; pwd >&2; exit 3");
        assert_eq!(ended.status.code(), Some(3));
        assert_eq!([ended.output, ended.errors], ["found\n", "/proc\n"]);
    }

    #[test]
    fn the_cpu_time_of_descendants_counts() {
        // The inner shell works until it has used a tenth of a second.
        let work =
            r#"until [ "${14:-0}" -ge 10 ]; do read -r line </proc/$$/stat; set -- $line; done"#;
        let (_, cpu_time) = run(&format!("sh -c '{work}'; true"));
        assert!(cpu_time >= TICK * 10, "{cpu_time:?}");
    }

    #[test]
    fn processes_that_a_command_leaves_are_ended() {
        let (ended, _) = run("sleep 600 & echo $!");
        let deadline = Instant::now() + Duration::from_secs(60);
        while Status::of(ended.output.trim()).is_ok_and(|status| !status.has_exited) {
            assert!(Instant::now() < deadline, "the process still runs");
            thread::sleep(POLL_INTERVAL);
        }
    }

    #[test]
    fn the_name_of_a_program_cannot_change_its_status() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let name = String::from_iter(
                (0..random.usize(..16)).filter_map(|_| random.choice([')', '(', ' ', 'Z', '1'])),
            );
            let [a, b, c, d] = [(); 4].map(|()| random.u32(..1 << 20));
            let has_exited = random.bool();
            let state = if has_exited { 'Z' } else { 'S' };
            let text =
                format!("7 ({name}) {state} 1 7 7 0 -1 0 9 9 0 0 {a} {b} {c} {d} 20 0 1 0 5\n");
            let expected = Status {
                has_exited,
                cpu_time: TICK * (a + b + c + d),
            };
            assert_eq!(Status::parse(&text), Some(expected), "seed {seed}");
        }
    }
}

//! Commands that compete for one lock on every host, and the overlap that they measure themselves.
//!
//! While a command runs, it appends its fence and the boot clock to one file. The hosts share a kernel, so the
//! order of the lines is the order of events.

use std::{
    fs,
    path::PathBuf,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::Result;
use tempfile::TempDir;

use crate::fleet::Fleet;

/// The command of host `$0`. It ignores SIGTERM, and runs for 10 ms or as long as its file `stay` exists.
const COMMAND: &str = r#"
trap '' TERM
note() { read -r time idle < /proc/uptime; echo "$WEIR_LOCK_FENCE $0 $time" >> lines; }
note
while sleep 0.01; note; test -e "stay-$0"; do :; done
"#;
/// The resolution of `/proc/uptime`, in seconds. A shorter overlap counts as this.
const RESOLUTION: f64 = 0.01;
/// The pause after a failed `weir lock`.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A sign of life of one command.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Line {
    pub(super) fence: u64,
    pub(super) host: usize,
    seconds: f64,
}

/// One loop of `weir lock` on each host. They end when this is dropped.
pub(super) struct Holders {
    directory: TempDir,
    is_over: Arc<AtomicBool>,
    loops: Vec<JoinHandle<()>>,
}

impl Holders {
    pub(super) fn start(fleet: &Fleet) -> Result<Self> {
        let directory = TempDir::with_prefix("weir-lock-holders-")?;
        let is_over = Arc::new(AtomicBool::new(false));
        let start = |host: usize| {
            let mut weir = fleet.operator.weir(host);
            weir.args(["lock", "job", "--wait", "5s", "--kill-after", "1s"])
                .args(["--", "sh", "-c", COMMAND, &host.to_string()])
                .current_dir(&directory)
                .stdin(Stdio::null())
                .stderr(Stdio::null());
            let is_over = Arc::clone(&is_over);
            thread::spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    if !weir.status().is_ok_and(|status| status.success()) {
                        thread::sleep(RETRY_PAUSE);
                    }
                }
            })
        };
        let loops = (0..fleet.plan.hosts.len()).map(start).collect();
        Ok(Self {
            directory,
            is_over,
            loops,
        })
    }

    /// Lets the commands of a host run until [`Self::let_go`].
    pub(super) fn stay(&self, host: usize) -> Result<()> {
        Ok(fs::write(self.stay_file(host), "")?)
    }

    pub(super) fn let_go(&self, host: usize) {
        // It is missing if the host does not stay.
        let _ = fs::remove_file(self.stay_file(host));
    }

    fn stay_file(&self, host: usize) -> PathBuf {
        self.directory.path().join(format!("stay-{host}"))
    }

    pub(super) fn lines(&self) -> Vec<Line> {
        parse(&fs::read_to_string(self.directory.path().join("lines")).unwrap_or_default())
    }
}

impl Drop for Holders {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        (0..self.loops.len()).for_each(|host| self.let_go(host));
        for thread in self.loops.drain(..) {
            let _ = thread.join();
        }
    }
}

fn parse(text: &str) -> Vec<Line> {
    let line = |line: &str| {
        let mut words = line.strip_suffix('\n')?.split(' ');
        Some(Line {
            fence: words.next()?.parse().ok()?,
            host: words.next()?.parse().ok()?,
            seconds: words.next()?.parse().ok()?,
        })
    };
    text.split_inclusive('\n').filter_map(line).collect()
}

/// Returns the number of times that the lock has passed to another command.
pub(super) fn hand_overs(lines: &[Line]) -> usize {
    let mut fences: Vec<u64> = lines.iter().map(|line| line.fence).collect();
    fences.sort_unstable();
    fences.dedup();
    fences.len().saturating_sub(1)
}

/// Returns the longest time, in seconds, for which a command ran after one with a larger fence had begun.
pub(super) fn overlap(lines: &[Line]) -> f64 {
    let mut beginnings: Vec<Line> = Vec::new();
    let mut longest = 0.0_f64;
    for line in lines {
        let later = beginnings.partition_point(|begun| begun.fence <= line.fence);
        if let Some(successor) = beginnings.get(later) {
            longest = longest
                .max(line.seconds - successor.seconds)
                .max(RESOLUTION);
        } else if beginnings.last().is_none_or(|last| last.fence < line.fence) {
            beginnings.push(*line);
        }
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_after_the_beginning_of_a_successor_is_an_overlap() {
        let measured = |text| (hand_overs(&parse(text)), overlap(&parse(text)));
        assert_eq!(
            measured("5 0 1.0\n5 0 2.0\n7 1 2.0\n7 1 3.0\n5 0 3"),
            (1, 0.0)
        );
        assert_eq!(measured("5 0 1.0\n7 1 2.0\n5 0 2.0\n"), (1, RESOLUTION));
        assert_eq!(measured("5 0 1.0\n7 1 2.0\n9 2 3.0\n5 0 4.5\n"), (2, 2.5));
    }
}

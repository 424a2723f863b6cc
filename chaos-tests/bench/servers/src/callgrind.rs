//! Counts of instructions, for differences that vanish in the noise of CPU times. They leave out the kernel's work.

use std::{fs, path::Path, process::Command, time::Instant};

use anyhow::{Context as _, Result, ensure};

/// The words before a program whose instructions will be counted.
pub const WRAPPER: [&str; 3] = ["valgrind", "--tool=callgrind", "--instr-atstart=no"];

/// The further option for [`Counter::finish_by_thread`].
pub const BY_THREAD: &str = "--separate-threads=yes";

/// Maximum number of threads that Valgrind runs.
const MAX_THREADS: u32 = 500;

/// Returns the option that follows [`WRAPPER`], and names the file for the counts.
pub fn output_option(counts: &Path) -> String {
    format!("--callgrind-out-file={}", counts.display())
}

/// The work of a process during some time.
#[derive(Clone, Copy, Debug)]
pub struct Work {
    /// The instructions that it has executed.
    pub instructions: f64,
    /// The length of that time.
    pub seconds: f64,
}

/// A process whose instructions are being counted.
#[derive(Debug)]
pub struct Counter<'a> {
    process: u32,
    counts: &'a Path,
    dumps: u32,
    since: Instant,
}

impl<'a> Counter<'a> {
    /// Begins to count.
    pub fn start(process: u32, counts: &'a Path) -> Result<Self> {
        control("--instr=on", process)?;
        Ok(Self {
            process,
            counts,
            dumps: 0,
            since: Instant::now(),
        })
    }

    /// Returns the work since the start, or since the previous call.
    pub fn take(&mut self) -> Result<Work> {
        control("--dump", self.process)?;
        let seconds = self.since.elapsed().as_secs_f64();
        self.since = Instant::now();
        self.dumps += 1;
        Ok(Work {
            instructions: total(&self.counts.with_extension(self.dumps.to_string()))?,
            seconds,
        })
    }

    /// Returns the work of each thread since the start. The process must run with [`BY_THREAD`].
    pub fn finish_by_thread(self) -> Result<Vec<Work>> {
        control("--dump", self.process)?;
        let seconds = self.since.elapsed().as_secs_f64();
        let files =
            (1..=MAX_THREADS).map(|thread| self.counts.with_extension(format!("1-{thread:02}")));
        files
            .filter(|file| file.exists())
            .map(|file| {
                Ok(Work {
                    instructions: total(&file)?,
                    seconds,
                })
            })
            .collect()
    }
}

fn total(file: &Path) -> Result<f64> {
    let counts = fs::read_to_string(file)?;
    let total = counts
        .lines()
        .find_map(|line| line.strip_prefix("totals: "));
    Ok(total.context("Callgrind has no total")?.parse()?)
}

fn control(option: &str, process: u32) -> Result<()> {
    let ended = Command::new("callgrind_control")
        .args([option, &process.to_string()])
        .output()?;
    ensure!(
        ended.status.success(),
        "callgrind_control has failed: {ended:?}"
    );
    Ok(())
}

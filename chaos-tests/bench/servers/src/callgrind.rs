//! Counts of instructions, for differences that vanish in the noise of CPU times. They leave out the kernel's work.

use std::{fs, path::Path, process::Command, time::Instant};

use anyhow::{Context as _, Result, ensure};

/// The words before a program whose instructions will be counted.
pub const WRAPPER: [&str; 3] = ["valgrind", "--tool=callgrind", "--instr-atstart=no"];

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
        let counts = fs::read_to_string(self.counts.with_extension(self.dumps.to_string()))?;
        let total = counts
            .lines()
            .find_map(|line| line.strip_prefix("totals: "));
        Ok(Work {
            instructions: total.context("Callgrind has no total")?.parse()?,
            seconds,
        })
    }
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

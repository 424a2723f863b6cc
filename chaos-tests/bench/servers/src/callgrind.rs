//! Counts of instructions, for differences that vanish in the noise of CPU times. They leave out the kernel's work.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};

/// The words before a program whose instructions will be counted.
pub const WRAPPER: [&str; 3] = ["valgrind", "--tool=callgrind", "--instr-atstart=no"];

/// Returns the option that follows [`WRAPPER`], and names the file for the counts.
pub fn output_option(counts: &Path) -> String {
    format!("--callgrind-out-file={}", counts.display())
}

/// Returns the instructions that a process executes during a second run of `load`.
pub fn instructions<T>(process: u32, counts: &Path, load: impl Fn() -> Result<T>) -> Result<f64> {
    let control = |option: &str| {
        let ended = Command::new("callgrind_control")
            .args([option, &process.to_string()])
            .output()?;
        ensure!(
            ended.status.success(),
            "callgrind_control has failed: {ended:?}"
        );
        Ok(())
    };
    load()?;
    control("--instr=on")?;
    load()?;
    control("--dump")?;
    let counts = fs::read_to_string(counts.with_extension("1"))?;
    let total = counts
        .lines()
        .find_map(|line| line.strip_prefix("totals: "));
    Ok(total.context("Callgrind has no total")?.parse()?)
}

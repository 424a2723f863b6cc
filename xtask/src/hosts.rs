//! Prepares the emulated machines of `hosts test`.

use std::{ffi::OsString, process::Command};

use anyhow::Result;
use clap::Args;
use weir_chaos_arguments::hosts::Machine;

use crate::{
    arm64, programs,
    setup::{self, Need},
    shell,
};

/// Options of `old-kernel`.
#[derive(Debug, Args)]
pub(crate) struct OldKernelOptions {
    /// Print one JSON object on standard output; progress goes to standard error
    #[arg(long)]
    json: bool,
}

/// Runs the short form under its former name. Returns only on failure.
pub(crate) fn old_kernel(options: &OldKernelOptions) -> Result<bool> {
    let words = ["hosts", "test", "--short"]
        .into_iter()
        .chain(options.json.then_some("--json"));
    become_test(&[Machine::Oldest], words.map(OsString::from))
}

/// Unpacks the machines, builds their programs, and replaces this process with the test. Returns only on failure.
pub(crate) fn become_test(
    machines: &[Machine],
    arguments: impl Iterator<Item = OsString>,
) -> Result<bool> {
    let has_arm64 = machines.contains(&Machine::Arm64);
    let mut needs = vec![
        Need::Kernel,
        Need::Debian,
        Need::BpfCompiler,
        Need::Namespaces,
        Need::Emulator,
    ];
    needs.extend(has_arm64.then_some(Need::Arm64));
    setup::run(&needs)?;
    machines
        .iter()
        .copied()
        .try_for_each(setup::machine_in_qemu)?;
    programs::build(&["weir-chaos", "weir-node", "weir"])?;
    if has_arm64 {
        arm64::build("dev", &["weir-node", "weir"])?;
    }
    let mut test = Command::new(shell::beside("debug")?.join("weir-chaos"));
    programs::replace(test.args(arguments).current_dir(shell::root()))
}

//! Runs the daemon on Debian's kernels in QEMU, for all that a veth pair on this machine's kernel cannot show.

mod daemon;
mod emulator;
mod image;
mod interfaces;
mod processors;
mod traffic;

use std::fs;

use anyhow::{Context as _, Result};
use clap::ValueEnum as _;
use weir_chaos_arguments::hosts::Machine;

use self::emulator::{Card, Emulator};
use crate::{deployment::repository, finding::Finding, progress};

/// Directory for the consoles of the machines, below the workspace.
const FILES: &str = "target/hosts";
/// The verifier must follow fewer instructions than this. It gives up at a million.
const VERIFIER_BOUND: u32 = include!("../../../../ebpf/xdp/verifier-bound");

/// The figures of all machines so far.
#[derive(Debug, Default)]
pub(crate) struct Results {
    pub(crate) findings: Vec<Finding>,
    /// The version of the first kernel, and the most instructions that its verifier has followed for a program.
    pub(crate) verifier: Option<(String, u32)>,
}

impl Results {
    fn add_verifier(&mut self, title: &str, machine: &mut Emulator) -> Result<()> {
        let count = daemon::verified_instructions(machine)?;
        let bar = (1.0, f64::from(VERIFIER_BOUND - 1));
        self.findings.push(Finding::new(
            format!("{title}: work of the verifier"),
            count,
            bar,
            "instructions",
        ));
        if self.verifier.is_none() {
            let version = machine.run("uname -v | sed 's/.*Debian \\([^ ]*\\).*/\\1/'")?;
            self.verifier = Some((version, count as u32));
        }
        Ok(())
    }
}

/// Boots a machine, and tests it.
pub(crate) fn test(kind: Machine, is_short: bool, results: &mut Results) -> Result<()> {
    let name = kind.to_possible_value().context("a machine has no name")?;
    let name = name.get_name();
    let log = format!("{FILES}/{name}.log");
    fs::create_dir_all(repository().join(FILES))?;
    let cards: &[Card] = match kind {
        Machine::Oldest | Machine::Newer => &interfaces::CARDS,
        Machine::ManyCpus | Machine::Arm64 => &[Card::Virtio],
    };
    let booted = progress::step(&format!("boot {name}"), || {
        Emulator::boot(kind, cards, &repository().join(&log))
    });
    let tested = booted.and_then(|mut machine| match kind {
        Machine::Oldest | Machine::Newer => interfaces::test(kind, &mut machine, is_short, results),
        Machine::ManyCpus => progress::step(name, || processors::test_many(&mut machine, results)),
        Machine::Arm64 => progress::step(name, || processors::test_arm64(&mut machine, results)),
    });
    tested.with_context(|| format!("the console is in {log}"))
}

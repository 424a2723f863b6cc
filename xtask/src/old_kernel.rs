//! Loads the kernel programs on the oldest supported Linux, whose verifier is the least capable.
//!
//! QEMU emulates a machine without a network card. Its root file system has the daemon and BusyBox.

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail};
use clap::Args;

use crate::{
    output, programs,
    setup::{self, Need},
    shell,
};

/// Options of the chore.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Print one JSON object on standard output; progress goes to standard error
    #[arg(long)]
    json: bool,
}

/// Pattern for Debian's packages of that kernel. Those for clouds are the smallest.
const KERNEL_PACKAGES: &str = r"^linux-image-6\.1\.0-[0-9]+-cloud-amd64$";
/// The verifier must follow fewer instructions than this. It gives up at a million.
const INSTRUCTIONS_BAR: u32 = include!("../../ebpf/xdp/verifier-bound");
/// Seconds after which the machine is stopped.
const DEADLINE_SECONDS: &str = "900";

const LIMITS: &str = "version = 1\n[[limit]]\nname = \"all\"\nrate = \"100 packets/s\"\n";
/// The first process of the machine. The daemon's first line shows that the limits are in force.
const INIT: &str = r#"#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir -p /proc /sys /dev /run /tmp
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
ip link set lo up
weir-node run --json --iface lo --xdp-mode generic --limits /limits.toml >/run/lines &
while [ -e /proc/$!/exe ] && [ ! -s /run/lines ]; do sleep 1; done
echo
echo "kernel: $(uname -v)"
grep -h verified_insns /proc/$!/fdinfo/*
poweroff -f
"#;

/// Runs the chore. Returns false if a program misses the bar.
pub(crate) fn run(options: &Options) -> Result<bool> {
    setup::run(&[Need::Debian, Need::BpfCompiler])?;
    let kernel = kernel()?;
    programs::build(&["weir-node"])?;
    let archive = root_file_system()?;
    output::heading("booting the kernel in QEMU");
    let console = boot(&kernel, &archive)?;
    let Some((kernel, instructions)) = findings(&console) else {
        bail!("the daemon did not load its programs:\n{console}");
    };
    if options.json {
        let figures = serde_json::json!({"kernel": kernel, "verified_insns": instructions});
        println!("{figures}");
    } else {
        println!(
            "Linux {kernel}: the verifier followed {instructions} instructions; the bar is below \
             {INSTRUCTIONS_BAR}"
        );
    }
    Ok(instructions < INSTRUCTIONS_BAR)
}

/// Returns the kernel, unpacked from Debian's latest package of it.
fn kernel() -> Result<PathBuf> {
    let latest = || {
        let mut search = Command::new("apt-cache");
        let found = shell::output(search.args(["search", "--names-only", KERNEL_PACKAGES]))?;
        let release = latest_release(&found).map(str::to_owned);
        release.context("apt has no package of Linux 6.1 for amd64: this needs Debian 12")
    };
    let release = latest().or_else(|_| setup::update().and_then(|()| latest()))?;
    let package = format!("linux-image-{release}");
    setup::unpacked(&package, &format!("boot/vmlinuz-{release}"))
}

/// Returns the kernel release with the highest number in a list of packages.
fn latest_release(packages: &str) -> Option<&str> {
    let names = packages.lines().filter_map(|line| line.split(' ').next());
    let releases = names.filter_map(|name| name.strip_prefix("linux-image-"));
    releases.max_by_key(|release| release.split('-').nth(1)?.parse::<u32>().ok())
}

/// Builds the archive from which the kernel makes its root file system.
fn root_file_system() -> Result<PathBuf> {
    let directory = shell::beside("old-kernel")?;
    let root = shell::emptied(directory.join("root"))?;
    let add = |source: &Path, place: &str| -> Result<()> {
        let target = root.join(place.trim_start_matches('/'));
        fs::create_dir_all(target.parent().unwrap_or(&root))?;
        fs::copy(source, target).with_context(|| source.display().to_string())?;
        Ok(())
    };
    let daemon = shell::beside("debug")?.join("weir-node");
    add(&daemon, "bin/weir-node")?;
    add(
        &setup::unpacked("busybox-static", "bin/busybox")?,
        "bin/busybox",
    )?;
    let libraries = shell::output(Command::new("ldd").arg(&daemon))?;
    for library in libraries
        .split_whitespace()
        .filter(|word| word.starts_with('/'))
    {
        add(Path::new(library), library)?;
    }
    fs::write(root.join("limits.toml"), LIMITS)?;
    fs::write(root.join("init"), INIT)?;
    fs::set_permissions(root.join("init"), fs::Permissions::from_mode(0o755))?;
    let archive = directory.join("root.cpio");
    let mut pack = Command::new("sh");
    pack.args(["-c", "find . | bin/busybox cpio -o -H newc -F ../root.cpio"]);
    shell::output(pack.current_dir(&root))?;
    Ok(archive)
}

/// Runs the machine until it switches itself off, and returns the output of its console.
fn boot(kernel: &Path, archive: &Path) -> Result<String> {
    const MACHINE: &str =
        "-accel tcg -cpu max -smp 2 -m 1G -nodefaults -display none -serial stdio -no-reboot";
    let log = archive.with_file_name("console.log");
    let (emulator, libraries) = setup::emulator()?;
    let mut qemu = Command::new("timeout");
    qemu.env("LD_LIBRARY_PATH", libraries)
        .args(["--foreground", DEADLINE_SECONDS])
        .arg(emulator)
        .args(MACHINE.split(' '))
        .args(["-append", "console=ttyS0 quiet panic=-1", "-kernel"])
        .arg(kernel)
        .arg("-initrd")
        .arg(archive)
        .stdout(File::create(&log)?);
    shell::output(&mut qemu).with_context(|| format!("the console is in {}", log.display()))?;
    Ok(String::from_utf8_lossy(&fs::read(&log)?).into_owned())
}

/// Returns the kernel's version, and the largest number of instructions among the daemon's programs.
fn findings(console: &str) -> Option<(&str, u32)> {
    let values = |key| {
        console
            .lines()
            .filter_map(move |line| line.strip_prefix(key))
    };
    // As in `#1 SMP PREEMPT_DYNAMIC Debian 6.1.195-1 (2026-01-01)`.
    let (_, version) = values("kernel:").next()?.split_once("Debian ")?;
    let counts = values("verified_insns:").filter_map(|count| count.trim().parse().ok());
    Some((version.split(' ').next()?, counts.max()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_ordered_by_number() {
        let packages =
            "linux-image-6.1.0-10-cloud-amd64 - Linux\nlinux-image-6.1.0-9-cloud-amd64 - Linux\n";
        assert_eq!(latest_release(packages), Some("6.1.0-10-cloud-amd64"));
        assert_eq!(latest_release(""), None);
    }

    #[test]
    fn the_largest_program_counts_and_none_is_a_failure() {
        let booted = "kernel: #1 SMP Debian 6.1.7-1 (2023-01-18)\r\n";
        let loaded = format!("{booted}verified_insns:\t300000\r\nverified_insns:\t90000\r\n");
        assert_eq!(findings(&loaded), Some(("6.1.7-1", 300_000)));
        assert_eq!(findings(booted), None);
    }
}

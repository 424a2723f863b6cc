//! A machine in QEMU with a shell on its console. Its cards are taps in a network namespace of their own.

use std::{
    env,
    fs::{self, File},
    io::{BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc::{self, Receiver, TryRecvError},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use weir_chaos_arguments::hosts::Machine;

use super::image::{self, tool};
use crate::{clock, namespace::Namespace, resources};

/// Time for a boot or a command, also on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(600);

/// An emulated network card.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Card {
    /// virtio with two queues.
    Virtio,
    /// virtio whose hypervisor merges packets, and does not let the machine switch that off.
    FixedVirtio,
    /// virtio without mergeable buffers, which accepts a native program and does not run it.
    UnmergeableVirtio,
    E1000,
    Vmxnet3,
}

impl Card {
    const fn device(self) -> &'static str {
        match self {
            Self::Virtio => "virtio-net-pci,speed=1000,duplex=full,mq=on,vectors=6",
            Self::FixedVirtio => "virtio-net-pci,ctrl_guest_offloads=off",
            Self::UnmergeableVirtio => "virtio-net-pci,mrg_rxbuf=off",
            Self::E1000 => "e1000",
            Self::Vmxnet3 => "vmxnet3",
        }
    }
}

/// Returns the Ethernet address of a card.
pub(super) const fn address(card: usize) -> [u8; 6] {
    [2, 0, 0, 0, 1, card as u8]
}

/// A running machine, which is removed with its namespace when this is dropped.
pub(super) struct Emulator {
    /// The namespace with `tap0` for `card0`, and so on.
    pub(super) outside: Namespace,
    scratch: PathBuf,
    qemu: Child,
    keyboard: ChildStdin,
    screen: Receiver<String>,
    commands: u32,
}

impl Emulator {
    /// Boots a machine with these cards, and writes its console to a file.
    pub(super) fn boot(machine: Machine, cards: &[Card], log: &Path) -> Result<Self> {
        let name = format!("weir-hosts-{}", std::process::id());
        let outside = Namespace::named(&name);
        let scratch = env::temp_dir().join(name);
        let started = start(machine, cards, &outside, &scratch, log);
        let mut qemu = started
            .inspect_err(|_| drop(resources::remove(std::slice::from_ref(&outside), &scratch)))?;
        let keyboard = qemu.stdin.take().context("the console has no input")?;
        let console = qemu.stdout.take().context("the console has no output")?;
        let (lines, screen) = mpsc::channel();
        let mut log = File::options().append(true).open(log)?;
        thread::spawn(move || {
            for line in BufReader::new(console).split(b'\n').map_while(Result::ok) {
                let line = String::from_utf8_lossy(&line).trim_end().to_owned();
                let _ = writeln!(log, "{line}");
                let _ = lines.send(line);
            }
        });
        let emulator = Self {
            outside,
            scratch,
            qemu,
            keyboard,
            screen,
            commands: 0,
        };
        emulator.read_until("the boot", |line| line == "ready")?;
        Ok(emulator)
    }

    /// Runs a shell command in the machine, and returns its output. Fails if the command does.
    pub(super) fn run(&mut self, command: &str) -> Result<String> {
        self.commands += 1;
        writeln!(self.keyboard, "{} {command}", self.commands)?;
        let end = format!("end {} ", self.commands);
        let mut lines = self.read_until(command, |line| line.starts_with(&end))?;
        let has_succeeded = lines.pop() == Some(end + "0");
        let output = lines.join("\n").trim().to_owned();
        ensure!(has_succeeded, "`{command}` failed:\n{output}");
        Ok(output)
    }

    /// Runs a shell command that prints a number.
    pub(super) fn number(&mut self, command: &str) -> Result<f64> {
        let output = self.run(command)?;
        output
            .parse()
            .with_context(|| format!("`{command}` printed no number: {output}"))
    }

    /// Writes a text without single quotes to a file in the machine.
    pub(super) fn write(&mut self, path: &str, text: &str) -> Result<()> {
        self.run(&format!("printf '{}' >{path}", text.replace('\n', "\\n")))
            .map(drop)
    }

    fn read_until(&self, what: &str, is_last: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        let ended = clock::wait_for(what, TIMEOUT, || {
            loop {
                match self.screen.try_recv() {
                    Ok(line) => lines.push(line),
                    Err(TryRecvError::Empty) => return None,
                    Err(TryRecvError::Disconnected) => {
                        return Some(Err(anyhow!("the machine stopped during {what}")));
                    }
                }
                if lines.last().is_some_and(|line| is_last(line)) {
                    return Some(Ok(()));
                }
            }
        });
        ended.flatten().map(|()| lines)
    }
}

impl Drop for Emulator {
    fn drop(&mut self) {
        let _ = self.qemu.kill();
        let _ = self.qemu.wait();
        if let Err(error) = resources::remove(std::slice::from_ref(&self.outside), &self.scratch) {
            eprintln!("error: {error:#}");
        }
    }
}

fn start(
    machine: Machine,
    cards: &[Card],
    outside: &Namespace,
    scratch: &Path,
    log: &Path,
) -> Result<Child> {
    resources::remove(std::slice::from_ref(outside), scratch)?;
    fs::create_dir_all(scratch)?;
    let archive = image::build(machine, scratch)?;
    outside.create()?;
    outside.configure("net/ipv6/conf/default/disable_ipv6", "1")?;
    let mut qemu = emulator(machine, outside)?;
    for (number, card) in cards.iter().enumerate() {
        let (kind, queues) = if *card == Card::Virtio {
            ("multi_queue", ",queues=2")
        } else {
            ("", "")
        };
        outside.ip(&format!(
            "tuntap add tap{number} mode tap vnet_hdr {kind}\nlink set tap{number} mtu 9000 up\n"
        ))?;
        let address = address(number).map(|byte| format!("{byte:02x}")).join(":");
        qemu.args([
            "-netdev",
            &format!("tap,id=c{number},ifname=tap{number},script=no,downscript=no{queues}"),
        ]);
        qemu.args([
            "-device",
            &format!("{},romfile=,netdev=c{number},mac={address}", card.device()),
        ]);
    }
    File::create(log)?;
    qemu.arg("-initrd")
        .arg(archive)
        .stderr(File::options().append(true).open(log)?);
    let spawned = qemu.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    spawned.context("cannot start QEMU")
}

/// Returns the command for a machine without cards and files.
fn emulator(machine: Machine, outside: &Namespace) -> Result<Command> {
    const COMMON: &str =
        "-accel tcg,thread=single -m 2G -nodefaults -display none -serial stdio -no-reboot";
    const KERNEL_ARGUMENTS: &str = "loglevel=1 panic=-1 mitigations=off cryptomgr.notests";
    let (hardware, arguments) = match machine {
        Machine::Oldest | Machine::Newer => ("-cpu max -smp 2", "console=ttyS0"),
        // The third CPU is present, and stays offline.
        Machine::ManyCpus => (
            "-cpu max -smp 3,maxcpus=240",
            "console=ttyS0 possible_cpus=240 maxcpus=2",
        ),
        Machine::Arm64 => ("-machine virt -cpu neoverse-n1 -smp 2", "console=ttyAMA0"),
    };
    let (package, program) = machine.emulator();
    let unpacked = tool(package);
    let libraries = ["lib", "usr/lib"].map(|parent| unpacked.join(parent).join("x86_64-linux-gnu"));
    let kernel = image::find(&tool(machine.kernel_directory()), "vmlinuz-*")?;
    let mut qemu = outside.command("setpriv");
    // QEMU must not outlive a test that is killed.
    qemu.args(["--pdeathsig", "KILL"])
        .arg(unpacked.join("usr/bin").join(program));
    qemu.env("LD_LIBRARY_PATH", env::join_paths(&libraries)?);
    qemu.env("QEMU_MODULE_DIR", libraries[1].join("qemu"));
    for firmware in ["usr/share/seabios", "usr/share/qemu"] {
        qemu.arg("-L").arg(unpacked.join(firmware));
    }
    qemu.args(COMMON.split(' ')).args(hardware.split(' '));
    qemu.args([
        "-append",
        &format!("{KERNEL_ARGUMENTS} {arguments}"),
        "-kernel",
    ]);
    qemu.arg(kernel.context("the kernel is not unpacked; run `cargo xtask hosts test`")?);
    Ok(qemu)
}

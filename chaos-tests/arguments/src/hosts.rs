//! The command that runs the daemon on emulated machines.

use clap::{Args, Subcommand, ValueEnum};

/// The commands of `hosts`.
#[derive(Debug, Subcommand)]
pub enum Hosts {
    /// Boot Debian's kernels in QEMU, and count the packets behind the limiter on each kind of interface
    ///
    /// Example: cargo xtask hosts test --machines 6.12,arm64
    Test(HostsTest),
}

/// The options of `hosts test`.
#[derive(Debug, Args)]
pub struct HostsTest {
    /// Test only the defaults on Linux 6.1, as CI does
    #[arg(long, conflicts_with = "machines")]
    pub short: bool,
    /// Only these machines [default: all]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub machines: Vec<Machine>,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

impl HostsTest {
    /// Returns the machines to boot.
    pub fn selected(&self) -> &[Machine] {
        match (self.short, self.machines.is_empty()) {
            (true, _) => &[Machine::Oldest],
            (false, true) => Machine::value_variants(),
            (false, false) => &self.machines,
        }
    }
}

/// An emulated machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Machine {
    /// Linux 6.1 with every kind of interface
    #[value(name = "6.1")]
    Oldest,
    /// Linux 6.12 with the same
    #[value(name = "6.12")]
    Newer,
    /// Linux 6.1 with 240 possible CPUs, of which 2 are online
    ManyCpus,
    /// Linux 6.1 for arm64
    Arm64,
}

impl Machine {
    /// Returns the series of its kernel.
    pub const fn series(self) -> &'static str {
        match self {
            Self::Newer => "6.12",
            Self::Oldest | Self::ManyCpus | Self::Arm64 => "6.1",
        }
    }

    /// Returns its architecture, as Debian names it.
    pub const fn architecture(self) -> &'static str {
        match self {
            Self::Arm64 => "arm64",
            Self::Oldest | Self::Newer | Self::ManyCpus => "amd64",
        }
    }

    /// Returns the directory below `target/tools` into which its kernel and BusyBox are unpacked.
    pub fn kernel_directory(self) -> String {
        format!("linux-{}-{}", self.series(), self.architecture())
    }

    /// Returns Debian's package of its emulator, which is also its directory, and the program in it.
    pub const fn emulator(self) -> (&'static str, &'static str) {
        match self {
            Self::Arm64 => ("qemu-system-arm", "qemu-system-aarch64"),
            Self::Oldest | Self::Newer | Self::ManyCpus => {
                ("qemu-system-x86", "qemu-system-x86_64")
            }
        }
    }
}

//! Facts about this machine, and the reasons why a chore cannot run on it.

use std::{env, fs, path::Path, process::Command};

use anyhow::Result;

use super::{
    apt, conda,
    need::{self, BPF_CORE_LIBRARY, Need, Package},
    tools::{LINKER, LINKER_VERSION},
};
use crate::shell;

/// The oldest Linux that Weir supports.
const OLDEST_KERNEL: (u32, u32) = (6, 1);
/// The oldest Node.js that runs the applications. That of Debian 12 is older.
const OLDEST_NODE_JS: u32 = 26;
/// The kernel's description of its types.
const BTF: &str = "/sys/kernel/btf/vmlinux";
/// Capabilities that fleets need, by number (capability.h). Root lacks them in most containers.
const CAPABILITIES: [(u32, &str); 3] = [
    (12, "CAP_NET_ADMIN"),
    (21, "CAP_SYS_ADMIN"),
    (23, "CAP_SYS_NICE"),
];

const ALTERNATIVES: &str = "\
These need only Rust and a C compiler, and no root:
    cargo install --locked --path ctl     the command `weir`
    cargo install --locked --path gate    the gateway and the rate limit service
    cargo xtask sim                       simulated fleets with faults
    cargo xtask model                     the model checker of the protocol";

/// The facts that decide whether a chore can run.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    /// Name of the operating system.
    system: String,
    /// True on the only system where chores install packages.
    pub is_debian_12: bool,
    is_root: bool,
    /// Effective capabilities, one bit for each.
    capabilities: u64,
    /// Release of Linux; empty on other kernels.
    kernel: String,
    has_btf: bool,
    /// True if the user has installed a compiler and a linker for kernel programs. Debian 12 is not examined,
    /// since chores install them there.
    has_own_bpf_compiler: bool,
    /// The major version of the Node.js in `PATH`, if the chore needs one.
    node_js: Option<u32>,
    /// Packages that the chore needs and the machine lacks.
    pub missing: Vec<Package>,
}

impl Machine {
    /// Examines this machine for a chore.
    pub(super) fn inspect(needs: &[Need]) -> Result<Self> {
        let text = |path| fs::read_to_string(path).unwrap_or_default();
        let release = text("/etc/os-release");
        let is_debian_12 = is_debian_12(&release);
        let missing = if is_debian_12 {
            apt::missing(&need::packages(needs.iter().copied()))?
        } else {
            let others = needs.iter().filter(|need| **need != Need::BpfCompiler);
            let mut packages = need::packages(others.copied());
            packages.retain(|package| !has_content(package));
            packages
        };
        let status = text("/proc/self/status");
        let capabilities = field(&status, "CapEff:").map(|mask| u64::from_str_radix(mask, 16));
        Ok(Self {
            system: field(&release, "PRETTY_NAME=")
                .unwrap_or(env::consts::OS)
                .to_owned(),
            is_debian_12,
            is_root: shell::output(Command::new("id").arg("-u"))?.trim() == "0",
            capabilities: capabilities.transpose()?.unwrap_or(0),
            kernel: text("/proc/sys/kernel/osrelease").trim().to_owned(),
            has_btf: Path::new(BTF).exists(),
            has_own_bpf_compiler: !is_debian_12 && has_bpf_compiler(),
            node_js: needs_node_js(needs).then(node_js).flatten(),
            missing,
        })
    }

    /// Returns a message with every reason why a chore cannot run here, or `None` if it can.
    pub(super) fn refusal(&self, needs: &[Need]) -> Option<String> {
        let mut reasons = Vec::new();
        if needs.contains(&Need::Kernel) {
            reasons.extend(self.lacking_privileges());
            reasons.extend(self.unsupported_kernel());
        }
        if self.is_debian_12 {
            reasons.extend(self.uninstallable_packages());
        } else {
            reasons.extend(self.lacking_on_other_systems(needs));
        }
        if needs_node_js(needs) && self.node_js < Some(OLDEST_NODE_JS) {
            reasons.push(format!(
                "It needs Node.js {OLDEST_NODE_JS} or later in PATH, with npm."
            ));
        }
        reasons.extend(lacking_without_conda(needs));
        let list: String = reasons
            .iter()
            .map(|reason| format!("  - {}\n", reason.trim_end()))
            .collect();
        (!reasons.is_empty())
            .then(|| format!("this chore cannot run here.\n\n{list}\n{ALTERNATIVES}"))
    }

    fn lacking_privileges(&self) -> Option<String> {
        if !self.is_root {
            return Some(
                "It needs root, because it loads kernel programs and creates network namespaces."
                    .to_owned(),
            );
        }
        let lacking = CAPABILITIES
            .iter()
            .filter(|(bit, _)| self.capabilities >> bit & 1 == 0);
        let lacking: Vec<&str> = lacking.map(|(_, name)| *name).collect();
        (!lacking.is_empty()).then(|| {
            let lacking = lacking.join(", ");
            format!("Root lacks {lacking} here. Use a virtual machine or a privileged container.")
        })
    }

    fn unsupported_kernel(&self) -> Option<String> {
        let (major, minor) = OLDEST_KERNEL;
        let found = match kernel_version(&self.kernel) {
            None => format!("this is {}", self.system),
            Some(version) if version < OLDEST_KERNEL => format!("this is Linux {}", self.kernel),
            Some(_) if !self.has_btf => format!("this kernel has no {BTF}"),
            Some(_) => return None,
        };
        Some(format!(
            "It needs Linux {major}.{minor} or later with BTF, and {found}."
        ))
    }

    fn uninstallable_packages(&self) -> Option<String> {
        let names: Vec<&str> = self.missing.iter().map(|package| package.name).collect();
        (!self.is_root && !names.is_empty()).then(|| {
            format!(
                "It needs packages that only root can install:\n    \
                 apt-get install --no-install-recommends {}",
                names.join(" ")
            )
        })
    }

    fn lacking_on_other_systems(&self, needs: &[Need]) -> Vec<String> {
        let system = &self.system;
        if needs.contains(&Need::Debian) {
            return vec![format!("It needs Debian 12, and this is {system}.")];
        }
        let mut reasons = Vec::new();
        if needs.contains(&Need::BpfCompiler) && !self.has_own_bpf_compiler {
            reasons.push(format!(
                "It needs a compiler and a linker for kernel programs, which chores install only on \
                 Debian 12. On {system}, run:\n    \
                 rustup toolchain install nightly --component rust-src\n    \
                 cargo install --locked {LINKER} --version {LINKER_VERSION}"
            ));
        }
        if !self.missing.is_empty() {
            let line = |package: &Package| {
                format!("    {:<27}no {}\n", package.name, content_path(package))
            };
            reasons.push(format!(
                "It needs the contents of these Debian packages. Chores install packages only on \
                 Debian 12, and this is {system}:\n{}",
                self.missing.iter().map(line).collect::<String>()
            ));
        }
        reasons
    }
}

fn needs_node_js(needs: &[Need]) -> bool {
    needs.contains(&Need::Applications) || needs.contains(&Need::RivalRedis)
}

fn node_js() -> Option<u32> {
    let version = shell::output(shell::command("node").arg("--version")).ok()?;
    version.strip_prefix('v')?.split('.').next()?.parse().ok()
}

fn lacking_without_conda(needs: &[Need]) -> Option<String> {
    let lacking = needs
        .iter()
        .filter_map(|need| conda::Environment::lacking_for(*need));
    let packages: Vec<&str> = lacking.map(|environment| environment.packages).collect();
    (!packages.is_empty() && !conda::is_available()).then(|| {
        format!(
            "It needs micromamba to install these packages of conda-forge. Helm and Kubernetes may be in PATH instead:\n    {}",
            packages.join(" ")
        )
    })
}

/// Returns the rest of the first line that begins with `key`, without blanks and quotes.
fn field<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let value = text.lines().find_map(|line| line.strip_prefix(key))?;
    Some(value.trim().trim_matches(['"', '\'']))
}

fn is_debian_12(os_release: &str) -> bool {
    field(os_release, "ID=") == Some("debian") && field(os_release, "VERSION_ID=") == Some("12")
}

/// Returns the first two numbers of a release such as `6.1.0-13-amd64`.
fn kernel_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn content_path(package: &Package) -> String {
    package.content.replace("ARCH", env::consts::ARCH)
}

fn has_content(package: &Package) -> bool {
    let content = content_path(package);
    if content.starts_with('/') {
        return Path::new(&content).exists();
    }
    // The search path of ordinary users lacks the programs of administrators.
    shell::find(&content).is_some() || Path::new("/usr/sbin").join(content).exists()
}

/// Returns whether `ebpf/builder` would find its tools.
fn has_bpf_compiler() -> bool {
    let nightly_has_sources = || {
        let mut rustup = Command::new("rustup");
        rustup.args(["run", "nightly", "rustc", "--print", "sysroot"]);
        shell::output(&mut rustup)
            .is_ok_and(|root| Path::new(root.trim()).join("lib/rustlib/src").is_dir())
    };
    shell::find(LINKER).is_some() && (Path::new(BPF_CORE_LIBRARY).is_dir() || nightly_has_sources())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEMO: &[Need] = &[Need::Kernel, Need::BpfCompiler, Need::ZooKeeper];

    /// Returns Debian 12 with root and without ZooKeeper, after a change.
    fn machine(change: impl FnOnce(&mut Machine)) -> Machine {
        let mut machine = Machine {
            system: "Debian 12".to_owned(),
            is_debian_12: true,
            is_root: true,
            capabilities: u64::MAX,
            kernel: "6.1.0-13-amd64".to_owned(),
            has_btf: true,
            has_own_bpf_compiler: false,
            node_js: None,
            missing: need::packages([Need::ZooKeeper]),
        };
        change(&mut machine);
        machine
    }

    fn fedora(machine: &mut Machine) {
        machine.system = "Fedora 44".to_owned();
        machine.is_debian_12 = false;
    }

    #[test]
    fn each_obstacle_is_named_with_the_alternatives() {
        type Case = (fn(&mut Machine), &'static str);
        let cases: [Case; 8] = [
            (|machine| machine.is_root = false, "It needs root"),
            (|machine| machine.is_root = false, "recommends zookeeper "),
            (
                |machine| machine.capabilities = !(1 << 21),
                "lacks CAP_SYS_ADMIN here",
            ),
            (
                |machine| machine.kernel = "5.15.0".to_owned(),
                "is Linux 5.15.0",
            ),
            (|machine| machine.kernel.clear(), "needs Linux 6.1"),
            (|machine| machine.has_btf = false, BTF),
            (fedora, "On Fedora 44, run:\n    rustup"),
            (fedora, "no /usr/share/zookeeper/bin/zkServer.sh"),
        ];
        assert_eq!(machine(|_| ()).refusal(DEMO), None);
        for (change, expected) in cases {
            let refusal = machine(change).refusal(DEMO).unwrap();
            assert!(refusal.contains(expected), "{refusal}");
            assert!(refusal.ends_with(ALTERNATIVES), "{refusal}");
        }
    }

    #[test]
    fn builds_need_neither_root_nor_a_kernel_once_packages_are_installed() {
        let machine = machine(|machine| {
            machine.is_root = false;
            machine.has_btf = false;
            machine.missing.clear();
        });
        assert_eq!(machine.refusal(&[Need::BpfCompiler]), None);
    }

    #[test]
    fn applications_need_a_current_node_js() {
        let refusal =
            |found| machine(|machine| machine.node_js = found).refusal(&[Need::Applications]);
        for found in [None, Some(18)] {
            assert!(refusal(found).unwrap().contains("Node.js 26 or later"));
        }
        assert_eq!(refusal(Some(26)), None);
    }

    #[test]
    fn other_systems_work_with_tools_of_their_own() {
        let machine = machine(|machine| {
            fedora(machine);
            machine.has_own_bpf_compiler = true;
            machine.missing.clear();
        });
        assert_eq!(machine.refusal(DEMO), None);
        let refusal = machine.refusal(&[Need::Debian]).unwrap();
        assert!(refusal.contains("Debian 12, and this is Fedora 44"));
    }

    #[test]
    fn systems_and_kernels_are_recognised() {
        assert!(is_debian_12("VERSION_ID=\"12\"\nID=debian\n"));
        assert!(!is_debian_12("VERSION_ID=\"13\"\nID=debian\n"));
        assert!(!is_debian_12("ID=ubuntu\nID_LIKE=debian\nVERSION_ID=12\n"));
        assert!(!is_debian_12(""));
        assert_eq!(kernel_version("6.12+bpo-amd64"), Some((6, 12)));
        assert_eq!(kernel_version("10.0.1"), Some((10, 0)));
        assert_eq!(kernel_version("6"), None);
    }
}

//! Installs Debian packages, or unpacks them among the tools.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result};
use weir_chaos_arguments::hosts::Machine;

use super::{
    need::{self, Package},
    tools,
};
use crate::{output, shell};

/// The programs through which Debian's packages start services and enable them for the next boot.
const SERVICE_HELPERS: [&str; 4] = [
    "invoke-rc.d",
    "update-rc.d",
    "deb-systemd-invoke",
    "deb-systemd-helper",
];
/// The search path that apt gives to the scripts of packages by default.
const SCRIPT_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// A package that would remove an installation from the program's makers. Any version in `PATH` will do.
const ALSO_FROM_MAKERS: &str = "docker.io";

/// Updates the list of packages.
fn update() -> Result<()> {
    shell::run(&mut apt("update"))
}

/// Returns the packages that are not installed.
pub(super) fn missing(wanted: &[Package]) -> Result<Vec<Package>> {
    let mut query = Command::new("dpkg-query");
    query
        .args(["--show", "--showformat", "${Package} ${Status}\n"])
        .args(wanted.iter().map(|package| package.name));
    // `dpkg-query` fails if it does not know a package, but still prints the others.
    let output = query.output().context("cannot run dpkg-query")?;
    let mut missing = not_installed(wanted, &String::from_utf8_lossy(&output.stdout));
    missing.retain(|package| {
        package.name != ALSO_FROM_MAKERS || shell::find(package.content).is_none()
    });
    Ok(missing)
}

/// Returns the packages that the listing does not show as installed.
fn not_installed(wanted: &[Package], listing: &str) -> Vec<Package> {
    let installed: BTreeSet<&str> = listing
        .lines()
        .filter_map(|line| line.strip_suffix(" install ok installed"))
        .collect();
    wanted
        .iter()
        .copied()
        .filter(|package| !installed.contains(package.name))
        .collect()
}

/// Installs packages without starting or enabling their services.
pub(super) fn install(packages: &[Package]) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    output::heading(&format!("installing {} packages", packages.len()));
    eprint!("{}", need::described(packages));
    let mut install = apt("install --yes --no-install-recommends --option");
    install
        .arg(format!("DPkg::Path={}", path_without_services()?))
        .args(packages.iter().map(|package| package.name));
    // The list of packages may be current enough; an update takes a while.
    if shell::run(&mut install).is_err() {
        update()?;
        shell::run(&mut install)?;
    }
    Ok(())
}

/// Returns a search path for the scripts of packages, in which the helpers for services do nothing.
///
/// The usual `/usr/sbin/policy-rc.d` may belong to the administrator, and would outlive a killed chore.
fn path_without_services() -> Result<String> {
    let directory = tools().join("no-services");
    fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
    for name in SERVICE_HELPERS {
        let helper = directory.join(name);
        fs::write(&helper, "#!/bin/sh\n")?;
        fs::set_permissions(&helper, fs::Permissions::from_mode(0o755))?;
    }
    Ok(format!("{}:{SCRIPT_PATH}", directory.display()))
}

fn apt(arguments: &str) -> Command {
    let mut command = shell::command("apt-get");
    command
        .env("DEBIAN_FRONTEND", "noninteractive")
        .arg("--quiet")
        .args(arguments.split(' '));
    command
}

/// Returns `promtool`, unpacked from Debian's package of Prometheus. Installing the package would start a
/// server.
pub(crate) fn promtool() -> Result<PathBuf> {
    unpacked("prometheus", "usr/bin/promtool")
}

/// Unpacks QEMU, the kernel and BusyBox for a machine. QEMU is not installed, since that may remove other versions of its
/// tools.
pub(crate) fn machine_in_qemu(machine: Machine) -> Result<()> {
    let (package, program) = machine.emulator();
    unpack(tools().join(package), &format!("usr/bin/{program}"), || {
        let plan = shell::output(apt("install --simulate --no-install-recommends").arg(package))?;
        let missing = plan
            .lines()
            .filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
        let firmware = [package, "qemu-system-common", "qemu-system-data", "seabios"];
        Ok(missing
            .chain(firmware)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .map(str::to_owned)
            .collect())
    })?;
    let directory = tools().join(machine.kernel_directory());
    let architecture = machine.architecture();
    let packages = || {
        let options = match machine {
            Machine::Arm64 => lists_for_arm64(&directory)?,
            _ => Vec::new(),
        };
        let series = machine.series().replace('.', r"\.");
        let pattern = format!(r"^linux-image-{series}\.[0-9]+(-[0-9]+|\+deb12)-{architecture}$");
        let found = shell::output(Command::new("apt-cache").args(&options).args([
            "search",
            "--names-only",
            &pattern,
        ]))?;
        let kernel = latest_kernel(&found)
            .with_context(|| format!("apt has no package that matches {pattern}"))?;
        let names = [kernel, "busybox-static"].map(|name| format!("{name}:{architecture}"));
        Ok(options.into_iter().chain(names).collect())
    };
    unpack(directory.clone(), "bin/busybox", packages).map(drop)
}

/// Returns the package with the highest numbers in a list of kernels.
fn latest_kernel(packages: &str) -> Option<&str> {
    let numbers = |name: &&str| {
        let numbers = name.split(|letter: char| !letter.is_ascii_digit());
        Vec::from_iter(numbers.filter_map(|number| number.parse::<u32>().ok()))
    };
    packages
        .lines()
        .filter_map(|line| line.split(' ').next())
        .max_by_key(numbers)
}

/// Downloads the lists of packages for arm64 into a directory, and returns the options with which apt uses them.
fn lists_for_arm64(directory: &Path) -> Result<Vec<String>> {
    let lists = directory.join("lists");
    fs::create_dir_all(lists.join("partial"))?;
    let options = vec![
        format!("-oDir::State::Lists={}", lists.display()),
        format!("-oDir::Cache={}", lists.display()),
        "-oAPT::Architectures::=arm64".to_owned(),
    ];
    shell::run(apt("update").args(&options))?;
    Ok(options)
}

/// Returns a sysroot with the standard library of Debian's Rust compiler for arm64. The machine's own lists of
/// packages and architectures stay as they are.
pub(crate) fn arm64_library() -> Result<PathBuf> {
    let mut query = Command::new("dpkg-query");
    let version = shell::output(query.args(["--show", "--showformat=${Version}", "rustc-web"]))?;
    let release = version.split('.').take(2).collect::<Vec<_>>().join(".");
    let directory = tools().join(format!("rust-arm64-{version}"));
    unpack(directory.clone(), "usr/lib/rustlib/aarch64-unknown-linux-gnu", || {
        let options = lists_for_arm64(&directory)?;
        let packages = ["dev", &release].map(|name| format!("libstd-rust-web-{name}:arm64={version}"));
        Ok(options.into_iter().chain(packages).collect())
    })
    .context("cannot download Rust's library for arm64; `apt-get install rustc-web` updates the compiler to match")?;
    Ok(directory.join("usr"))
}

/// Returns a file of a Debian package, which is unpacked among the tools instead of installed.
pub(crate) fn unpacked(package: &str, file: &str) -> Result<PathBuf> {
    unpack(tools().join(package), file, || Ok(vec![package.to_owned()]))
}

/// Returns a file in a directory. If it is missing, packages are downloaded and unpacked there. `packages`
/// returns the arguments of `apt-get download`.
fn unpack(
    directory: PathBuf,
    file: &str,
    packages: impl Fn() -> Result<Vec<String>>,
) -> Result<PathBuf> {
    let wanted = directory.join(file);
    if wanted.exists() {
        return Ok(wanted);
    }
    fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
    let download = || {
        let mut command = apt("download");
        shell::run(command.args(packages()?).current_dir(&directory))
    };
    if download().is_err() {
        update()?;
        download()?;
    }
    for file in fs::read_dir(&directory)? {
        let path = file?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            let mut command = Command::new("dpkg-deb");
            shell::run(command.arg("--extract").arg(&path).arg(&directory))?;
            fs::remove_file(&path)?;
        }
    }
    anyhow::ensure!(wanted.exists(), "the Debian packages have no {file}");
    Ok(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernels_are_ordered_by_number() {
        let packages = "linux-image-6.1.0-10-amd64 - Linux\nlinux-image-6.1.0-9-amd64 - Linux\n";
        assert_eq!(latest_kernel(packages), Some("linux-image-6.1.0-10-amd64"));
        assert_eq!(latest_kernel(""), None);
    }

    #[test]
    fn sees_what_is_not_installed() {
        let listing = "a install ok installed\nb deinstall ok config-files\n";
        let [a, b, c] = ["a", "b", "c"].map(|name| Package {
            name,
            content: name,
            purpose: "for something",
        });
        assert_eq!(not_installed(&[a, b, c], listing), [b, c]);
        assert!(not_installed(&[a], listing).is_empty());
    }
}

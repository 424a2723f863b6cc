//! Checks of the host before anything is loaded.

use std::{fs, path::Path};

use aya::{
    programs::ProgramType,
    sys::{BpfHelper, is_helper_supported},
};

use crate::error::LoadError;

/// Kernel functions that the programs call, but some kernels lack. The version is not enough to tell:
/// distributions add functions to old versions.
const HELPERS: [(BpfHelper, &str); 4] = [
    (BpfHelper::BPF_FUNC_jiffies64, "bpf_jiffies64"),
    (
        BpfHelper::BPF_FUNC_ktime_get_boot_ns,
        "bpf_ktime_get_boot_ns",
    ),
    (BpfHelper::BPF_FUNC_check_mtu, "bpf_check_mtu"),
    (BpfHelper::BPF_FUNC_xdp_get_buff_len, "bpf_xdp_get_buff_len"),
];
const BTF: &str = "/sys/kernel/btf/vmlinux";
const RELEASE: &str = "/proc/sys/kernel/osrelease";
const STATUS: &str = "/proc/thread-self/status";
const TIME_OFFSETS: &str = "/proc/self/timens_offsets";

/// `CAP_SYS_ADMIN` still includes the two capabilities that Linux 5.8 split from it. Container engines that do
/// not know those can grant this one.
const SYS_ADMIN: u32 = 21;
const SPLIT_FROM_SYS_ADMIN: [u32; 2] = [38, 39];
/// Capabilities by number (capability.h).
const CAPABILITIES: [(u32, &str); 3] =
    [(12, "CAP_NET_ADMIN"), (38, "CAP_PERFMON"), (39, "CAP_BPF")];

/// Checks that this process and this kernel meet the requirements of [`load`](crate::load).
///
/// # Errors
///
/// The first requirement that is not met.
pub fn preflight() -> Result<(), LoadError> {
    privileges(&read(STATUS))?;
    // If the test fails, loading the programs shows the problem.
    let has = |helper| is_helper_supported(ProgramType::Xdp, helper).unwrap_or(true);
    kernel(&read(RELEASE), has)?;
    type_information(Path::new(BTF))?;
    // Kernels without time namespaces do not have this file, and no offsets either.
    time_offsets(&read(TIME_OFFSETS))
}

/// Returns the major and the minor version of the running kernel.
pub(crate) fn kernel_version() -> (u32, u32) {
    let release = read(RELEASE);
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit());
    let mut next = || {
        numbers
            .next()
            .and_then(|number| number.parse().ok())
            .unwrap_or(0)
    };
    (next(), next())
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn privileges(status: &str) -> Result<(), LoadError> {
    let effective = status
        .lines()
        .find_map(|line| line.strip_prefix("CapEff:"))
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .unwrap_or(0);
    let has = |bit: u32| effective >> bit & 1 == 1;
    let stood_in = |bit: u32| has(SYS_ADMIN) && SPLIT_FROM_SYS_ADMIN.contains(&bit);
    let missing: Vec<_> = CAPABILITIES
        .into_iter()
        .filter(|(bit, _)| !has(*bit) && !stood_in(*bit))
        .map(|(_, name)| name)
        .collect();
    if missing.is_empty() {
        Ok(())
    } else {
        Err(LoadError::Privileges { missing })
    }
}

fn kernel(release: &str, has: impl Fn(BpfHelper) -> bool) -> Result<(), LoadError> {
    let missing = HELPERS.into_iter().filter(|(helper, _)| !has(*helper));
    let missing: Vec<_> = missing.map(|(_, name)| name).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(LoadError::KernelTooOld {
        found: release.trim().to_owned(),
        missing,
    })
}

fn type_information(path: &Path) -> Result<(), LoadError> {
    if path.exists() {
        return Ok(());
    }
    Err(LoadError::NoBtf {
        path: path.to_owned(),
    })
}

/// Checks lines of `clock seconds nanoseconds`. The programs read the boot clock without this offset.
fn time_offsets(offsets: &str) -> Result<(), LoadError> {
    let boot = offsets
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("boottime"))
        .map(|rest| rest.split_whitespace().collect::<Vec<_>>());
    for numbers in boot {
        if numbers.iter().any(|number| *number != "0") {
            return Err(LoadError::TimeNamespace {
                offset: format!("{} s", numbers.join(" s + ") + " ns"),
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_missing_capabilities() {
        assert!(privileges("Name:\tx\nCapEff:\t000001ffffffffff\n").is_ok());
        let error = privileges("CapEff:\t0000000000001000\n").unwrap_err();
        assert!(
            error.to_string().contains("lacks CAP_PERFMON, CAP_BPF:"),
            "{error}"
        );
        assert!(
            privileges("CapEff:\t0000000000201000\n").is_ok(),
            "NET_ADMIN and SYS_ADMIN"
        );
        assert!(
            privileges("")
                .unwrap_err()
                .to_string()
                .contains("CAP_NET_ADMIN")
        );
    }

    #[test]
    fn a_kernel_is_judged_by_its_functions() {
        assert!(kernel("5.14.0-503.el9.x86_64\n", |_| true).is_ok());
        let lacks_one = |helper| helper != BpfHelper::BPF_FUNC_xdp_get_buff_len;
        let text = kernel("5.15.0\n", lacks_one).unwrap_err().to_string();
        assert!(
            text.contains("5.15.0") && text.contains("lacks bpf_xdp_get_buff_len:"),
            "{text}"
        );
        assert!(preflight().is_ok(), "this one has all");
    }

    #[test]
    fn asks_for_type_information() {
        let error = type_information(Path::new("/nowhere/btf")).unwrap_err();
        assert!(
            error.to_string().contains("CONFIG_DEBUG_INFO_BTF"),
            "{error}"
        );
        assert!(type_information(Path::new("/proc/thread-self/status")).is_ok());
    }

    #[test]
    fn refuses_other_clocks() {
        assert!(
            time_offsets("monotonic           0         0\nboottime            0         0\n")
                .is_ok()
        );
        assert!(time_offsets("").is_ok());
        let error = time_offsets("monotonic 0 0\nboottime 100 5\n").unwrap_err();
        assert!(error.to_string().contains("100 s + 5 ns"), "{error}");
    }
}

//! Builds the programs for arm64 on x86_64.

use std::path::PathBuf;

use anyhow::Result;

use crate::{package::PROGRAMS, setup, shell};

const TARGET: &str = "aarch64-unknown-linux-gnu";
/// Debian's compiler is older than the workspace's. These features are stable in the newer one, and are in use.
const NEWER_FEATURES: &str = "-Zcrate-attr=feature(never_type,result_option_map_or_default)";

/// Builds these programs of the product with Debian's compiler, and returns their directory.
pub(crate) fn build(profile: &str, programs: &[&str]) -> Result<PathBuf> {
    let library = setup::arm64_library()?;
    // Another compiler would make cargo rebuild the build scripts of the usual directory.
    let target = shell::beside("arm64")?;
    let mut cargo = shell::cargo(&format!(
        "build --locked --ignore-rust-version --profile {profile} --target {TARGET}"
    ));
    cargo
        .args(PROGRAMS.map(|name| ["--package", name]).as_flattened())
        .args(programs.iter().flat_map(|name| ["--bin", name]))
        .arg("--target-dir")
        .arg(&target)
        .env("RUSTC", "/usr/bin/rustc")
        .env("RUSTC_BOOTSTRAP", "1")
        .env(
            "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER",
            "aarch64-linux-gnu-gcc",
        )
        .env(
            "CARGO_ENCODED_RUSTFLAGS",
            format!(
                "--sysroot={}\u{1f}{NEWER_FEATURES}\u{1f}-Aunused_features",
                library.display()
            ),
        );
    shell::run(&mut cargo)?;
    Ok(target
        .join(TARGET)
        .join(if profile == "dev" { "debug" } else { profile }))
}

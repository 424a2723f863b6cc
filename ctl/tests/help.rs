//! The help of `weir`.

use std::process::Command;

use weir_testkit::Ran;

#[test]
fn help_has_groups_and_fits_the_terminal() {
    for width in [60, 80] {
        let help = |command: &[&str]| {
            let mut weir = Command::new(env!("CARGO_BIN_EXE_weir"));
            let help = Ran::of(
                weir.args(command)
                    .arg("--help")
                    .env("COLUMNS", width.to_string()),
            )
            .text();
            let is_too_long =
                |line: &str| line.chars().count() > width && !line.starts_with("Usage:");
            assert!(!help.lines().any(is_too_long), "{help}");
            help
        };
        assert!(help(&[]).contains("\nSee the traffic:\n  status "));
        for command in ["gate", "lock", "tail", "apply"] {
            help(&[command]);
        }
    }
}

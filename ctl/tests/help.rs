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

#[test]
fn the_reference_of_commands_is_current() {
    let generated =
        Ran::of(Command::new(env!("CARGO_BIN_EXE_weir")).args(["manual", "--markdown"])).text();
    assert!(
        generated == include_str!("../../docs/reference/commands.md"),
        "run `weir manual --markdown > docs/reference/commands.md`"
    );
}

#[test]
fn commands_of_other_products_get_their_counterparts() {
    for (typed, advice) in [
        ("version", "`weir --version`"),
        ("reload", "follow their files"),
    ] {
        let ran = Ran::of(Command::new(env!("CARGO_BIN_EXE_weir")).arg(typed));
        ran.expect(2, &[advice]);
        assert!(!ran.printed().contains("similar"));
    }
}

//! Runs the tests of a suite in their program, and counts the results.

use std::{path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};

use super::{
    process::{Ended, Launcher},
    report::last_lines,
    suite::Tests,
};
use crate::{shell, tally::Tally};

/// Runs the tests of a suite with a number of threads, and optionally with another directory for temporary files.
pub(super) fn run(
    tests: &Tests,
    program: &Path,
    threads: usize,
    temporary: Option<&Path>,
    launcher: &mut Launcher,
) -> Result<Tally> {
    let folder = shell::root().join(&tests.target.folder);
    let command = || {
        let mut command = Command::new(program);
        command
            .current_dir(&folder)
            .env("CARGO_MANIFEST_DIR", &folder);
        command
    };
    let list = launcher.run(command().args(["--list", "--format", "terse"]))?;
    ensure!(
        list.status.success(),
        "cannot list the tests ({}): {}",
        list.status,
        list.errors
    );
    let names = own_tests(tests, &list.output)?;
    let mut command = command();
    command.args(["--test-threads", &threads.to_string(), "--exact"]);
    command.envs(temporary.map(|directory| ("TMPDIR", directory)));
    tally(&launcher.run(command.args(&names))?, Some(names.len()))
}

/// Returns the tests of a suite in the list of its program. Fails if a test of the program is in no suite.
fn own_tests<'l>(tests: &Tests, list: &'l str) -> Result<Vec<&'l str>> {
    let mut own = Vec::new();
    for name in list.lines().filter_map(|line| line.strip_suffix(": test")) {
        let module = tests.module_of(name).with_context(|| {
            format!(
                "{name} is in no suite; put it into a module whose files have a line with `#[test]`"
            )
        })?;
        if module == tests.module {
            own.push(name);
        }
    }
    // Without names the program would run all tests.
    let is_divided = tests.all_modules != [""];
    ensure!(
        !own.is_empty() || !is_divided,
        "the program has no test in '{}'",
        tests.module
    );
    Ok(own)
}

/// Counts the results of a program of tests. Fails if it has not reported the expected number of them.
pub(super) fn tally(ended: &Ended, expected: Option<usize>) -> Result<Tally> {
    let failures = ended.output.find("\nfailures:\n").unwrap_or_default();
    let said = format!(
        "{}{}",
        last_lines(&ended.errors),
        last_lines(&ended.output[failures..])
    );
    // Examples may be in several programs. The output of a test may have the result of another program.
    let results = ended
        .output
        .lines()
        .rev()
        .filter_map(result)
        .take(if expected.is_some() { 1 } else { usize::MAX });
    let counts = results.reduce(|sum, counts| [0, 1, 2].map(|index| sum[index] + counts[index]));
    let [passed, failed, ignored] = counts
        .with_context(|| format!("{said}the tests ended without a result ({})", ended.status))?;
    let count = passed + failed + ignored;
    ensure!(
        expected.is_none_or(|expected| expected == count),
        "{said}{count} tests have a result, but the program lists {}",
        expected.unwrap_or_default()
    );
    ensure!(
        ended.status.success() || failed > 0,
        "{said}the tests ended with {}",
        ended.status
    );
    Ok(Tally {
        passed,
        failed,
        skipped: 0,
        said: if failed > 0 { said } else { String::new() },
    })
}

/// Parses `test result: ok. 12 passed; 0 failed; 1 ignored; …`.
fn result(line: &str) -> Option<[usize; 3]> {
    let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
    let count = |what: &str| {
        let count = counts
            .split("; ")
            .find_map(|part| part.strip_suffix(what))?;
        count.trim().parse().ok()
    };
    Some([count("passed")?, count("failed")?, count("ignored")?])
}

#[cfg(test)]
mod tests {
    use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus};

    use super::*;
    use crate::check::workspace::Target;

    fn ended(code: i32, output: &str) -> Ended {
        Ended {
            status: ExitStatus::from_raw(code << 8),
            output: output.to_owned(),
            errors: String::new(),
        }
    }

    #[test]
    fn counts_what_libtest_reports() {
        let line = "test result: FAILED. 12 passed; 3 failed; 1 ignored; 0 measured; 0 filtered \
                    out; finished in 0.01s";
        assert_eq!(result(line), Some([12, 3, 1]));
        assert_eq!(result("running 3 tests"), None);
        assert_eq!(result("test result: ok. nothing"), None);
    }

    #[test]
    fn output_of_failed_tests_is_kept() {
        let output = "test a ... ok\nfailures:\nwhy\nfailures:\n    b\n\
                      test result: FAILED. 1 passed; 1 failed; 0 ignored";
        let tally = tally(&ended(101, output), Some(2)).unwrap();
        assert_eq!((tally.passed, tally.failed), (1, 1));
        assert!(
            tally.said.trim_start().starts_with("failures:\nwhy\n"),
            "{tally:?}"
        );
    }

    #[test]
    fn a_program_passes_only_with_a_result_for_each_test() {
        let two = "test result: ok. 1 passed; 0 failed; 1 ignored";
        assert!(tally(&ended(0, two), Some(2)).is_ok());
        assert!(tally(&ended(0, two), Some(3)).is_err());
        assert!(tally(&ended(1, two), Some(2)).is_err());
        assert!(tally(&ended(0, ""), Some(0)).is_err());
    }

    #[test]
    fn each_listed_test_is_in_exactly_one_suite() {
        let own = |module: &str, all: &[&str]| {
            let tests = Tests {
                target: Target::default(),
                module: module.to_owned(),
                all_modules: all.iter().map(|module| (*module).to_owned()).collect(),
            };
            let list = "run::a: test\nrun::b: test\nrun_reload::c: test\n";
            own_tests(&tests, list)
                .map(|names| names.join(" "))
                .map_err(|error| error.to_string())
        };
        assert_eq!(own("run", &["run", "run_reload"]).unwrap(), "run::a run::b");
        assert_eq!(own("", &["", "run::b"]).unwrap(), "run::a run_reload::c");
        assert_eq!(own("run::b", &["", "run::b"]).unwrap(), "run::b");
        assert!(
            own("run", &["run"])
                .unwrap_err()
                .contains("run_reload::c is in no suite")
        );
        assert!(
            own("renamed", &["", "renamed"])
                .unwrap_err()
                .contains("no test in 'renamed'")
        );
    }
}

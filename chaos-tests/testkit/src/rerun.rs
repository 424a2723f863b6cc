//! Runs a test again in a process of its own.

use std::{env, process::Command, thread};

/// The variable that is set in the process of one test.
const OWN_PROCESS: &str = "WEIR_TEST_OWN_PROCESS";

/// Returns true in a process that [`rerun_in_own_process`] has started.
#[must_use]
pub fn is_own_process() -> bool {
    env::var_os(OWN_PROCESS).is_some()
}

/// Runs the calling test in a new process without other tests, and checks that it passes there. The words of
/// `wrapper`, if there are any, are a command that starts the process. Call this on the test's own thread.
#[track_caller]
pub fn rerun_in_own_process(wrapper: &[&str]) {
    // The harness gives each thread the full name of its test.
    let current = thread::current();
    let test = current.name().expect("the name of this test");
    let ended = Command::new("env")
        .args(wrapper)
        .arg(env::current_exe().expect("the path of this test"))
        .args(["--exact", "--nocapture", test])
        .env(OWN_PROCESS, "1")
        .output()
        .expect("the test starts");
    let printed = String::from_utf8_lossy(&ended.stdout);
    print!("{printed}");
    eprint!("{}", String::from_utf8_lossy(&ended.stderr));
    assert!(ended.status.success(), "{test} failed in its own process");
    // A name that matches no test is no error for the harness.
    assert!(printed.contains("ok. 1 passed;"), "{test} did not run");
}

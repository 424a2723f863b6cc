//! Programs of the workspace, and the results of commands.

use std::{
    env,
    io::Write as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use serde_json::Value;

/// Returns the path of a program of the workspace, which was built with the running test or chore.
#[must_use]
pub fn program(name: &str) -> PathBuf {
    let test = env::current_exe().expect("the path of this test");
    let folder = test.parent().expect("a test lies in a folder");
    // A test lies in PROFILE/build/PACKAGE/HASH/out, and a chore in PROFILE.
    let levels = if folder.ends_with("out") { 4 } else { 0 };
    let built = folder.ancestors().nth(levels).expect("a target directory");
    let path = built.join(name);
    assert!(path.exists(), "run `cargo build --bin {name}` first");
    path
}

/// The result of a command.
#[derive(Debug)]
pub struct Ran {
    /// The exit code; `None` after a signal.
    pub code: Option<i32>,
    /// The standard output.
    pub output: String,
    /// The standard error.
    pub errors: String,
}

impl Ran {
    /// Runs a command.
    pub fn of(command: &mut Command) -> Self {
        let ended = command.output().expect("the command runs");
        Self {
            code: ended.status.code(),
            output: String::from_utf8_lossy(&ended.stdout).into_owned(),
            errors: String::from_utf8_lossy(&ended.stderr).into_owned(),
        }
    }

    /// Runs a command with this standard input. It must print valid UTF-8.
    pub fn with_input(mut command: Command, input: &str) -> Self {
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = piped
            .stderr(Stdio::piped())
            .spawn()
            .expect("the command runs");
        // A command may end before it has read all.
        let _ = child
            .stdin
            .take()
            .expect("a pipe")
            .write_all(input.as_bytes());
        let ended = child.wait_with_output().expect("the command ends");
        Self {
            code: ended.status.code(),
            output: String::from_utf8(ended.stdout).expect("UTF-8"),
            errors: String::from_utf8(ended.stderr).expect("UTF-8"),
        }
    }

    /// Returns the standard output, followed by the standard error.
    pub fn printed(&self) -> String {
        format!("{}{}", self.output, self.errors)
    }

    /// Checks the exit code, and that the command has printed each of the texts.
    #[track_caller]
    pub fn expect(&self, code: i32, texts: &[&str]) {
        let printed = self.printed();
        assert_eq!(self.code, Some(code), "{printed}");
        for text in texts {
            assert!(printed.contains(text), "no {text:?} in:\n{printed}");
        }
    }

    /// Checks that the command has failed with the exit code 1 and this text.
    #[track_caller]
    pub fn fails_with(self, expected: &str) {
        self.expect(1, &[expected]);
    }

    /// Returns the standard output. The command must have succeeded.
    #[track_caller]
    pub fn text(self) -> String {
        self.expect(0, &[]);
        self.output
    }

    /// Returns the standard output as JSON. The command must have succeeded.
    #[track_caller]
    pub fn json(self) -> Value {
        serde_json::from_str(&self.text()).expect("JSON")
    }
}

/// Returns the writing end of a pipe whose reader has gone.
#[must_use]
pub fn closed_pipe() -> std::io::PipeWriter {
    let (_, mut pipe) = std::io::pipe().expect("a pipe");
    // A process that another test is starting holds a copy of the reading end for a moment.
    crate::wait_until("the pipe is closed", || pipe.write(b"\n").is_err());
    pipe
}

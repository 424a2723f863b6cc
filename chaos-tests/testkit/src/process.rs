//! A child process that does not outlive its test.

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::wait_until;

/// A process that is killed when it is dropped. A failed test prints its log.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: Option<PathBuf>,
}

impl Process {
    /// Starts a process whose standard output and standard error replace the file `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> Self {
        File::create(log).expect("a log");
        Self::spawn_appending(command, log)
    }

    /// Starts a process that adds its output to the log of earlier ones.
    pub fn spawn_appending(command: &mut Command, log: &Path) -> Self {
        let file = File::options().create(true).append(true).open(log);
        let file = file.expect("a log");
        command.stdin(Stdio::null());
        command
            .stdout(file.try_clone().expect("a log"))
            .stderr(file);
        Self::start(command, Some(log.to_owned()))
    }

    /// Starts a process without a log, for [`Process::send`] and [`Process::ask`].
    pub fn spawn_piped(command: &mut Command) -> Self {
        Self::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()), None)
    }

    fn start(command: &mut Command, log: Option<PathBuf>) -> Self {
        match command.spawn() {
            Ok(child) => Self { child, log },
            Err(error) => panic!("cannot run {command:?}: {error}"),
        }
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the log, which is empty for a process with pipes.
    pub fn log(&self) -> String {
        let bytes = self.log.as_ref().and_then(|log| fs::read(log).ok());
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    }

    /// Writes a line to the standard input.
    pub fn send(&mut self, line: &str) {
        let input = self.child.stdin.as_mut().expect("a process with pipes");
        writeln!(input, "{line}").expect("the process reads");
    }

    /// Writes a line to the standard input, and returns the next line of the standard output.
    pub fn ask(&mut self, line: &str) -> String {
        self.send(line);
        let output = self.child.stdout.as_mut().expect("a process with pipes");
        let mut response = String::new();
        BufReader::new(output)
            .read_line(&mut response)
            .expect("a line");
        assert!(!response.is_empty(), "the client has ended at {line:?}");
        response.trim().to_owned()
    }

    /// Returns the exit status; `None` while the process runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child of this process")
    }

    /// Blocks until the process ends by itself.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        wait_until("the process ends", || self.exit_status().is_some());
        self.exit_status().expect("it has ended")
    }

    /// Sends a signal to the process, which must still run.
    pub fn signal(&mut self, signal: Signal) {
        assert_eq!(self.exit_status(), None, "the process has ended");
        kill(Pid::from_raw(self.id().cast_signed()), signal).expect("it runs");
    }

    /// Kills the process at once, if it still runs.
    pub fn kill(&mut self) {
        // These fail if it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if let Some(log) = &self.log
            && thread::panicking()
        {
            eprintln!("--- {}\n{}", log.display(), self.log());
        }
    }
}

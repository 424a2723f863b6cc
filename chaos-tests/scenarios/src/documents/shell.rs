//! A shell for a document's commands. All commands in one place run in one `bash`, so directories, variables
//! and jobs persist, as they do for a reader.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
};

use anyhow::{Context as _, Result};

/// Marks the line with a command's exit code; no output contains it.
const STATUS_MARK: char = '\u{1}';

/// Commands that run until they are interrupted, each with a command that succeeds once they are ready.
const LONG_RUNNING: [(&str, &str); 3] = [
    ("weir run ", "weir status"),
    ("weir gate ", "curl --fail 127.0.0.1:9601/readyz"),
    ("python3 -m http.server ", "curl --fail 127.0.0.1:9000"),
];
/// Options with which those commands exit by themselves.
const ONLY_PRINTING: [&str; 2] = [" --print", " --dry-run"];
/// Commands before which a document tells its reader to press Ctrl-C.
const AFTER_INTERRUPTION: [&str; 1] = ["ip link delete "];
/// Ends the commands that are still running.
const INTERRUPT: &str = "for job in $going_on; do kill -TERM $job; wait $job; done; going_on=";
/// Commands that draw on a terminal until a key is pressed. They run for two seconds.
const FULL_SCREEN: [&str; 1] = ["weir top"];

/// Result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// Output on both streams.
    pub output: String,
    /// Exit code; `None` if the shell exited first.
    pub status: Option<i32>,
}

/// A running shell. Dropping it ends it together with the jobs that it started.
#[derive(Debug)]
pub(crate) struct Shell {
    child: Child,
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
}

impl Shell {
    /// Starts a command that is, or becomes, a `bash` which reads commands from standard input.
    pub(crate) fn start(command: &mut Command) -> Result<Self> {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .with_context(|| format!("cannot run {command:?}"))?;
        let stdout = child
            .stdout
            .take()
            .context("standard output is not piped")?;
        let mut shell = Self {
            stdin: child.stdin.take(),
            stdout: BufReader::new(stdout),
            child,
        };
        shell.enter("exec 2>&1; going_on=")?;
        Ok(shell)
    }

    /// Writes a file.
    pub(crate) fn file(&mut self, name: &str, text: &str) -> Result<Outcome> {
        let name = quoted(name);
        self.enter(&format!(
            "mkdir -p \"$(dirname {name})\" && cat > {name} <<'END OF FILE'\n{text}END OF FILE"
        ))
    }

    /// Runs a command until it exits, or until it is ready if it runs forever.
    pub(crate) fn command(&mut self, command: &str) -> Result<Outcome> {
        self.enter(&typed(command))
    }

    fn enter(&mut self, text: &str) -> Result<Outcome> {
        let stdin = self
            .stdin
            .as_mut()
            .context("the shell has no standard input")?;
        // Standard input is closed, so that a command cannot read the next ones.
        writeln!(
            stdin,
            "{{ {text}\n}} < /dev/null; printf '{STATUS_MARK}%d\\n' $?"
        )?;
        stdin.flush()?;
        let mut output = String::new();
        loop {
            let mut line = Vec::new();
            if self.stdout.read_until(b'\n', &mut line)? == 0 {
                let status = None;
                return Ok(Outcome { output, status });
            }
            let line = String::from_utf8_lossy(&line);
            // Output before the mark may end without a newline.
            let Some((text, status)) = line.split_once(STATUS_MARK) else {
                output.push_str(&line);
                continue;
            };
            output.push_str(text);
            let status = status.trim().parse().ok();
            return Ok(Outcome { output, status });
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // If the shell has exited, there are no jobs to end.
        let _goodbye = self.enter(INTERRUPT);
        self.stdin = None;
        let _status = self.child.wait();
    }
}

fn typed(command: &str) -> String {
    let ends_at_once = ONLY_PRINTING.iter().any(|option| command.contains(option));
    let endless = LONG_RUNNING
        .iter()
        .find(|(begin, _)| command.starts_with(begin) && !ends_at_once);
    if let Some((_, ready)) = endless {
        return format!(
            "eval {command}' &'\njob=$!; going_on=\"$going_on $job\"\n\
             for _ in $(seq 150); do {ready} > /dev/null 2>&1 && break\n\
             kill -0 $job 2> /dev/null || break; sleep 0.1; done\n{ready} > /dev/null",
            command = quoted(command)
        );
    }
    if AFTER_INTERRUPTION
        .iter()
        .any(|begin| command.starts_with(begin))
    {
        return format!("{INTERRUPT}\neval {}", quoted(command));
    }
    if FULL_SCREEN.iter().any(|screen| command.starts_with(screen)) {
        return format!(
            "timeout --signal INT 2 script --quiet --return --command {} /dev/null > /dev/null\n\
             [ $? = 124 ]",
            quoted(command)
        );
    }
    format!("eval {}", quoted(command))
}

/// Quotes text as one word for bash.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(output: &str, status: i32) -> Outcome {
        Outcome {
            output: output.to_owned(),
            status: Some(status),
        }
    }

    #[test]
    fn directories_and_variables_persist() {
        let mut shell = Shell::start(Command::new("bash").arg("-s")).unwrap();
        let mut typed = |command: &str| shell.command(command).unwrap();
        assert_eq!(typed("cd /tmp; word=\"it's\""), outcome("", 0));
        assert_eq!(
            typed("printf '%s %s' \"$word\" $PWD"),
            outcome("it's /tmp", 0)
        );
        assert_eq!(typed("echo why >&2; false"), outcome("why\n", 1));
        assert_eq!(typed("cat"), outcome("", 0));
        assert_eq!(typed("no-such-program 2> /dev/null"), outcome("", 127));
        assert_ne!(typed("if then").status, Some(0));
    }

    #[test]
    fn files_are_written_as_they_are_shown() {
        let directory = tempfile::tempdir().unwrap();
        let mut shell = Shell::start(Command::new("bash").arg("-s")).unwrap();
        let path = directory.path().join("below/it's.toml");
        let written = shell.file(path.to_str().unwrap(), "a = '$b'\n").unwrap();
        assert_eq!(written, outcome("", 0));
        assert_eq!(std::fs::read_to_string(path).unwrap(), "a = '$b'\n");
    }

    #[test]
    fn a_shell_that_ends_gives_no_status() {
        let mut shell = Shell::start(Command::new("bash").arg("-s")).unwrap();
        assert_eq!(shell.command("echo a; exit 3").unwrap().status, None);
    }
}

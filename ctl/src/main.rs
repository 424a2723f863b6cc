//! The command `weir`, with which operators control a fleet.
//!
//! Results go to standard output, everything else to standard error. The exit code is 0 on success,
//! 1 if a check fails, a guarantee is broken or the fleet is unreachable, and 2 on wrong usage.

mod access_log;
mod address;
mod author;
mod cli;
mod client;
mod closed_pipe;
mod command;
mod daemons;
mod hints;
mod log_time;
mod number;
mod readers;
mod records_file;
mod replay;
mod responder;
mod sheet;
mod source;
mod table;
mod top;
mod view;

use std::process::ExitCode;

/// Exit code for a failed check, a broken guarantee, or an unreachable fleet.
const FAILED: u8 = 1;

fn main() -> ExitCode {
    closed_pipe::end_quietly(run)
}

fn run() -> ExitCode {
    let cli = cli::parse();
    match command::run(&cli) {
        Ok(code) => code,
        Err(error) => {
            for line in cli.hint(&format!("weir: {error:#}")).lines() {
                eprintln!("{}", table::printable(line));
            }
            ExitCode::from(FAILED)
        }
    }
}

//! A quiet end when the reader of the output has gone, as in `weir nodes | head`.
//!
//! SIGPIPE would do that too, but it would also end the command without a message when a daemon closes its
//! socket, and without releasing a lock or restoring the terminal.

use std::{
    any::Any,
    panic::{self, UnwindSafe},
    process::ExitCode,
};

/// The exit code that shells report for a program that SIGPIPE has ended.
pub(crate) const EXIT_CODE: u8 = 141;

/// Runs a program whose `println!` and `eprintln!` may find a closed pipe.
pub(crate) fn end_quietly(program: impl FnOnce() -> ExitCode + UnwindSafe) -> ExitCode {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if !is_closed_pipe(panic.payload()) {
            report(panic);
        }
    }));
    match panic::catch_unwind(program) {
        Ok(code) => code,
        Err(payload) if is_closed_pipe(&*payload) => ExitCode::from(EXIT_CODE),
        Err(payload) => panic::resume_unwind(payload),
    }
}

fn is_closed_pipe(payload: &(dyn Any + Send)) -> bool {
    payload.downcast_ref::<String>().is_some_and(|message| {
        message.starts_with("failed printing to std") && message.contains("Broken pipe")
    })
}

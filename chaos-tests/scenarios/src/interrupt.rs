//! Interrupts by the user. Every wait checks for one, and all created resources are removed before the
//! program exits.

use std::{
    process::ExitCode,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
};

use anyhow::Result;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use thiserror::Error;

/// Exit code that shells report for a program that SIGINT ended.
const EXIT_CODE: u8 = 130;

/// Raised by signals to this process.
pub(crate) static INTERRUPT: LazyLock<Flag> = LazyLock::new(Flag::default);

/// The user asked to stop.
#[derive(Debug, Error)]
#[error("interrupted")]
pub struct Interrupted;

/// A flag that is raised once and stays raised. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flag(Arc<AtomicBool>);

impl Flag {
    pub(crate) fn raise(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Raises the flag when `act` ends, also by a panic.
    pub(crate) fn raise_after<T>(&self, act: impl FnOnce() -> T) -> T {
        struct Guard<'a>(&'a Flag);
        impl Drop for Guard<'_> {
            fn drop(&mut self) {
                self.0.raise();
            }
        }
        let _guard = Guard(self);
        act()
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Returns an error if the flag is raised.
    pub(crate) fn check(&self) -> Result<(), Interrupted> {
        if self.is_raised() {
            Err(Interrupted)
        } else {
            Ok(())
        }
    }
}

/// Returns an error if the user has interrupted the program.
pub fn check() -> Result<(), Interrupted> {
    INTERRUPT.check()
}

/// Runs a program until it finishes or a signal interrupts it. `act` returns false if a check failed.
pub fn run(act: impl FnOnce() -> Result<bool>) -> ExitCode {
    let registered = [SIGINT, SIGTERM, SIGHUP]
        .into_iter()
        .try_for_each(|signal| {
            signal_hook::flag::register(signal, Arc::clone(&INTERRUPT.0)).map(drop)
        });
    match registered.map_err(anyhow::Error::from).and_then(|()| act()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) if error.is::<Interrupted>() => {
            eprintln!("interrupted; all resources were removed");
            ExitCode::from(EXIT_CODE)
        }
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

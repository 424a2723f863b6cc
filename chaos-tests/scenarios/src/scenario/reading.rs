//! Readings of receivers beside a procedure.

use std::{thread, time::Duration};

use anyhow::{Result, anyhow};

use crate::interrupt::Flag;

/// Interval between two readings of the receivers.
const READ_EVERY: Duration = Duration::from_millis(250);

/// Reads the receivers on another thread while `act` runs, since a fault may outlast their memory.
pub(super) fn while_reading<T>(
    mut read: impl FnMut() -> Result<()> + Send,
    act: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let is_over = Flag::default();
    thread::scope(|scope| {
        let reader = scope.spawn(|| -> Result<()> {
            loop {
                let is_last = is_over.is_raised();
                // Even the last reading waits, since the newest bins may still change.
                thread::sleep(READ_EVERY);
                read()?;
                if is_last {
                    return Ok(());
                }
            }
        });
        let result = is_over.raise_after(act);
        reader
            .join()
            .map_err(|_| anyhow!("the reader panicked"))??;
        result
    })
}

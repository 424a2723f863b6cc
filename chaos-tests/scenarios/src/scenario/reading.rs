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
    /// Ends the reader, also after a panic.
    struct Stop(Flag);
    impl Drop for Stop {
        fn drop(&mut self) {
            self.0.raise();
        }
    }
    let is_over = Flag::default();
    thread::scope(|scope| {
        let stop = Stop(is_over.clone());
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
        let result = act();
        drop(stop);
        reader
            .join()
            .map_err(|_| anyhow!("the reader panicked"))??;
        result
    })
}

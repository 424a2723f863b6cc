//! The common clock of all measurements, and waiting with a deadline.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use nix::time::{ClockId, clock_gettime};

use crate::{
    interrupt::{Flag, INTERRUPT},
    series::Bin,
};

/// Interval between two checks of a condition.
const POLL: Duration = Duration::from_millis(20);

/// Returns the time since boot, including suspends. The receiver's bins use this clock.
pub fn boot_time() -> Duration {
    clock_gettime(ClockId::CLOCK_BOOTTIME)
        .expect("the boot-time clock exists since Linux 2.6.39")
        .into()
}

/// Returns the current bin.
pub fn this_bin() -> Bin {
    u64::try_from(boot_time().as_millis())
        .expect("the machine booted less than 584 million years ago")
}

/// Waits until `condition` returns a value, at most for `within`. An interrupt by the user ends it.
pub fn wait_for<T>(
    what: &str,
    within: Duration,
    condition: impl FnMut() -> Option<T>,
) -> Result<T> {
    wait(what, within, &INTERRUPT, condition)
}

/// Like [`wait_for`], also after an interrupt: for the removal of resources.
pub fn wait_for_removal<T>(
    what: &str,
    within: Duration,
    condition: impl FnMut() -> Option<T>,
) -> Result<T> {
    wait(what, within, &Flag::default(), condition)
}

fn wait<T>(
    what: &str,
    within: Duration,
    interrupt: &Flag,
    mut condition: impl FnMut() -> Option<T>,
) -> Result<T> {
    let deadline = Instant::now() + within;
    loop {
        interrupt.check()?;
        if let Some(found) = condition() {
            return Ok(found);
        }
        if Instant::now() >= deadline {
            bail!("{what}: not within {} s", within.as_secs_f64());
        }
        std::thread::sleep(POLL);
    }
}

/// Sleeps until a bin begins. Returns at once if it has begun.
pub fn sleep_until(bin: Bin) {
    std::thread::sleep(Duration::from_millis(bin).saturating_sub(boot_time()));
}

/// Waits until a time since boot, or until the user interrupts.
pub(crate) fn wait_until(end: Duration) -> Result<()> {
    while let Some(rest) = end.checked_sub(boot_time()) {
        INTERRUPT.check()?;
        std::thread::sleep(rest.min(POLL));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interrupt::Interrupted;

    #[test]
    fn waiting_ends_with_a_value_or_at_the_deadline() {
        let mut looks = 0;
        let found = wait_for("third look", Duration::from_secs(5), || {
            looks += 1;
            (looks == 3).then_some(looks)
        });
        assert_eq!(found.unwrap(), 3);
        let error = wait_for("nothing", Duration::ZERO, || None::<()>).unwrap_err();
        assert_eq!(error.to_string(), "nothing: not within 0 s");
        let interrupt = Flag::default();
        interrupt.raise();
        let error = wait("stop", Duration::MAX / 4, &interrupt, || None::<()>).unwrap_err();
        assert!(error.is::<Interrupted>());
    }
}

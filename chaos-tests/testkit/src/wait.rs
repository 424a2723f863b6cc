//! Waits for conditions.

use std::{
    thread,
    time::{Duration, Instant, UNIX_EPOCH},
};

/// Time after which a condition counts as failed, also on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);
/// The pause between two checks of a condition.
const POLL: Duration = Duration::from_millis(20);

/// Blocks until a condition holds. Panics after [`DEADLINE`].
#[track_caller]
pub fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    wait_within(DEADLINE, what, holds);
}

/// Blocks as [`wait_until`] does, for a condition whose delay is the subject of the test.
#[track_caller]
pub fn wait_within(limit: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert_in_time(what, begun, limit);
        thread::sleep(POLL);
    }
}

/// Waits in a runtime until a condition holds. Panics after [`DEADLINE`].
pub async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
    until_within(DEADLINE, what, holds).await;
}

/// Waits as [`until`] does, for a condition that a timeout would make true before [`DEADLINE`].
pub async fn until_within(limit: Duration, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !holds().await {
        assert_in_time(what, begun, limit);
        tokio::time::sleep(POLL).await;
    }
}

/// Waits for the next day if quotas in UTC would begin anew during a test.
pub fn avoid_midnight() {
    avoid_midnight_at(Duration::ZERO);
}

/// Does the same for a time zone that is this far ahead of UTC.
pub fn avoid_midnight_at(offset: Duration) {
    const DAY_SECONDS: u64 = 86_400;
    const MARGIN: Duration = Duration::from_mins(4);
    let now = UNIX_EPOCH.elapsed().expect("a time after 1970") + offset;
    let left = Duration::from_secs(DAY_SECONDS - now.as_secs() % DAY_SECONDS);
    if left < MARGIN {
        thread::sleep(left);
    }
}

#[track_caller]
fn assert_in_time(what: &str, begun: Instant, limit: Duration) {
    assert!(
        begun.elapsed() < limit,
        "waited {limit:?} in vain until {what}"
    );
}

//! The result of a start, for a systemd unit with `Type=notify`.

use std::{env, fmt};

use weir_system::systemd::Systemd;

/// The context of an error that every further start would repeat, such as a file that is missing.
#[derive(Debug)]
pub struct NeedsOperator;

impl fmt::Display for NeedsOperator {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("cannot start")
    }
}

/// Returns true if systemd has started the daemon, and should not start it again after this error.
#[must_use]
pub fn prevents_restart(error: &anyhow::Error) -> bool {
    error.is::<NeedsOperator>() && env::var_os(Systemd::VARIABLE).is_some()
}

/// Lets `systemctl start` return.
pub(super) fn notify_ready() {
    Systemd(env::var(Systemd::VARIABLE).ok()).notify("READY=1");
}

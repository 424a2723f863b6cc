//! The condition of this host for its reports (rule 24).

use std::time::Duration;

use weir_model::{
    LimitId, Nanos,
    clock::boot_unix_ms,
    health::{HostHealth, ProcessHealth},
};
use weir_system::{rejections, unix_time};

/// The change of the wall clock against the boot clock from which it is reported. An unchanged value is not sent.
const MIN_CLOCK_STEP_MS: u64 = 100;
/// The number of checks in a row, a second apart, at which the saved state has to be overdue.
const BAD_DISK_CHECKS: u8 = 2;

/// The condition of this host.
pub(super) struct OwnHealth {
    health: HostHealth,
    overdue_checks: u8,
}

impl OwnHealth {
    /// Begins with a healthy host that other nodes reach at `address`.
    pub(super) fn new(address: &str) -> Self {
        let health = HostHealth {
            machine: LimitId::of(address).0,
            ..HostHealth::default()
        };
        let mut own = Self {
            health,
            overdue_checks: 0,
        };
        own.check(false);
        own
    }

    /// Looks at the log, the certificates and the followed files. Call it about once a second.
    pub(super) fn check(&mut self, is_state_overdue: bool) {
        self.overdue_checks = if is_state_overdue {
            self.overdue_checks.saturating_add(1)
        } else {
            0
        };
        self.health.has_bad_disk = self.overdue_checks >= BAD_DISK_CHECKS;
        self.health.has_rejected_file = rejections::rejected().next().is_some();
        self.health.process = ProcessHealth {
            has_blocked_log: weir_logs::is_blocked(),
            certificate_end_s: weir_tls::earliest_certificate_end(),
        };
    }

    /// Returns the condition, with the wall clock of this moment.
    pub(super) fn read(&mut self) -> HostHealth {
        let boot = |at: Nanos| Duration::from_nanos(at.0);
        let (before, unix, after) = (weir_loader::now(), unix_time(), weir_loader::now());
        let read = boot_unix_ms(unix, boot(after));
        let is_interrupted = after - before > Duration::from_millis(MIN_CLOCK_STEP_MS);
        if !is_interrupted
            && self
                .health
                .boot_unix_ms
                .is_none_or(|known| known.abs_diff(read) > MIN_CLOCK_STEP_MS)
        {
            self.health.boot_unix_ms = Some(read);
        }
        self.health
    }
}

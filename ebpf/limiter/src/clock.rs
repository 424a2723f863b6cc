//! The clock, and its last reading.

/// The clocks of a host.
pub trait Clock {
    /// Returns `CLOCK_BOOTTIME` in nanoseconds.
    fn now(&self) -> u64;

    /// Returns a cheap clock that changes at least every 10 ms.
    fn coarse_clock(&self) -> u64;
}

/// A CPU's last reading of the clock.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct ClockReading {
    /// `CLOCK_BOOTTIME` in nanoseconds.
    pub(crate) now: u64,
    /// Value of the [coarse clock](Clock::coarse_clock) at that time.
    coarse_clock: u64,
    /// Number of packets that may still use it. 0 before the first reading.
    uses_left: u32,
}

/// Maximum age of a recent reading: 16.8 ms. The kernel's tick is at most 10 ms, and may be late. If
/// it is later than this, a decision may be wrong by the difference.
pub(crate) const MAX_AGE_NS: u64 = 1 << 24;

/// Maximum number of packets in a row without a clock reading. In a flood the next reading follows
/// within microseconds, even if the kernel's tick is late.
const MAX_USES: u32 = 63;

impl ClockReading {
    /// Reads the clock.
    #[inline(always)]
    pub(crate) fn update(&mut self, clock: &impl Clock) {
        // Reads the coarse clock first, so that the reading may seem older than it is, but never
        // younger.
        self.coarse_clock = clock.coarse_clock();
        self.uses_left = MAX_USES;
        self.now = clock.now();
    }

    /// Returns true if less than a tick has passed since the reading, and counts its use.
    #[inline(always)]
    pub(crate) fn is_recent(&mut self, clock: &impl Clock) -> bool {
        let is_recent = self.uses_left > 0 && self.coarse_clock == clock.coarse_clock();
        if is_recent {
            self.uses_left -= 1;
        }
        is_recent
    }

    /// Makes the next decision read the clock.
    #[inline(always)]
    pub(crate) const fn expire(&mut self) {
        self.uses_left = 0;
    }
}

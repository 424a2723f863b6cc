//! Rate and burst of limiters.

/// Number of entries in the table of every other limiter. It is twice the largest number of sources, so no
/// entry is evicted.
pub(super) const TABLE_ENTRIES: u32 = 1 << 21;

/// Rate and burst of a limiter, for each source or for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Allowance {
    /// Packets each second or each hour.
    pub packets: u32,
    /// True if `packets` is for each hour.
    pub hourly: bool,
    pub burst: u32,
}

impl Allowance {
    /// An allowance that admits almost nothing, since admitted packets also cost time in the stack.
    pub(crate) const NEXT_TO_NOTHING: Self = Self {
        packets: 1,
        hourly: true,
        burst: 1,
    };

    /// An allowance for more than a CPU can handle.
    pub(super) const EVERYTHING: Self = Self {
        packets: 1_000_000_000,
        hourly: false,
        burst: 1_000,
    };

    /// Returns the nanoseconds between two packets.
    pub(crate) fn emission_ns(self) -> u64 {
        let period_ns = if self.hourly {
            3_600_000_000_000
        } else {
            1_000_000_000
        };
        period_ns / u64::from(self.packets)
    }
}

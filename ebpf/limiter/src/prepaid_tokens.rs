//! The tokens that a CPU has charged in advance; `prepaid.rs` says how they are used.

/// Number of limits for which a CPU has prepaid tokens, a power of two. Limits whose slots have the
/// same remainder share an entry.
pub(crate) const ENTRIES: usize = 16;
/// The prepaid tokens of a CPU.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub struct PrepaidTokens {
    pub(crate) entries: [Entry; ENTRIES],
}

#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct Entry {
    /// The slot of the limit.
    pub(crate) slot: u64,
    /// The tokens, in units.
    pub(crate) units: u64,
    /// The [number](weir_bucket::LimitRef::sequence) of the grant.
    pub(crate) sequence: u64,
    /// Start of the grant's segment.
    pub(crate) t0_ns: u64,
    /// End of the grant.
    pub(crate) expires_ns: u64,
    /// Time of the last charge.
    pub(crate) charged_ns: u64,
}

impl PrepaidTokens {
    pub(crate) const NONE: Self = Self {
        entries: [Entry {
            slot: 0,
            units: 0,
            sequence: 0,
            t0_ns: 0,
            expires_ns: 0,
            charged_ns: 0,
        }; ENTRIES],
    };

    /// Spends tokens that cover a packet.
    #[inline(always)]
    pub(crate) const fn spend(&mut self, slot: u32, cost: u64) {
        let units = &mut self.entries[slot as usize % ENTRIES].units;
        *units = units.wrapping_sub(cost);
    }
}

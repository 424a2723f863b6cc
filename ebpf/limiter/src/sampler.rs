//! The choice of packets that are described in events.

/// The sampling state of one CPU.
///
/// The distance between two events is random around the configured one, or sources with a regular
/// pattern could avoid being sampled. Each event contains the number of packets that it represents,
/// so sums over events are correct for any distance.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Sampler {
    /// See [`Switches::sampling`](weir_abi::Switches::sampling).
    one_in: u32,
    /// Number of packets to which limits applied since the last event.
    weight: u32,
    /// The weight at which the next event is due.
    distance: u32,
    /// Random number from the last event.
    jitter: u32,
    /// Number of packets whose events were lost.
    unsent: u32,
}

impl Sampler {
    /// Adopts the configured interval.
    #[inline(always)]
    pub(crate) fn configure(&mut self, one_in: u32) {
        if one_in == self.one_in {
            return;
        }
        core::hint::cold_path();
        if self.one_in == 0 {
            // After sampling is switched on again, only new packets count.
            self.weight = 0;
            self.unsent = 0;
        }
        self.one_in = one_in;
        self.draw_distance();
    }

    /// Sets a distance between 0.5 and 1.5 times the interval, which is a power of two.
    #[inline(always)]
    const fn draw_distance(&mut self) {
        self.distance = (self.one_in >> 1).wrapping_add(self.jitter & self.one_in.wrapping_sub(1));
    }

    /// Returns the interval that it has adopted.
    #[inline(always)]
    pub(crate) const fn interval(&self) -> u32 {
        self.one_in
    }

    /// Counts a packet towards the next event. Returns true if that has to describe this packet.
    #[inline(always)]
    pub(crate) fn count(&mut self) -> bool {
        self.weight = self.weight.wrapping_add(1);
        if self.weight < self.distance {
            return false;
        }
        core::hint::cold_path();
        self.one_in != 0
    }

    /// Counts a packet towards the next event, unless that has to describe it. Returns true if it was counted.
    #[inline(always)]
    pub(crate) fn skip(&mut self) -> bool {
        let weight = self.weight.wrapping_add(1);
        if weight >= self.distance {
            core::hint::cold_path();
            if self.one_in != 0 {
                return false;
            }
        }
        self.weight = weight;
        true
    }

    /// Reverses [`Self::skip`].
    #[inline(always)]
    pub(crate) const fn uncount(&mut self) {
        self.weight = self.weight.wrapping_sub(1);
    }

    /// Begins an event, and returns the number of packets that it represents. Unless [`Self::confirm`]
    /// follows, the next event represents them too.
    #[inline(always)]
    pub(crate) const fn begin_event(&mut self, now: u64) -> u32 {
        // The lowest bits of the clock vary from packet to packet, which is random enough.
        self.jitter = (now as u32).wrapping_mul(0x9e37_79b1) >> 8;
        self.draw_distance();
        self.unsent = self.unsent.saturating_add(self.weight);
        self.weight = 0;
        self.unsent
    }

    /// Records that the event was sent.
    #[inline(always)]
    pub(crate) const fn confirm(&mut self) {
        self.unsent = 0;
    }
}

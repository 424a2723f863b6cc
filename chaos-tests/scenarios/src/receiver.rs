//! Reader for the receiver's kernel program, which counts packets before and behind the limiter in bins of
//! one millisecond.

use std::ffi::CString;

use anyhow::{Context as _, Result, bail};
use aya::{
    Ebpf, EbpfLoader, include_bytes_aligned,
    maps::{MapData, PerCpuArray},
    programs::{SchedClassifier, TcAttachType},
};

use crate::{
    clock,
    namespace::Namespace,
    series::{Bin, Series},
};

/// Protocol numbers (IANA).
const TCP: u8 = 6;
const UDP: u8 = 17;
/// Source port that matches every packet, as in the program.
const ANY_PORT: u16 = 0;
/// Bins in a map entry, as in the program.
const BINS_PER_BLOCK: usize = 128;
/// Map entries, as in the program.
const BLOCKS: u64 = 64;
/// Low bits of a slot, which count packets, as in the program.
const COUNT_BITS: u32 = 24;
/// Newest bins, which may still change.
const UNSETTLED_BINS: u64 = 20;
/// Bins that the program keeps, without the block that it is writing.
const MEMORY_BINS: u64 = (BLOCKS - 1) * BINS_PER_BLOCK as u64;

/// Position relative to the limiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Before it: the egress of the router's interface towards a host.
    Offered,
    /// Behind it: the ingress of a host's interface. The program consumes counted packets.
    Admitted,
    /// Behind it, for TCP: counted segments continue to their sockets.
    Flows,
}

/// Returns the compiled kernel programs of the lab: the receiver and the programs that benchmarks compare
/// with Weir.
pub fn object() -> &'static [u8] {
    include_bytes_aligned!(concat!(env!("OUT_DIR"), "/weir-receiver.o"))
}

/// Counts the packets to one UDP port, or the segments to one TCP port, at one interface. Dropping it stops
/// the count.
pub struct Receiver {
    /// Owns the program and its link.
    _program: Ebpf,
    bins: PerCpuArray<MapData, [u64; BINS_PER_BLOCK]>,
    next: Bin,
    series: Series,
}

impl Receiver {
    /// Attaches the program to an interface of a namespace.
    pub fn attach(namespace: &Namespace, interface: &str, side: Side, port: u16) -> Result<Self> {
        Self::attach_from(namespace, interface, side, port, ANY_PORT)
    }

    /// Like [`Self::attach`], for the packets from one source port.
    pub(crate) fn attach_from(
        namespace: &Namespace,
        interface: &str,
        side: Side,
        port: u16,
        source_port: u16,
    ) -> Result<Self> {
        let protocol = if side == Side::Flows { TCP } else { UDP };
        let mut program = EbpfLoader::new()
            .override_global("PORT", &port, true)
            .override_global("SOURCE_PORT", &source_port, true)
            .override_global("PROTOCOL", &protocol, true)
            .load(object())
            .context("cannot load the receiver's program")?;
        let (name, direction) = match side {
            Side::Offered => ("offered", TcAttachType::Egress),
            Side::Admitted => ("admitted", TcAttachType::Ingress),
            Side::Flows => ("offered", TcAttachType::Ingress),
        };
        let classifier: &mut SchedClassifier = program
            .program_mut(name)
            .context("the object lacks this program")?
            .try_into()?;
        classifier.load()?;
        let link = CString::new(interface)?;
        namespace
            .inside(|| classifier.attach(&link, direction))?
            .with_context(|| format!("cannot count at {interface} of {}", namespace.name()))?;
        let bins = program
            .take_map("BINS")
            .context("the object lacks the map BINS")?;
        let next = clock::this_bin();
        let mut series = Series::default();
        series.add(next, 0);
        Ok(Self {
            bins: PerCpuArray::try_from(bins)?,
            _program: program,
            next,
            series,
        })
    }

    /// Reads all bins that are complete by now.
    pub fn read(&mut self) -> Result<&Series> {
        let end = clock::this_bin().saturating_sub(UNSETTLED_BINS);
        if end.saturating_sub(self.next) > MEMORY_BINS {
            bail!(
                "the receiver was read too late: {} ms are lost",
                end - self.next - MEMORY_BINS
            );
        }
        let block_length = BINS_PER_BLOCK as u64;
        while self.next < end {
            let block = self.next / block_length;
            let block_end = end.min((block + 1) * block_length);
            let slots = self.bins.get(&u32::try_from(block % BLOCKS)?, 0)?;
            for bin in self.next..block_end {
                let index = usize::try_from(bin % block_length)?;
                let packets: u64 = slots.iter().map(|cpu| packets_of(cpu[index], bin)).sum();
                self.series.add(bin, u32::try_from(packets)?);
            }
            self.next = block_end;
        }
        Ok(&self.series)
    }

    /// Returns all counts so far.
    pub fn series(&self) -> &Series {
        &self.series
    }
}

/// Returns the packets in a slot, or 0 if the slot is from an earlier turn of the ring.
const fn packets_of(slot: u64, bin: Bin) -> u64 {
    if slot >> COUNT_BITS == bin {
        slot & ((1 << COUNT_BITS) - 1)
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_of_an_earlier_turn_is_empty() {
        assert_eq!(packets_of(700 << COUNT_BITS | 12, 700), 12);
        assert_eq!(
            packets_of(700 << COUNT_BITS | 12, 700 + MEMORY_BINS + 128),
            0
        );
        assert_eq!(packets_of(0, 700), 0);
    }
}

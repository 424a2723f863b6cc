//! Packet samples from the kernel's programs.

use std::net::IpAddr;

use weir_abi::{Event, Reason, from_bytes};
use weir_model::{LimitId, Nanos};

use crate::dataplane::Dataplane;

/// A sampled packet with its verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    /// The time of the verdict, on the kernel's clock.
    pub at: Nanos,
    /// The source address, which may be forged.
    pub source: IpAddr,
    /// The destination address.
    pub destination: IpAddr,
    /// The IANA protocol number.
    pub protocol: u8,
    /// Destination port of TCP and UDP; 0 otherwise.
    pub port: u16,
    /// The length of the frame in bytes, without the check sequence.
    pub bytes: u32,
    /// Number of packets that were merged into the frame, which `bytes` includes; 1 for any other frame.
    pub packets: u32,
    /// Number of frames that this sample represents, including itself.
    pub weight: u32,
    /// The reason why it passed or was dropped.
    pub reason: Reason,
    /// The limit that dropped it, or would have; the first one that applied, if none did or it was banned.
    pub limit: LimitId,
    /// The excess over the limit: nanoseconds if a key's unleased bucket refused the packet, otherwise units. 0
    /// if it is within all limits.
    pub over: u64,
    /// True if the leased bucket of a hot key refused the packet.
    pub is_hot: bool,
    /// All limits that applied.
    pub limits: Vec<LimitId>,
    /// Those among them that let it pass only because they are in shadow mode.
    pub would_drop: Vec<LimitId>,
}

impl Dataplane {
    /// Returns up to `most` samples since the last call, without those of a former policy's limits.
    pub fn samples(&mut self, most: usize) -> Vec<Sample> {
        let mut samples = Vec::new();
        for _ in 0..most {
            let Some(bytes) = self.maps.events.next() else {
                break;
            };
            let Some(event) = from_bytes::<Event>(&bytes) else {
                continue;
            };
            drop(bytes);
            samples.extend(self.sample(&event));
        }
        samples
    }

    fn sample(&self, event: &Event) -> Option<Sample> {
        let owner = |slot: &u32| self.slots.owner(*slot);
        let limits: Vec<LimitId> = event
            .slots
            .iter()
            .take(usize::from(event.count))
            .filter_map(owner)
            .collect();
        // A packet that `ban_for` has dropped may match no limit.
        if limits.is_empty() {
            return None;
        }
        Some(Sample {
            at: Nanos(event.at_ns),
            source: address(event.family, event.source),
            destination: address(event.family, event.destination),
            protocol: event.protocol,
            port: event.port,
            bytes: event.bytes,
            packets: event.packets,
            weight: event.weight,
            reason: *Reason::ALL.get(usize::from(event.reason))?,
            limit: owner(&event.slot)?,
            over: event.over,
            is_hot: event.hot != 0,
            limits,
            would_drop: (0..)
                .zip(&event.slots)
                .filter(|(bit, _)| event.would_drop >> bit & 1 != 0)
                .filter_map(|(_, slot)| owner(slot))
                .collect(),
        })
    }

    /// Sets the sampling rate: about one packet in `one_in`, rounded up to a power of two; 0 for none.
    pub fn set_sampling(&mut self, one_in: u32) {
        let power = if one_in == 0 {
            0
        } else {
            one_in.checked_next_power_of_two().unwrap_or(1 << 31)
        };
        self.maps.index.switch(|switches| switches.sampling = power);
    }
}

fn address(family: u8, words: [u32; 4]) -> IpAddr {
    if family == 4 {
        return IpAddr::from(words[0].to_ne_bytes());
    }
    let mut bytes = [0; 16];
    for (place, word) in bytes.as_chunks_mut().0.iter_mut().zip(words) {
        *place = word.to_ne_bytes();
    }
    IpAddr::from(bytes)
}

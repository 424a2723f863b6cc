//! Frames of the flood.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use crate::testbed::{RECEIVER_MAC, RECEIVER_V4, RECEIVER_V6, SENDER_MAC};

/// Destination port of all packets, which the limiters match.
pub(crate) const PORT: u16 = 5_353;
const SOURCE_PORT: u16 = 40_000;
/// Minimum size of an Ethernet frame, without its check sequence.
const SHORTEST: usize = 60;
const UDP: u8 = 17;
const ETHERNET: usize = 14;
const HEADER4: usize = 20;
const HEADER6: usize = 40;
const HEADER_UDP: usize = 8;
/// Factor between a source's number and its address, modulo 2²⁴. It is odd, so all addresses differ, and
/// successive sources have distant addresses.
const SPREAD: u32 = 0x9e37_79b1;
const POOL_MASK: u32 = 0xff_ffff;

/// Address family of a flood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    /// 60-byte frames, 64 with their check sequence.
    V4,
    /// 62-byte frames, 66 with it.
    V6,
}

impl Family {
    /// Returns the version number.
    pub(crate) const fn version(self) -> u8 {
        match self {
            Self::V4 => 4,
            Self::V6 => 6,
        }
    }
}

/// Returns a frame without source address.
pub(crate) fn template(family: Family) -> Vec<u8> {
    let mut frame = Vec::new();
    frame.extend(RECEIVER_MAC);
    frame.extend(SENDER_MAC);
    match family {
        Family::V4 => {
            frame.extend([0x08, 0x00]);
            frame.extend(header4());
        }
        Family::V6 => {
            frame.extend([0x86, 0xdd, 0x60, 0, 0, 0, 0, HEADER_UDP as u8, UDP, 64]);
            frame.extend([0x20, 0x01, 0x0d, 0xb8]);
            frame.extend([0; 12]);
            frame.extend(RECEIVER_V6.octets());
        }
    }
    let udp_length = match family {
        Family::V4 => SHORTEST - ETHERNET - HEADER4,
        Family::V6 => HEADER_UDP,
    };
    frame.extend(SOURCE_PORT.to_be_bytes());
    frame.extend(PORT.to_be_bytes());
    frame.extend((udp_length as u16).to_be_bytes());
    frame.extend(match family {
        // No checksum, which IPv4 allows.
        Family::V4 => [0, 0],
        Family::V6 => checksum6(&frame[ETHERNET..]).to_be_bytes(),
    });
    frame.resize(frame.len().max(SHORTEST), 0);
    frame
}

/// Returns the IPv4 frame of a flood's first source.
pub(crate) fn of_first_source() -> Vec<u8> {
    let mut frame = template(Family::V4);
    set_source(&mut frame, Family::V4, 0);
    frame
}

/// Writes the address of the pool's source with this number: an address in 10.0.0.0/8, or one in a separate
/// /64 of 2001:db8::/32.
pub(crate) fn set_source(frame: &mut [u8], family: Family, number: u32) {
    let number = number.wrapping_mul(SPREAD) & POOL_MASK;
    match family {
        Family::V4 => set_source4(frame, Ipv4Addr::from_bits(10 << 24 | number)),
        Family::V6 => {
            frame[26..30].copy_from_slice(&number.to_be_bytes());
            // Compensates for the prefix, so that the checksum stays valid.
            frame[30..34].copy_from_slice(&(!number).to_be_bytes());
        }
    }
}

/// Writes the source address of an IPv4 frame and updates the checksum.
pub(crate) fn set_source4(frame: &mut [u8], source: Ipv4Addr) {
    let header = &mut frame[ETHERNET..ETHERNET + HEADER4];
    header[10..12].fill(0);
    header[12..16].copy_from_slice(&source.octets());
    let checksum = !fold(sum(header));
    header[10..12].copy_from_slice(&checksum.to_be_bytes());
}

/// Writes the source port and the destination port of an IPv4 frame, which has no checksum over them.
pub(crate) fn set_ports4(frame: &mut [u8], ports: [u16; 2]) {
    frame[ETHERNET + HEADER4..][..4].copy_from_slice(ports.map(u16::to_be_bytes).as_flattened());
}

/// Inserts a tag of IEEE 802.1Q.
pub(crate) fn add_tag(frame: &mut Vec<u8>, vlan: u16) {
    const ETHERTYPE: usize = 12;
    let tag = [0x8100, vlan].map(u16::to_be_bytes);
    frame.splice(ETHERTYPE..ETHERTYPE, tag.into_iter().flatten());
}

/// Returns the source address of a frame.
pub(crate) fn source(frame: &[u8], family: Family) -> IpAddr {
    match family {
        Family::V4 => <[u8; 4]>::into(std::array::from_fn(|index| frame[ETHERNET + 12 + index])),
        Family::V6 => <[u8; 16]>::into(std::array::from_fn(|index| frame[ETHERNET + 8 + index])),
    }
}

/// Returns the receiver's address with another last byte.
pub(crate) const fn host(family: Family, last: u8) -> IpAddr {
    match family {
        Family::V4 => IpAddr::V4(Ipv4Addr::from_bits(
            RECEIVER_V4.to_bits() & !0xff | last as u32,
        )),
        Family::V6 => IpAddr::V6(Ipv6Addr::from_bits(
            RECEIVER_V6.to_bits() & !0xff | last as u128,
        )),
    }
}

/// Writes the destination of a frame for test runs, which need no valid checksum.
pub(crate) fn set_destination(frame: &mut [u8], destination: IpAddr) {
    match destination {
        IpAddr::V4(v4) => frame[ETHERNET + 16..][..4].copy_from_slice(&v4.octets()),
        IpAddr::V6(v6) => frame[ETHERNET + 24..][..16].copy_from_slice(&v6.octets()),
    }
}

/// Writes a time that [`time4`] can read.
pub(crate) fn set_time4(frame: &mut [u8], time: Duration) {
    let data = &mut frame[ETHERNET + HEADER4 + HEADER_UDP..];
    data[..8].copy_from_slice(&(time.as_nanos() as u64).to_ne_bytes());
}

/// Returns the time at the start of a datagram.
pub(crate) fn time4(datagram: &[u8]) -> Option<Duration> {
    let bytes = datagram.first_chunk()?;
    Some(Duration::from_nanos(u64::from_ne_bytes(*bytes)))
}

fn header4() -> [u8; HEADER4] {
    let mut header = [0; HEADER4];
    header[0] = 0x45;
    header[2..4].copy_from_slice(&((SHORTEST - ETHERNET) as u16).to_be_bytes());
    header[8] = 64;
    header[9] = UDP;
    header[16..20].copy_from_slice(&RECEIVER_V4.octets());
    header
}

/// Returns UDP's checksum over addresses and ports. The source address, which is written later, adds 0xffff
/// twice and so does not change it.
fn checksum6(packet: &[u8]) -> u16 {
    let (header, udp) = packet.split_at(HEADER6);
    // The pseudo-header contains the length again.
    let sum = sum(&header[8..40]) + sum(udp) + u32::from(UDP) + HEADER_UDP as u32;
    !fold(sum)
}

fn sum(bytes: &[u8]) -> u32 {
    let words = bytes.chunks(2);
    words
        .map(|word| u32::from(u16::from_be_bytes([word[0], word[1]])))
        .sum()
}

fn fold(sum: u32) -> u16 {
    let sum = (sum & 0xffff) + (sum >> 16);
    ((sum & 0xffff) + (sum >> 16)) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_hold_for_every_source() {
        for number in [0, 1, 0x0012_3456] {
            let mut v4 = template(Family::V4);
            set_source(&mut v4, Family::V4, number);
            assert_eq!(fold(sum(&v4[ETHERNET..ETHERNET + HEADER4])), 0xffff);

            let mut v6 = template(Family::V6);
            set_source(&mut v6, Family::V6, number);
            let packet = &v6[ETHERNET..];
            let udp = &packet[HEADER6..HEADER6 + HEADER_UDP];
            let total = sum(&packet[8..40]) + sum(udp) + u32::from(UDP) + HEADER_UDP as u32;
            assert_eq!(fold(total), 0xffff);
        }
    }

    #[test]
    fn a_pool_has_as_many_addresses_as_sources() {
        let address = |number| {
            let mut frame = template(Family::V4);
            set_source(&mut frame, Family::V4, number);
            frame[26..30].to_vec()
        };
        let addresses: std::collections::BTreeSet<_> = (0..10_000).map(address).collect();
        assert_eq!(addresses.len(), 10_000);
        assert!(addresses.iter().all(|address| address[0] == 10));
    }

    #[test]
    fn a_request_contains_its_time_of_sending() {
        let mut frame = template(Family::V4);
        set_time4(&mut frame, Duration::from_nanos(123_456_789_012));
        assert_eq!(
            time4(&frame[ETHERNET + HEADER4 + HEADER_UDP..]),
            Some(Duration::from_nanos(123_456_789_012))
        );
        assert_eq!(time4(&[0; 7]), None);
    }

    #[test]
    fn frames_have_the_lengths_of_their_kind() {
        assert_eq!(template(Family::V4).len(), 60);
        assert_eq!(template(Family::V6).len(), 62);
    }
}

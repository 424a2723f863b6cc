//! Frames with a DNS query from any source, without I/O.

use std::net::{IpAddr, Ipv4Addr};

use super::frame::{TTL, UDP, internet_checksum};
use crate::fleet::plan::{LIMITED_PORT, Site};

/// A query for the address of `query.test`. Its first two bytes are its number.
const QUERY: &[u8; 28] = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x05query\x04test\0\0\x01\0\x01";
/// Bytes of the UDP header and the query.
const DATAGRAM: u8 = 8 + QUERY.len() as u8;
const ETHERNET: usize = 14;
/// An IPv6 source. The IPv4 address of a sender replaces bytes 4 to 7, so a /16 becomes a /48.
const SOURCE_V6: [u8; 16] = [0x20, 0x01, 0x0d, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

/// The way of frames to the limited port of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    source_mac: [u8; 6],
    next_mac: [u8; 6],
    destination: IpAddr,
}

impl Path {
    /// Returns the way from a client's interface through the router.
    pub(crate) const fn from_client(client: &Site, host: &Site) -> Self {
        Self {
            source_mac: client.mac(),
            next_mac: client.router_mac(),
            destination: IpAddr::V4(host.v4()),
        }
    }

    /// Returns the way from the router's end of a host's link. It takes less CPU time, but receivers before
    /// the limiter do not count these frames.
    pub(crate) const fn from_router(host: &Site, is_v6: bool) -> Self {
        Self {
            source_mac: host.router_mac(),
            next_mac: host.mac(),
            destination: if is_v6 {
                IpAddr::V6(host.v6())
            } else {
                IpAddr::V4(host.v4())
            },
        }
    }
}

/// A frame without its source, number and checksum.
#[derive(Clone, Debug)]
pub(super) struct Template {
    frame: Vec<u8>,
    is_v6: bool,
    /// Sum of the words that the checksum covers: the header of IPv4, or the datagram and its pseudo-header.
    sum: u16,
}

impl Template {
    pub(super) fn new(path: &Path, source_port: u16) -> Self {
        let ports = [source_port.to_be_bytes(), LIMITED_PORT.to_be_bytes()].concat();
        let datagram = [&ports[..], &[0, DATAGRAM, 0, 0], QUERY].concat();
        let (ethertype, header, covered) = match path.destination {
            IpAddr::V4(destination) => {
                let fixed = [0x45, 0, 0, 20 + DATAGRAM, 0, 0, 0, 0, TTL, UDP, 0, 0];
                let header = [&fixed[..], &[0; 4], &destination.octets()].concat();
                ([0x08, 0x00], header.clone(), header)
            }
            IpAddr::V6(destination) => {
                let addresses = [SOURCE_V6, destination.octets()].concat();
                let header = [&[0x60, 0, 0, 0, 0, DATAGRAM, UDP, TTL], &addresses[..]].concat();
                let covered = [&addresses[..], &[0, DATAGRAM, 0, UDP], &datagram].concat();
                ([0x86, 0xdd], header, covered)
            }
        };
        let macs = [path.next_mac, path.source_mac].concat();
        Self {
            frame: [&macs[..], &ethertype, &header, &datagram].concat(),
            is_v6: path.destination.is_ipv6(),
            sum: !internet_checksum(&covered),
        }
    }

    /// Replaces the content of `frame` with the query from a source.
    pub(super) fn write(&self, source: Ipv4Addr, number: u16, frame: &mut Vec<u8>) {
        frame.clone_from(&self.frame);
        let query = frame.len() - QUERY.len();
        let bits = source.to_bits();
        let mut sum = u32::from(self.sum) + (bits >> 16) + (bits & 0xffff);
        let mut checksum_at = ETHERNET + 10;
        if self.is_v6 {
            sum += u32::from(number);
            checksum_at = query - 2;
        }
        while sum > 0xffff {
            sum = (sum & 0xffff) + (sum >> 16);
        }
        // UDP reserves a checksum of zero, and 0xffff has the same value.
        let checksum = if sum == 0xffff { 0xffff } else { !(sum as u16) };
        let mut set_word = |at: usize, word: u16| {
            frame[at] = (word >> 8) as u8;
            frame[at + 1] = word as u8;
        };
        // These bytes have the same offset in both families.
        set_word(ETHERNET + 12, (bits >> 16) as u16);
        set_word(ETHERNET + 14, bits as u16);
        set_word(query, number);
        set_word(checksum_at, checksum);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::fleet::Plan;

    fn frame(is_v6: bool, source: u32, number: u16) -> Vec<u8> {
        let plan = Plan::new("test", 1, 1, 1).unwrap();
        let mut frame = vec![1, 2, 3];
        let template = Template::new(&Path::from_router(&plan.hosts[0], is_v6), 40_001);
        template.write(Ipv4Addr::from_bits(source), number, &mut frame);
        frame
    }

    proptest! {
        #[test]
        fn frames_have_their_source_number_and_checksum(source: u32, number: u16) {
            let v4 = frame(false, source, number);
            prop_assert_eq!(internet_checksum(&v4[14..34]), 0);
            prop_assert_eq!(&v4[26..30], source.to_be_bytes());
            prop_assert_eq!(&v4[42..44], number.to_be_bytes());
            let v6 = frame(true, source, number);
            let covered = [&v6[22..], &[0, DATAGRAM, 0, UDP]].concat();
            prop_assert_eq!(internet_checksum(&covered), 0);
            prop_assert_eq!(&v6[26..30], source.to_be_bytes());
            prop_assert_eq!(&v6[62..64], number.to_be_bytes());
        }
    }
}

//! The kinds of traffic that meet the edge policy.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::frame::{self, Family, PORT};

/// Number of calm clients.
pub(crate) const CLIENTS: u32 = 100_000;
const VLAN: u16 = 100;
/// The lowest source port, which is the first one that any user may bind.
const FIRST_SOURCE_PORT: u16 = 1_024;

/// A kind of traffic. Its frames have a VLAN tag, a random source port, and a source anywhere in IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Traffic {
    /// Queries of [`CLIENTS`] clients, within all limits.
    Calm,
    /// Queries that each have a new source.
    RandomSources,
    /// Datagrams that each have a new source and a random destination port.
    RandomPorts,
}

impl Traffic {
    pub(crate) const ALL: [Self; 3] = [Self::Calm, Self::RandomSources, Self::RandomPorts];

    /// Returns its name in reports.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Calm => "calm",
            Self::RandomSources => "random-sources",
            Self::RandomPorts => "random-ports",
        }
    }

    /// Returns the frame with this number.
    pub(crate) fn frame(self, number: u32) -> Vec<u8> {
        let source = match self {
            // Each pass through the clients has another order.
            Self::Calm if number >= CLIENTS => scramble(number) % CLIENTS,
            _ => number,
        };
        let [a, b, c, d] = scramble(!number).to_be_bytes();
        let source_port = u16::from_be_bytes([a, b]).max(FIRST_SOURCE_PORT);
        let port = match self {
            Self::RandomPorts => u16::from_be_bytes([c, d]),
            Self::Calm | Self::RandomSources => PORT,
        };
        let mut frame = frame::template(Family::V4);
        frame::set_source4(&mut frame, Ipv4Addr::from_bits(scramble(source)));
        frame::set_ports4(&mut frame, [source_port, port]);
        frame::add_tag(&mut frame, VLAN);
        frame
    }
}

/// Returns a number that looks random, and differs for each argument.
pub(crate) const fn scramble(number: u32) -> u32 {
    const ODD: u32 = 0x9e37_79b1;
    let number = number.wrapping_add(1).wrapping_mul(ODD);
    let number = (number ^ number >> 16).wrapping_mul(ODD);
    number ^ number >> 15
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn calm_clients_return_and_floods_vary() {
        let distinct = |traffic: Traffic, first: u32, field: std::ops::Range<usize>| {
            let frames = (first..first + 20_000).map(|number| traffic.frame(number));
            let values = frames.map(|frame| frame[field.clone()].to_vec());
            values.collect::<BTreeSet<_>>().len()
        };
        let (source, port) = (30..34, 40..42);
        assert_eq!(distinct(Traffic::Calm, 0, source.clone()), 20_000);
        assert!(distinct(Traffic::Calm, CLIENTS, source.clone()) < 19_000);
        assert_eq!(distinct(Traffic::RandomSources, CLIENTS, source), 20_000);
        assert_eq!(distinct(Traffic::RandomSources, 0, port.clone()), 1);
        assert!(distinct(Traffic::RandomPorts, 0, port) > 15_000);
    }
}

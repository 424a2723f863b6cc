//! The packet filter of a limit.

use alloc::{string::String, vec::Vec};

use serde::{Deserialize, Serialize};

use super::split::Arms;
use crate::prefix::Prefix;

/// The packets that a limit applies to. An empty list matches everything; an empty `except`
/// excludes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Match {
    /// Destination prefixes.
    pub to: Vec<Prefix>,
    /// The absolute path of a file with further destination prefixes, on each host.
    #[serde(default)]
    pub to_file: Option<String>,
    /// Transport protocol.
    pub protocol: Protocol,
    /// Destination ports. They require TCP or UDP, or a limit that counts new connections of both.
    pub ports: Vec<PortRange>,
    /// Source ports, with the same requirement.
    #[serde(default)]
    pub source_ports: Vec<PortRange>,
    /// Source prefixes.
    pub from: Vec<Prefix>,
    /// The absolute path of a file with further source prefixes, on each host.
    #[serde(default)]
    pub from_file: Option<String>,
    /// Source prefixes that are excluded, even if `from` contains them.
    #[serde(default)]
    pub except: Vec<Prefix>,
    /// Flags of the TCP header. They require TCP.
    pub tcp_flags: TcpFlags,
    /// The fragments that match.
    pub fragments: Fragments,
    /// The arms whose sources match, if an experiment changes the limit.
    #[serde(skip)]
    pub arms: Option<Arms>,
}

impl Match {
    /// Returns true if every destination matches.
    #[must_use]
    pub const fn is_to_any(&self) -> bool {
        self.to.is_empty() && self.to_file.is_none()
    }

    /// Returns true if every source matches, apart from `except`.
    #[must_use]
    pub const fn is_from_any(&self) -> bool {
        self.from.is_empty() && self.from_file.is_none()
    }

    /// Returns the paths of the prefix lists.
    pub fn lists(&self) -> impl Iterator<Item = &str> {
        let lists = [&self.to_file, &self.from_file];
        lists.into_iter().flatten().map(String::as_str)
    }
}

/// The transport protocol that a limit applies to.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// Every packet.
    #[default]
    Any,
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// ICMP for IPv4 destinations, ICMPv6 for IPv6 ones.
    Icmp,
}

impl Protocol {
    /// Returns the name in a limits file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Icmp => "icmp",
        }
    }
}

/// Ports from `first` to `last`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PortRange {
    /// The lowest port.
    pub first: u16,
    /// The highest port, at least `first`.
    pub last: u16,
}

/// Flags that must be set, and flags that must be clear, in byte 13 of a TCP header (RFC 9293,
/// section 3.1; RFC 3168, section 6.1). The default matches every segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TcpFlags {
    /// The flags that are compared.
    pub mask: u8,
    /// The compared flags that must be set; the others must be clear. A subset of `mask`.
    pub value: u8,
}

impl TcpFlags {
    /// The flag that opens a connection.
    pub const SYN: u8 = 0x02;
    /// The flag that acknowledges; set on every segment except the first of a connection.
    pub const ACK: u8 = 0x10;
    /// Every flag and its bit, lowest bit first.
    pub const NAMES: [(&'static str, u8); 8] = [
        ("fin", 0x01),
        ("syn", Self::SYN),
        ("rst", 0x04),
        ("psh", 0x08),
        ("ack", Self::ACK),
        ("urg", 0x20),
        ("ece", 0x40),
        ("cwr", 0x80),
    ];

    /// Returns true if a segment with these flags matches.
    #[must_use]
    pub const fn matches(self, flags: u8) -> bool {
        flags & self.mask == self.value
    }
}

/// The fragments that a limit applies to.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Fragments {
    /// Fragments and complete packets.
    #[default]
    Any,
    /// Fragments of IP packets: the first and all later ones.
    Only,
}

impl Fragments {
    /// Returns the name in a limits file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Only => "only",
        }
    }
}

//! The packet filter of a limit.

use alloc::{string::String, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{icmp::IcmpType, split::Arms};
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
    /// The absolute path of a file with further excluded source prefixes, on each host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub except_file: Option<String>,
    /// The treatment of packets of connections that the host has opened.
    #[serde(default)]
    pub replies: Replies,
    /// Types of ICMP messages, sorted. They require ICMP.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub icmp_types: Vec<IcmpType>,
    /// The lengths of IP packets; `None` for any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub length: Option<LengthRange>,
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

    /// Returns the keys that select sources, for counting different ones; `None` if every source matches.
    #[must_use]
    pub fn sources(&self) -> Option<impl Ord + '_> {
        let is_any = self.is_from_any() && self.except.is_empty() && self.except_file.is_none();
        (!is_any).then_some((&self.from, &self.from_file, &self.except, &self.except_file))
    }

    /// Returns the paths of the prefix lists.
    pub fn lists(&self) -> impl Iterator<Item = &str> {
        let lists = [&self.to_file, &self.from_file, &self.except_file];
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
    /// Any other IANA protocol number, except 0.
    Other(u8),
}

impl Protocol {
    /// The protocols with a name in a limits file.
    pub const NAMES: [(&'static str, Self); 7] = [
        ("udp", Self::Udp),
        ("tcp", Self::Tcp),
        ("icmp", Self::Icmp),
        ("gre", Self::Other(47)),
        ("esp", Self::Other(50)),
        ("sctp", Self::Other(132)),
        ("any", Self::Any),
    ];

    /// Returns the protocol with an IANA number other than 0.
    #[must_use]
    pub fn of(number: u8) -> Self {
        let mut known = [Self::Icmp, Self::Tcp, Self::Udp].into_iter();
        let known = known.find(|known| known.number() == Some(number));
        known.unwrap_or(Self::Other(number))
    }

    /// Returns the IANA number, which for ICMP is that of IPv4; `None` for any protocol.
    #[must_use]
    pub const fn number(self) -> Option<u8> {
        match self {
            Self::Any => None,
            Self::Icmp => Some(1),
            Self::Tcp => Some(6),
            Self::Udp => Some(17),
            Self::Other(number) => Some(number),
        }
    }
}

impl fmt::Display for Protocol {
    /// Writes the name in a limits file, or the number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Self::NAMES.iter().find(|(_, named)| named == self) {
            Some((name, _)) => f.write_str(name),
            None => write!(f, "{}", self.number().unwrap_or_default()),
        }
    }
}

/// The treatment of packets that belong to a TCP or UDP connection which the host has opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Replies {
    /// The limit applies to them as to any other packet.
    #[default]
    Limit,
    /// The limit leaves them out.
    Pass,
}

impl Replies {
    /// Returns the name in a limits file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Limit => "limit",
            Self::Pass => "pass",
        }
    }
}

/// Lengths of IP packets in bytes, with their headers. Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LengthRange {
    /// The shortest length.
    pub shortest: u16,
    /// The longest length, at least `shortest`. The largest value includes all longer packets.
    pub longest: u16,
}

impl fmt::Display for LengthRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.longest {
            u16::MAX => write!(f, "{}-", self.shortest),
            longest if longest == self.shortest => write!(f, "{longest}"),
            longest => write!(f, "{}-{longest}", self.shortest),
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

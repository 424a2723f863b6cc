//! The types of ICMP messages that a limit can name.

use core::fmt;

use serde::{Deserialize, Serialize};

/// A kind of ICMP message, with its number in each version of IP that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IcmpType {
    /// The type in ICMP (RFC 792, RFC 950, RFC 1256).
    pub v4: Option<u8>,
    /// The type in ICMPv6 (RFC 4443, RFC 4861).
    pub v6: Option<u8>,
}

impl IcmpType {
    /// All kinds, with the names that nftables gives those of ICMP.
    pub const NAMES: [(&'static str, Self); 16] = [
        ("echo-request", Self::both(8, 128)),
        ("echo-reply", Self::both(0, 129)),
        ("destination-unreachable", Self::both(3, 1)),
        (
            "packet-too-big",
            Self {
                v4: None,
                v6: Some(2),
            },
        ),
        ("time-exceeded", Self::both(11, 3)),
        ("parameter-problem", Self::both(12, 4)),
        ("redirect", Self::both(5, 137)),
        ("router-advertisement", Self::both(9, 134)),
        ("router-solicitation", Self::both(10, 133)),
        ("source-quench", Self::only_v4(4)),
        ("timestamp-request", Self::only_v4(13)),
        ("timestamp-reply", Self::only_v4(14)),
        ("info-request", Self::only_v4(15)),
        ("info-reply", Self::only_v4(16)),
        ("address-mask-request", Self::only_v4(17)),
        ("address-mask-reply", Self::only_v4(18)),
    ];

    const fn both(v4: u8, v6: u8) -> Self {
        Self {
            v4: Some(v4),
            v6: Some(v6),
        }
    }

    const fn only_v4(v4: u8) -> Self {
        Self {
            v4: Some(v4),
            v6: None,
        }
    }
}

impl fmt::Display for IcmpType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Self::NAMES.iter().find(|(_, kind)| kind == self) {
            Some((name, _)) => f.write_str(name),
            None => write!(f, "{self:?}"),
        }
    }
}

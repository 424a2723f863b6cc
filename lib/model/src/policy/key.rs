//! The prefixes by which a limit counts.

use core::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The keys of a keyed limit: prefixes of these lengths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key {
    /// The address of a packet that the prefix is taken from.
    #[serde(default, skip_serializing_if = "KeyAddress::is_source")]
    pub address: KeyAddress,
    /// Leading bits of an IPv4 address, 1 to 32.
    #[serde(rename = "source_v4")]
    pub length_v4: u8,
    /// Leading bits of an IPv6 address, 1 to 128.
    #[serde(rename = "source_v6")]
    pub length_v6: u8,
}

impl Key {
    /// Returns the length of the keys in the family of an address.
    #[must_use]
    pub const fn length_for(self, address: IpAddr) -> u8 {
        match address {
            IpAddr::V4(_) => self.length_v4,
            IpAddr::V6(_) => self.length_v6,
        }
    }
}

impl Default for Key {
    /// Returns single IPv4 sources, and IPv6 networks of 64 bits, since one host can use any
    /// address of such a network.
    fn default() -> Self {
        Self {
            address: KeyAddress::Source,
            length_v4: 32,
            length_v6: 64,
        }
    }
}

/// One of the two addresses of a packet.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum KeyAddress {
    /// The source address.
    #[default]
    Source,
    /// The destination address.
    Destination,
}

impl KeyAddress {
    /// Returns true for [`Self::Source`].
    #[must_use]
    pub const fn is_source(&self) -> bool {
        matches!(self, Self::Source)
    }

    /// Returns the word with which its keys begin in a limits file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Destination => "destination",
        }
    }
}

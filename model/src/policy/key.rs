//! The lengths of the source prefixes by which a limit counts.

use serde::{Deserialize, Serialize};

/// The keys of a keyed limit: source prefixes of these lengths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key {
    /// Leading bits of an IPv4 source address, 1 to 32.
    pub source_v4: u8,
    /// Leading bits of an IPv6 source address, 1 to 128.
    pub source_v6: u8,
}

impl Default for Key {
    /// Returns single IPv4 addresses, and IPv6 networks of 64 bits, since one host can use any
    /// address of such a network.
    fn default() -> Self {
        Self {
            source_v4: 32,
            source_v6: 64,
        }
    }
}

//! Bans as the rows of a table.

use std::net::IpAddr;

use serde::{Deserialize, Serialize, Serializer};
use weir_model::{ban::banned_prefix, prefix::Prefix};
use weir_proto::bans::{MAX_BANS, check_label};

use super::{
    path,
    table::{MAX_ROWS_PER_SHARD, Row, SHARDS},
};

const _: () = assert!(MAX_BANS == SHARDS * MAX_ROWS_PER_SHARD);

/// A ban of a prefix by one origin. It is stored as `["198.51.100.7/32", "origin", 1798761600000, "reason"]`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "(String, String, u64, String)")]
pub struct Ban {
    /// The prefix, as [`banned_prefix`] returns it.
    pub prefix: Prefix,
    /// The origin, which passes [`check_label`].
    pub origin: String,
    /// The end, in milliseconds since 1970.
    pub ends_at_ms: u64,
    /// The reason, which passes [`check_label`].
    pub reason: String,
}

impl Row for Ban {
    const DIRECTORY: &'static str = path::BANS;
    type Key = Prefix;

    /// Multiplies and folds twice, so that regular patterns of addresses fill the shards evenly.
    fn shard_of(prefix: &Prefix) -> u8 {
        /// 2^64 divided by the golden ratio.
        const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
        let network = match prefix.address() {
            IpAddr::V4(address) => u64::from(address.to_bits()),
            IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
        };
        let stir = |bits: u64| (bits ^ (bits >> 32)).wrapping_mul(SPREAD);
        stir(stir(network) ^ u64::from(prefix.length())).to_be_bytes()[0]
    }

    fn key(&self) -> &Prefix {
        &self.prefix
    }

    fn origin(&self) -> &str {
        &self.origin
    }

    fn ends_at_ms(&self) -> u64 {
        self.ends_at_ms
    }
}

impl Serialize for Ban {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let prefix = self.prefix.to_string();
        (prefix, &self.origin, self.ends_at_ms, &self.reason).serialize(serializer)
    }
}

impl TryFrom<(String, String, u64, String)> for Ban {
    type Error = &'static str;

    fn try_from(row: (String, String, u64, String)) -> Result<Self, Self::Error> {
        let (prefix, origin, ends_at_ms, reason) = row;
        let prefix = prefix.parse().ok();
        let prefix = prefix.filter(|prefix| banned_prefix(*prefix) == Ok(*prefix));
        let labels = check_label(&origin).and(check_label(&reason));
        labels.map_err(|_| "a ban has an invalid origin or reason")?;
        Ok(Self {
            prefix: prefix.ok_or("a ban has an invalid prefix")?,
            origin,
            ends_at_ms,
            reason,
        })
    }
}

#[cfg(test)]
mod tests;

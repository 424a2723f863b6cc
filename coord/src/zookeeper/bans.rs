//! Bans as the rows of a table.

use std::net::IpAddr;

use serde::{Deserialize, Serialize, Serializer};
use weir_model::{FleetId, ban::banned_prefix, prefix::Prefix, regions::is_region_name};
use weir_proto::bans::{MAX_BANS, check_label};

use super::{
    path,
    table::{MAX_ROWS_PER_SHARD, Row, SHARDS},
};

const _: () = assert!(MAX_BANS == SHARDS * MAX_ROWS_PER_SHARD);

/// The format of a znode that has copies of other regions' bans.
const FORMAT_WITH_COPIES: u32 = 2;
/// Follows the region in the origin of a copy. [`check_label`] refuses it, so no user can write such an origin.
const REGION_END: char = '\t';

/// A ban of a prefix by one origin. It is stored as `["198.51.100.7/32", "origin", 1798761600000, "reason"]`.
/// The copy of another region's ban has a fifth element, with the name of that region and the identity of its fleet.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "StoredBan")]
pub struct Ban {
    /// The prefix, as [`banned_prefix`] returns it.
    pub prefix: Prefix,
    /// The origin, which passes [`check_label`]. That of a copy comes from [`Self::origin_of_copy`].
    pub origin: String,
    /// The end, in milliseconds since 1970.
    pub ends_at_ms: u64,
    /// The reason, which passes [`check_label`].
    pub reason: String,
    /// The fleet of the region that has made the ban; `None` for this fleet's own.
    pub copied_from: Option<FleetId>,
}

#[derive(Deserialize)]
struct StoredBan(
    String,
    String,
    u64,
    String,
    #[serde(default)] Option<(String, FleetId)>,
);

impl Ban {
    /// Returns the origin under which other regions keep a region's ban.
    #[must_use]
    pub fn origin_of_copy(region: &str, written: &str) -> String {
        format!("{region}{REGION_END}{written}")
    }

    /// Returns the region of a copy.
    #[must_use]
    pub fn region(&self) -> Option<&str> {
        Some(self.origin.split_once(REGION_END)?.0)
    }

    /// Returns the origin as its user wrote it.
    #[must_use]
    pub fn written_origin(&self) -> &str {
        let parts = self.origin.split_once(REGION_END);
        parts.map_or(&self.origin, |(_, written)| written)
    }

    /// Returns this ban as other regions keep it.
    #[must_use]
    pub fn into_copy(self, region: &str, fleet: FleetId) -> Self {
        Self {
            origin: Self::origin_of_copy(region, &self.origin),
            copied_from: Some(fleet),
            ..self
        }
    }
}

impl Row for Ban {
    const DIRECTORY: &'static str = path::BANS;
    const NEWEST_FORMAT: u32 = FORMAT_WITH_COPIES;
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

    fn text_of(prefix: &Prefix) -> String {
        prefix.to_string()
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

    fn format(&self) -> u32 {
        if self.is_copy() {
            FORMAT_WITH_COPIES
        } else {
            1
        }
    }

    fn is_copy(&self) -> bool {
        self.copied_from.is_some()
    }
}

impl Serialize for Ban {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let prefix = self.prefix.to_string();
        let origin = self.written_origin();
        match self.region().zip(self.copied_from) {
            None => (prefix, origin, self.ends_at_ms, &self.reason).serialize(serializer),
            Some(from) => {
                (prefix, origin, self.ends_at_ms, &self.reason, from).serialize(serializer)
            }
        }
    }
}

impl TryFrom<StoredBan> for Ban {
    type Error = &'static str;

    fn try_from(row: StoredBan) -> Result<Self, Self::Error> {
        let StoredBan(prefix, origin, ends_at_ms, reason, from) = row;
        let ban = Self::try_from((prefix, origin, ends_at_ms, reason))?;
        match from {
            None => Ok(ban),
            Some((region, fleet)) if is_region_name(&region) => Ok(ban.into_copy(&region, fleet)),
            Some(_) => Err("a ban has an invalid region"),
        }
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
            copied_from: None,
        })
    }
}

#[cfg(test)]
mod tests;

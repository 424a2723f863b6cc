//! The rules with `match: prefix` for one key.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::{String, ToString as _},
};

use weir_model::prefix::{Prefix, PrefixError};

/// The number of bits before the IPv4 address in an IPv4-mapped address.
const MAPPED_BITS: u8 = 96;

/// The composites of rules by their prefix. A search takes one look-up for each length in use.
#[derive(Debug, Default)]
pub(super) struct Prefixes {
    composites: BTreeMap<Prefix, String>,
    lengths: BTreeSet<u8>,
}

impl Prefixes {
    /// Adds a rule. Returns the composite of an earlier rule with this prefix.
    pub(super) fn insert(&mut self, prefix: Prefix, composite: String) -> Option<String> {
        self.lengths.insert(prefix.length());
        self.composites.insert(prefix, composite)
    }

    /// Returns the composite of the longest prefix that contains all of `value`.
    pub(super) fn find(&self, value: Prefix) -> Option<&String> {
        let mut lengths = self.lengths.range(..=value.length()).rev();
        lengths.find_map(|&length| {
            let prefix = Prefix::containing(value.address(), length)?;
            self.composites.get(&prefix)
        })
    }
}

/// Reads an address or a prefix. IPv4-mapped addresses count as IPv4.
pub(super) fn parse(text: &str) -> Result<Prefix, PrefixError> {
    let prefix: Prefix = text.parse()?;
    let address = prefix.address().to_canonical();
    let length = prefix.length().checked_sub(MAPPED_BITS);
    let length = length.filter(|_| address.is_ipv4());
    let unmapped = length.and_then(|length| Prefix::containing(address, length));
    Ok(unmapped.unwrap_or(prefix))
}

/// Returns the canonical text of a prefix, in which a single address has no length.
pub(super) fn canonical(prefix: Prefix) -> String {
    match (prefix.address().is_ipv4(), prefix.length()) {
        (true, 32) | (false, 128) => prefix.address().to_string(),
        _ => prefix.to_string(),
    }
}

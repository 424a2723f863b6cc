//! The key of a packet's address for the table of buckets.

use weir_abi::Rule;
use weir_bucket::mix;

use crate::packet::{Address, Family};

/// Distinguishes IPv6 keys from IPv4 keys with the same words.
const V6: u64 = 0x7065_6572_2d69_7636;

/// Returns the key of an address.
#[inline(always)]
pub(crate) const fn masked(rule: &Rule, address: &Address) -> Address {
    let [a, b, c, d] = address.words;
    match address.family {
        Family::V4 => Address::v4(a & rule.key_mask4),
        Family::V6 => {
            let [m, n, o, p] = rule.key_mask6;
            Address::v6([a & m, b & n, c & o, d & p])
        }
    }
}

/// Returns the hash of a [masked] address.
#[inline(always)]
pub(crate) const fn hash(seed: u64, key: &Address) -> u64 {
    let [a, b, c, d] = key.words;
    match key.family {
        Family::V4 => mix(seed ^ a as u64),
        Family::V6 => {
            let high = (a as u64) << 32 | b as u64;
            let low = (c as u64) << 32 | d as u64;
            // The upper half is mixed first, then both together. IPv4 keys are mixed only once.
            mix(mix(seed ^ high).wrapping_add(low) ^ V6)
        }
    }
}

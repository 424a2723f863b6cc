//! The arm and the group of a unit, by hashes.

use alloc::{format, string::String, vec::Vec};
use core::{fmt, net::IpAddr, ops::Range};

use serde::{Deserialize, Serialize};

use super::key::Key;
use crate::{identity, prefix::Prefix};

/// The number of slots into which a hash divides all units.
pub const SLOTS: u16 = 10_000;
/// The number of groups of an arm. Their spread gives the variance of a metric.
pub const GROUPS: usize = 128;

/// The seeds of the hashes of addresses. They are secret: with them a client could choose its arm.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Seeds {
    /// The seed of the slot in the layer, the same for all its experiments.
    pub layer: u64,
    /// The seed of the slot that selects the arm.
    pub arm: u64,
    /// The seed of the group.
    pub group: u64,
}

impl fmt::Debug for Seeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Seeds(secret)")
    }
}

/// The place of a unit in an experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The position of its arm.
    pub arm: usize,
    /// Its group, below [`GROUPS`].
    pub group: usize,
    /// A uniform hash that does not depend on the arm, for samples of units.
    pub unit_hash: u64,
    /// True if the arm lists the unit in `users`. It then has no group and no hash, and must not be counted.
    pub is_listed: bool,
}

/// The division of all units between the arms of an experiment and the rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The salt of the slot that selects the arm of a text.
    pub salt: String,
    /// The salt of a text's slot in the layer.
    pub layer_salt: String,
    /// The seeds for addresses.
    pub seeds: Seeds,
    /// The prefixes that count as one source: at most /32 and /64.
    pub source: Key,
    /// The slots that the experiment owns in its layer; all if it has none.
    pub layer: Range<u16>,
    /// The slots of each arm.
    pub arms: Vec<Range<u16>>,
}

/// The hashes of an assignment's salts, with which the hash of every text begins.
#[derive(Clone, Copy, Debug)]
pub struct Salts([u32; 2]);

impl Assignment {
    /// Creates the assignment of an experiment that owns its whole layer.
    #[must_use]
    pub fn new(name: &str, layer: Option<&str>, seeds: Seeds, arms: Vec<Range<u16>>) -> Self {
        Self {
            salt: name.into(),
            // No name has a colon, so a layer never has the salt of an experiment.
            layer_salt: format!("layer:{}", layer.unwrap_or(name)),
            seeds,
            source: Key::default(),
            layer: 0..SLOTS,
            arms,
        }
    }

    /// Returns the place of a client's address; `None` if it takes no part.
    #[must_use]
    pub fn assign_address(&self, address: IpAddr) -> Option<Assigned> {
        let arm = self.arm_at(self.address_slots(address))?;
        Some(assigned(arm, self.address_hash(self.seeds.group, address)))
    }

    /// Returns the place of a header's value, a cookie or a key; `None` if it takes no part.
    #[must_use]
    pub fn assign_text(&self, text: &str) -> Option<Assigned> {
        self.assign_bytes(self.salts(), text.as_bytes())
    }

    /// Hashes the salts, for [`Self::assign_bytes`].
    #[must_use]
    pub fn salts(&self) -> Salts {
        Salts([&self.layer_salt, &self.salt].map(|salt| hashed_salt(salt)))
    }

    /// Returns the place of a text as a request has it. Bytes that are not UTF-8 count as U+FFFD.
    #[inline]
    #[must_use]
    pub fn assign_bytes(&self, Salts([layer, arm]): Salts, bytes: &[u8]) -> Option<Assigned> {
        let decoded = (!bytes.is_ascii()).then(|| String::from_utf8_lossy(bytes));
        let slot = |salt| {
            slot_of_hash(match &decoded {
                None => bytes.iter().copied().fold(salt, fnv1a_step),
                Some(text) => fnv1a(salt, text),
            })
        };
        // Most experiments own their whole layer, and need no slot in it.
        let in_layer = if self.layer == (0..SLOTS) {
            0
        } else {
            slot(layer)
        };
        let arm = self.arm_at([in_layer, slot(arm)])?;
        let identity = identity::fnv1a(decoded.as_deref().map_or(bytes, str::as_bytes));
        Some(assigned(arm, mix(self.seeds.group ^ identity)))
    }

    /// Returns the slot of an address in the layer, and the one that selects its arm.
    #[must_use]
    pub fn address_slots(&self, address: IpAddr) -> [u16; 2] {
        [self.seeds.layer, self.seeds.arm].map(|seed| {
            let upper = self.address_hash(seed, address) >> 32;
            ((upper * u64::from(SLOTS)) >> 32) as u16
        })
    }

    /// Returns the slot of a text in the layer, and the one that selects its arm.
    #[must_use]
    pub fn text_slots(&self, text: &str) -> [u16; 2] {
        [&self.layer_salt, &self.salt].map(|salt| text_slot(salt, text))
    }

    /// Returns the arm that owns these slots.
    #[inline]
    #[must_use]
    pub fn arm_at(&self, [in_layer, slot]: [u16; 2]) -> Option<usize> {
        let arm = self.arms.iter().position(|slots| slots.contains(&slot));
        arm.filter(|_| self.layer.contains(&in_layer))
    }

    /// Hashes an address as the packet path does, which holds it in the order of memory.
    fn address_hash(&self, seed: u64, address: IpAddr) -> u64 {
        let address = address.to_canonical();
        let length = self.source.length_for(address);
        match Prefix::containing(address, length).map_or(address, Prefix::address) {
            IpAddr::V4(v4) => mix(seed ^ u64::from(v4.to_bits().swap_bytes())),
            IpAddr::V6(v6) => mix(mix(seed ^ v6.to_bits().swap_bytes() as u64)),
        }
    }
}

const fn assigned(arm: usize, unit_hash: u64) -> Assigned {
    Assigned {
        arm,
        group: (unit_hash % GROUPS as u64) as usize,
        unit_hash,
        is_listed: false,
    }
}

/// Returns the slots of arms with these weights, of which `share` slots in all are used.
///
/// Each arm begins where it would with all slots, so a larger share only adds units.
#[must_use]
pub fn arm_ranges(weights: &[u32], share: u16) -> Vec<Range<u16>> {
    let total = weights.iter().copied().map(u64::from).sum::<u64>().max(1);
    let mut before = 0;
    let range = |weight: &u32| {
        let start = before * u64::from(SLOTS);
        let end = start + u64::from(*weight) * u64::from(share.min(SLOTS));
        before += u64::from(*weight);
        start.div_ceil(total) as u16..end.div_ceil(total) as u16
    };
    weights.iter().map(range).collect()
}

/// Returns the slot of a text by version 2 of GrowthBook's hash, so that its SDKs compute the same arms.
#[must_use]
pub fn text_slot(salt: &str, text: &str) -> u16 {
    slot_of_hash(fnv1a(hashed_salt(salt), text))
}

fn hashed_salt(salt: &str) -> u32 {
    fnv1a(FNV_BASIS, salt)
}

/// Hashes the decimal digits of a first hash.
#[inline]
fn slot_of_hash(inner: u32) -> u16 {
    const POWERS: [u32; 10] = [
        1_000_000_000,
        100_000_000,
        10_000_000,
        1_000_000,
        100_000,
        10_000,
        1_000,
        100,
        10,
        1,
    ];
    let mut hash = FNV_BASIS;
    let mut before = 0;
    for power in POWERS {
        let leading = inner / power;
        if leading > 0 || power == 1 {
            hash = fnv1a_step(hash, u32::from(b'0') + (leading - before * 10));
        }
        before = leading;
    }
    (hash % u32::from(SLOTS)) as u16
}

/// The first state of FNV-1a with 32 bits.
const FNV_BASIS: u32 = 0x811c_9dc5;

/// Continues that hash over code units of UTF-16, as in JavaScript.
fn fnv1a(hash: u32, text: &str) -> u32 {
    text.encode_utf16().fold(hash, fnv1a_step)
}

#[inline]
fn fnv1a_step(hash: u32, unit: impl Into<u32>) -> u32 {
    (hash ^ unit.into()).wrapping_mul(0x0100_0193)
}

/// The finaliser of SplitMix64.
#[must_use]
pub const fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

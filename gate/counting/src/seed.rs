//! The hash of keys.

use std::{iter, sync::LazyLock};

use weir_gate_core::Key;
use weir_model::regions::WorldSeed;

/// The end of each value. No text contains this byte, so different lists never hash the same bytes.
const SEPARATOR: u8 = 0xff;

/// The key of the hash function BLAKE3, derived from the servers' secret.
///
/// A caller cannot find values with another caller's key, even if it knows the seed: that takes 2^116
/// attempts. A secret also hides which partition a value has, and which values the keys on the network
/// stand for.
pub(crate) struct Seed([u8; blake3::KEY_LEN]);

impl Seed {
    pub(crate) fn new(secret: Option<&str>) -> Self {
        let secret = secret.unwrap_or_default().as_bytes();
        Self(blake3::derive_key(
            "weir gate v1 keys of request limits",
            secret,
        ))
    }

    /// Returns the seed of a fleet, from the random numbers in its partition table.
    pub(crate) fn of_fleet(numbers: [u64; 2]) -> Self {
        let secret = numbers.map(u64::to_le_bytes);
        Self(blake3::derive_key(
            "weir gate v1 keys of a fleet",
            secret.as_flattened(),
        ))
    }

    /// Returns the seed for the worldwide limits of all regions.
    pub(crate) fn of_world(WorldSeed(numbers): WorldSeed) -> Self {
        let secret = numbers.map(u64::to_le_bytes);
        Self(blake3::derive_key(
            "weir gate v1 keys of a world",
            secret.as_flattened(),
        ))
    }

    /// Returns a number by which servers compare their seeds.
    pub(crate) fn check(&self) -> u64 {
        number(&blake3::derive_key(
            "weir gate v1 check of the seed",
            &self.0,
        )) as u64
    }

    /// Returns true for the seeds that anyone can compute: that without a secret, and that before a fleet's first table.
    pub(crate) fn is_public(&self) -> bool {
        static PUBLIC: LazyLock<[Seed; 2]> =
            LazyLock::new(|| [Seed::new(None), Seed::of_fleet([0; 2])]);
        PUBLIC.iter().any(|public| public.0 == self.0)
    }

    /// Returns a hash that stands for a value.
    pub(crate) fn fingerprint(&self, value: &[u8]) -> u64 {
        // No text contains this byte, so no fingerprint reveals a key.
        let hash = blake3::Hasher::new_keyed(&self.0)
            .update(&[0xfe])
            .update(value)
            .finalize();
        number(hash.as_bytes()) as u64
    }

    pub(crate) fn key<'a>(
        &self,
        limit_name: &str,
        values: impl IntoIterator<Item = &'a str>,
    ) -> Key {
        let hash = self.hash(values.into_iter());
        Key::new(number(hash.as_bytes()), limit_name)
    }

    /// Hashes values with a [`SEPARATOR`] after each. Short ones are joined first, since a `Hasher` is slow to set up.
    fn hash<'a>(&self, mut values: impl Iterator<Item = &'a str>) -> blake3::Hash {
        let mut joined = [SEPARATOR; 2 * blake3::BLOCK_LEN];
        let mut length = 0;
        while let Some(value) = values.next() {
            let end = length + value.len();
            if end >= joined.len() {
                return self.hash_long(&joined[..length], iter::once(value).chain(values));
            }
            joined[length..end].copy_from_slice(value.as_bytes());
            length = end + 1;
        }
        blake3::keyed_hash(&self.0, &joined[..length])
    }

    #[cold]
    fn hash_long<'a>(&self, joined: &[u8], values: impl Iterator<Item = &'a str>) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(joined);
        for value in values {
            hasher.update(value.as_bytes()).update(&[SEPARATOR]);
        }
        hasher.finalize()
    }
}

fn number(hash: &[u8; blake3::OUT_LEN]) -> u128 {
    u128::from_le_bytes(std::array::from_fn(|index| hash[index]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_depend_on_the_secret_and_on_the_borders_of_values() {
        let key = |secret, values: &[&str]| Seed::new(secret).key("edge.a", values.iter().copied());
        assert_eq!(key(None, &["ab", "c"]), key(None, &["ab", "c"]));
        assert_ne!(key(None, &["ab", "c"]), key(None, &["a", "bc"]));
        assert_ne!(key(None, &["ab"]), key(None, &["ab", ""]));
        assert_ne!(key(None, &["ab"]), key(Some("secret"), &["ab"]));
        assert_ne!(Seed::new(None).check(), Seed::new(Some("secret")).check());
    }

    #[test]
    fn short_and_long_values_are_hashed_alike() {
        let seed = Seed::new(None);
        for length in 0..300 {
            let value = "v".repeat(length);
            let joined = [b"a\xff", value.as_bytes(), b"\xffz\xff"].concat();
            let hash = seed.hash(["a", &value, "z"].into_iter());
            assert_eq!(hash, blake3::keyed_hash(&seed.0, &joined), "{length}");
        }
    }

    /// Servers of two releases share counters during an upgrade.
    #[test]
    fn keys_are_stable() {
        let key = Seed::new(None).key("edge.tenant", ["edge", "tenant", "acme"]);
        assert_eq!(key, Key([14177889083490052974, 10952017601187688468]));
    }
}

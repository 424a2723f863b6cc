//! A secret permutation of fingerprints, for servers whose seed is no secret.
//!
//! Counters depend on the fingerprints in their keys, so that seed cannot change. Logs and views get masked fingerprints
//! instead, which a reset turns back.

use std::{fs, io, path::Path};

use tracing::warn;
use weir_system::{durable, random_id, random_number, saved};

/// The name of the file with the secret, in the directory of the counters.
const FILE: &str = "hash-seed";
/// The length of a new secret: 128 bits in hexadecimal. A shorter file is damaged, and is replaced.
const SECRET_BYTES: usize = 32;
/// Number of rounds of the Feistel network.
const ROUNDS: u8 = 6;

/// The key of the permutation.
pub(crate) struct Mask([u8; blake3::KEY_LEN]);

impl Mask {
    /// Returns a mask that ends with the process.
    pub(crate) fn random() -> Self {
        Self::of(new_secret().as_bytes())
    }

    /// Returns the mask in a directory, which gets one if it has none.
    pub(crate) fn kept_in(directory: &Path) -> Self {
        let path = directory.join(FILE);
        let found = match fs::read(&path) {
            Ok(secret) if secret.trim_ascii().len() >= SECRET_BYTES => Ok(secret),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            short_or_missing => {
                if short_or_missing.is_ok() {
                    let error = io::Error::other("it is too short");
                    saved::set_aside(&path, "the seed of the hashes in the access log", &error);
                }
                durable::create_private_directory(directory)
                    .and_then(|()| durable::replace(&path, new_secret().as_bytes()))
                    .and_then(|()| fs::read(&path))
            }
        };
        found.map(|secret| Self::of(&secret)).unwrap_or_else(|error| {
            let file = path.display();
            warn!(%file, %error, "the hashes in the access log will change at the next start, since their seed cannot be kept");
            Self::random()
        })
    }

    fn of(secret: &[u8]) -> Self {
        Self(blake3::derive_key(
            "weir gate v1 shown fingerprints",
            secret.trim_ascii(),
        ))
    }

    pub(crate) fn apply(&self, fingerprint: u64) -> u64 {
        self.permute(fingerprint, 0..ROUNDS)
    }

    pub(crate) fn remove(&self, masked: u64) -> u64 {
        self.permute(masked, (0..ROUNDS).rev())
    }

    /// Changes one half in each round, by a hash of the other. So the same rounds in reverse order undo it.
    fn permute(&self, number: u64, rounds: impl Iterator<Item = u8>) -> u64 {
        rounds.fold(number, |number, round| {
            let changed = u64::from(u32::MAX) << (u32::BITS * u32::from(round % 2));
            let mut input = [round; 1 + size_of::<u64>()];
            input[1..].copy_from_slice(&(number & !changed).to_le_bytes());
            let hash = blake3::keyed_hash(&self.0, &input);
            number ^ u64::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at])) & changed
        })
    }
}

fn new_secret() -> String {
    // The standard library has its own source of random numbers.
    let without_device = |_| u128::from(random_id()) << u64::BITS | u128::from(random_id());
    format!("{:032x}\n", random_number().unwrap_or_else(without_device))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_changes_both_halves_and_can_be_removed() {
        let [mask, other] = [b"a", b"b"].map(|secret| Mask::of(secret));
        let mut random = fastrand::Rng::with_seed(1);
        for number in (0..1_000).map(|_| random.u64(..)).chain([0, u64::MAX]) {
            let masked = mask.apply(number);
            assert_eq!(mask.remove(masked), number);
            assert_ne!(masked >> u32::BITS, number >> u32::BITS);
            assert_ne!(masked as u32, number as u32);
            assert_ne!(masked, other.apply(number));
        }
    }

    #[test]
    fn a_damaged_secret_is_replaced_and_then_kept() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FILE), "").unwrap();
        let [first, second] = [(); 2].map(|()| Mask::kept_in(directory.path()).0);
        assert_eq!(first, second);
        assert_ne!(first, Mask::of(b"").0);
        assert!(directory.path().join("hash-seed.unreadable").exists());
    }
}

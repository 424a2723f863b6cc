//! Random numbers from the kernel.

use std::{
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io::{self, Read as _},
};

/// Returns an unpredictable number, which may serve as a secret.
///
/// # Errors
///
/// If the system has no source of them.
pub fn random_number() -> io::Result<u128> {
    let mut bytes = [0; size_of::<u128>()];
    // Unlike `getrandom(2)`, the device does not delay a start early in a boot.
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u128::from_ne_bytes(bytes))
}

/// Returns a number that tells a process, a file or a stream from all others. It is no secret, and needs no file.
#[must_use]
pub fn random_id() -> u64 {
    // The standard library seeds this state from the system's random numbers.
    RandomState::new().hash_one(())
}

//! The secret of the fleets in tests, and the password with which tests read their znodes.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

/// The secret that every node of a test has, unless the test gives it another one.
pub const SECRET: &str = "the secret of all fleets in tests";

/// Writes [`SECRET`] to `fleet.secret` in a directory, and returns the path.
pub fn write_secret(directory: &Path) -> PathBuf {
    let file = directory.join("fleet.secret");
    fs::write(&file, SECRET).expect("a secret file");
    fs::set_permissions(&file, Permissions::from_mode(0o600)).expect("a secret file");
    file
}

/// Returns `USER:PASSWORD` of a fleet with this secret, for ZooKeeper's scheme `digest`.
#[must_use]
pub fn login(secret: &str, fleet: &str) -> String {
    let label = format!("zookeeper password for {fleet}");
    let mut password = [0; 32];
    Salt::new(HKDF_SHA256, b"weir fleet secret")
        .extract(secret.as_bytes())
        .expand(&[label.as_bytes()], HKDF_SHA256)
        .and_then(|key| key.fill(&mut password))
        .expect("a password");
    format!("weir-secret:{}", hex::encode(password))
}

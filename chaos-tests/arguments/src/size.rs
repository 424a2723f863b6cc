//! The bounds of a fleet on one machine.

use anyhow::{Result, ensure};

/// Maximum number of hosts.
pub const MAX_HOSTS: usize = 50;
/// Maximum number of clients.
pub const MAX_CLIENTS: usize = 9;
/// Possible numbers of ZooKeeper servers.
const ENSEMBLES: [usize; 4] = [1, 3, 5, 7];
/// Maximum length of a fleet's name, which is part of namespaces and socket paths.
const MAX_NAME_BYTES: usize = 32;

/// Fails unless a fleet can have these numbers of hosts, clients and ZooKeeper servers.
pub fn check(hosts: usize, clients: usize, zookeeper: usize) -> Result<()> {
    for (what, found, most) in [
        ("hosts", hosts, MAX_HOSTS),
        ("clients", clients, MAX_CLIENTS),
    ] {
        ensure!(
            (1..=most).contains(&found),
            "{found} {what}: expected 1 to {most}"
        );
    }
    ensure!(
        ENSEMBLES.contains(&zookeeper),
        "{zookeeper} ZooKeeper servers: expected one of {ENSEMBLES:?}"
    );
    Ok(())
}

/// Fails unless the name of a fleet can be part of a namespace's name.
pub fn check_name(name: &str) -> Result<()> {
    let legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    ensure!(
        (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(legal),
        "the name '{name}' is not of the form [a-z0-9-]{{1,{MAX_NAME_BYTES}}}"
    );
    Ok(())
}

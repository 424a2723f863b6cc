//! This gate's fleet as a region of a world.

use std::{path::PathBuf, time::Duration};

use tokio::time::timeout;
use weir_gate_core::Key;
use weir_model::regions::Portion;
use weir_node_client::connect;
use weir_proto::regions::v1::{KeyReset, resets_client::ResetsClient};

use crate::seed::Seed;

/// Time limit for a reset in the other regions. That of the node is shorter, so its error names the late region.
const RESET_TIMEOUT: Duration = Duration::from_secs(6);

/// One revision of the fleet's portion, with the hash that all regions use for worldwide limits.
pub struct Region {
    portion: Portion,
    seed: Seed,
    node_socket: PathBuf,
}

impl Region {
    /// Creates the region of a gate whose node has this socket.
    #[must_use]
    pub fn new(portion: Portion, node_socket: PathBuf) -> Self {
        Self {
            seed: Seed::of_world(portion.seed),
            portion,
            node_socket,
        }
    }

    /// Returns the fleet's part of the worldwide limits.
    #[must_use]
    pub const fn portion(&self) -> &Portion {
        &self.portion
    }

    /// Returns the [key](crate::Counting::key) that a counter has in all regions.
    pub fn key<'a>(&self, limit_name: &str, values: impl IntoIterator<Item = &'a str>) -> Key {
        self.seed.key(limit_name, values)
    }

    /// Returns the [fingerprint](crate::Counting::fingerprint) that a value has in all regions.
    #[must_use]
    pub fn fingerprint(&self, value: &[u8]) -> u64 {
        self.seed.fingerprint(value)
    }

    /// Repeats an application's reset in all other regions.
    ///
    /// # Errors
    ///
    /// The reason why some region has not confirmed it.
    pub async fn reset_elsewhere(&self, reset: KeyReset) -> Result<(), String> {
        let call = async {
            let node = connect(&self.node_socket)
                .await
                .map_err(|status| format!("cannot reach weir-node: {}", status.message()))?;
            let reply = ResetsClient::new(node).reset(reset).await;
            reply
                .map(drop)
                .map_err(|status| status.message().to_owned())
        };
        timeout(RESET_TIMEOUT, call)
            .await
            .unwrap_or_else(|_| Err("weir-node does not respond".to_owned()))
    }
}

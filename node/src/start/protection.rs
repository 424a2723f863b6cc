//! The secret of a fleet's node, and the rule that no node starts without protection.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use anyhow::Context as _;
use tracing::warn;
use weir_coord::zookeeper::Safeguards;
use weir_tls::FleetSecret;

use crate::config::{Coordinator, FleetSettings, NodeConfig};

/// The mode bit that lets every user read a file.
const READABLE_BY_ALL: u32 = 0o004;

/// The secret of a node, and its waiver. A standalone node has neither.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// The content of the secret file, if there is one.
    pub secret: Option<FleetSecret>,
    /// True if callers without a secret are accepted too.
    pub is_insecure: bool,
}

impl Protection {
    /// Reads the secret file.
    ///
    /// # Errors
    ///
    /// If the file cannot be used, or a node of a fleet has no protection.
    pub fn read(config: &NodeConfig) -> anyhow::Result<Self> {
        let Coordinator::ZooKeeper(fleet) = &config.coordinator else {
            return Ok(Self::default());
        };
        let named = config.secret_file.as_deref();
        let file = named.unwrap_or(Path::new(FleetSecret::DEFAULT_PATH));
        let secret = FleetSecret::find(named).context(
            "cannot use the fleet's secret, which `weir secret new` makes once for all hosts",
        )?;
        anyhow::ensure!(
            secret.is_some() || config.is_insecure || has_own_credentials(fleet),
            "this node has no secret, so anybody who reaches it or ZooKeeper could change the fleet. Run \
             `weir secret new` on one host, and copy {} to all others. To upgrade a running fleet, also set \
             WEIR_INSECURE=true until every host has the secret and this release, and then remove it host by host. \
             With both `[grpc] tls` and `[zookeeper] auth`, a node needs no secret",
            file.display()
        );
        if fs::metadata(file).is_ok_and(|found| found.mode() & READABLE_BY_ALL != 0) {
            warn!(file = %file.display(), "every user can read the fleet's secret; run `chmod o= FILE`");
        }
        Ok(Self {
            secret,
            is_insecure: config.is_insecure,
        })
    }

    /// Returns the statement for the node's registration.
    pub(super) fn safeguards(&self, fleet: &FleetSettings) -> Safeguards {
        Safeguards {
            secrets: self
                .secret
                .iter()
                .flat_map(FleetSecret::fingerprints)
                .collect(),
            needs_secret: !self.is_insecure && !has_own_credentials(fleet),
            is_insecure: self.is_insecure,
        }
    }
}

fn has_own_credentials(fleet: &FleetSettings) -> bool {
    fleet.grpc.tls.is_some() && fleet.zookeeper.auth.is_some()
}

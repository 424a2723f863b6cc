//! API keys, by their SHA-256.

use std::{collections::HashMap, sync::Arc, time::UNIX_EPOCH};

use aws_lc_rs::digest::{SHA256, digest};
use weir_model::requests::ApiKey;

use super::{denial::Denial, identity::Identity};

/// All stored keys. The time of a look-up depends on the hash, and so tells nothing about a key.
#[derive(Default)]
pub(super) struct ApiKeys(HashMap<[u8; 32], Stored>);

struct Stored {
    owner: Arc<Identity>,
    expires_at_seconds: Option<u64>,
}

impl ApiKeys {
    /// Returns the owner of a valid key of the entry `auth`.
    pub(super) fn identify(&self, auth: &str, key: &[u8]) -> Result<Arc<Identity>, Denial> {
        let has_passed = |end| UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() >= end;
        match self.find(key).filter(|stored| stored.owner.auth == auth) {
            None => Err(Denial::UnknownApiKey),
            Some(stored) if stored.expires_at_seconds.is_some_and(has_passed) => {
                Err(Denial::ExpiredApiKey)
            }
            Some(stored) => Ok(stored.owner.clone()),
        }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.find(key).is_some()
    }

    fn find(&self, key: &[u8]) -> Option<&Stored> {
        self.0.get(digest(&SHA256, key).as_ref())
    }
}

impl FromIterator<ApiKey> for ApiKeys {
    fn from_iter<I: IntoIterator<Item = ApiKey>>(keys: I) -> Self {
        let keys = keys.into_iter().map(|key| {
            let owner = Identity {
                auth: key.auth,
                customer: key.customer,
                plan: key.plan,
                scopes: key.scopes,
            };
            let stored = Stored {
                owner: Arc::new(owner),
                expires_at_seconds: key.expires_at_seconds,
            };
            (key.hash, stored)
        });
        Self(keys.collect())
    }
}

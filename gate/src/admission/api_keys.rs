//! API keys, by their SHA-256.

use std::{collections::HashMap, sync::Arc};

use aws_lc_rs::digest::{SHA256, digest};
use weir_model::requests::ApiKey;

use super::identity::Identity;

/// The owners of all valid keys. The time of a look-up depends on the hash, and so tells nothing
/// about a key.
#[derive(Default)]
pub(super) struct ApiKeys(HashMap<[u8; 32], Arc<Identity>>);

impl ApiKeys {
    pub(super) fn owner(&self, key: &[u8]) -> Option<&Arc<Identity>> {
        self.0.get(digest(&SHA256, key).as_ref())
    }
}

impl FromIterator<ApiKey> for ApiKeys {
    fn from_iter<I: IntoIterator<Item = ApiKey>>(keys: I) -> Self {
        let owners = keys.into_iter().map(|key| {
            let identity = Identity {
                auth: key.auth,
                customer: key.customer,
                plan: key.plan,
                scopes: key.scopes,
            };
            (key.hash, Arc::new(identity))
        });
        Self(owners.collect())
    }
}

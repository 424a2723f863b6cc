//! API keys, by their SHA-256.

use std::{collections::BTreeSet, sync::Arc};

use aws_lc_rs::digest::{SHA256, digest};
use weir_language::requests::Catalog;
use weir_model::requests::ApiKey;
use weir_system::unix_time;

use crate::{
    denial::Denial,
    identity::Identity,
    shards::{Shards, by_shard},
};

/// All stored keys, sorted within each shard. The time of a look-up depends on the hash, and so tells nothing about
/// a key.
#[derive(Default)]
pub struct ApiKeys(Shards<Stored>);

#[derive(Clone)]
struct Stored {
    hash: [u8; 32],
    owner: Arc<Identity>,
    expires_at_seconds: Option<u64>,
}

impl ApiKeys {
    pub fn replace_all(&self, keys: Vec<ApiKey>) {
        for (index, keys) in by_shard(keys, |key| ApiKey::shard_of(&key.hash)) {
            self.replace(index, keys);
        }
    }

    /// Replaces the keys of a shard. Of those with the same hash the last one counts.
    pub fn replace(&self, index: u8, keys: Vec<ApiKey>) {
        let mut keys = Vec::from_iter(keys.into_iter().rev().map(Stored::from));
        keys.sort_by_key(|key| key.hash);
        keys.dedup_by_key(|key| key.hash);
        self.0.replace(index, keys);
    }

    /// Returns the owner of a valid key of the entry `auth`.
    pub(crate) fn identify(&self, auth: &str, key: &[u8]) -> Result<Arc<Identity>, Denial> {
        match self.find(key).filter(|stored| stored.owner.auth == auth) {
            None => Err(Denial::UnknownApiKey),
            Some(stored) if stored.has_expired() => Err(Denial::ExpiredApiKey),
            Some(stored) => Ok(stored.owner),
        }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.find(key).is_some()
    }

    /// Returns the plans of the valid keys of `AUTH/CUSTOMER`. It looks at all keys.
    pub(crate) fn plans_of(&self, name: &str) -> BTreeSet<Option<String>> {
        let names = name.split_once('/');
        let is_own = |key: &&Stored| {
            names == Some((&key.owner.auth, &key.owner.customer)) && !key.has_expired()
        };
        let mut plans = BTreeSet::new();
        for index in 0..=u8::MAX {
            plans.extend(
                self.0
                    .load(index)
                    .iter()
                    .filter(is_own)
                    .map(|key| key.owner.plan.clone()),
            );
        }
        plans
    }

    /// Returns warnings about keys whose plan or `[[auth]]` a document lacks. It looks at all keys.
    pub fn mismatches(&self, catalog: &Catalog<'_>) -> Vec<String> {
        let shards = Vec::from_iter((0..=u8::MAX).map(|index| Arc::clone(&self.0.load(index))));
        let owners = || {
            shards
                .iter()
                .flat_map(|shard| shard.iter())
                .map(|key| &key.owner)
        };
        let plans =
            catalog.warn_of_unknown_plans(owners().filter_map(|owner| owner.plan.as_deref()));
        let auths = catalog.warn_of_unknown_auths(owners().map(|owner| &*owner.auth));
        plans.into_iter().chain(auths).collect()
    }

    fn find(&self, key: &[u8]) -> Option<Stored> {
        let hash = digest(&SHA256, key).as_ref().try_into().ok()?;
        let shard = self.0.load(ApiKey::shard_of(&hash));
        let position = shard.binary_search_by(|stored| stored.hash.cmp(&hash));
        Some(shard[position.ok()?].clone())
    }
}

impl Stored {
    fn has_expired(&self) -> bool {
        self.expires_at_seconds
            .is_some_and(|end| unix_time().as_secs() >= end)
    }
}

impl From<ApiKey> for Stored {
    fn from(key: ApiKey) -> Self {
        let owner = Identity {
            claims: Vec::new(),
            user: Some(key.id()),
            auth: key.auth,
            customer: key.customer,
            plan: key.plan,
            scopes: key.scopes,
        };
        Self {
            hash: key.hash,
            owner: Arc::new(owner),
            expires_at_seconds: key.expires_at_seconds,
        }
    }
}

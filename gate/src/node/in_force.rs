//! The document, the keys and the overrides that a gate has from its node, and their form on the disk.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use prost::Message as _;
use tracing::{error, info};
use weir_admission::by_shard;
use weir_counting::Region;
use weir_language::{
    json_lines,
    requests::{self, Scope},
};
use weir_model::{
    regions::Portion,
    requests::{ApiKey, Override},
};
use weir_proto::gate::v1::{FeedDocument, FeedShard, FeedUpdate};
use weir_proxy::Gateway;

/// The number of shards of the keys, and of the overrides.
const SHARDS: usize = 1 << u8::BITS;

/// The byte with which the field `keys` of a [`FeedUpdate`] begins.
const KEYS_TAG: u8 = 1 << 3 | 2;

/// The latest parts that could be read. Clones share them.
#[derive(Clone, Default)]
pub(super) struct InForce {
    document: Option<Arc<FeedDocument>>,
    /// The lines of each shard that has arrived.
    keys: BTreeMap<u8, Arc<str>>,
    overrides: BTreeMap<u8, Arc<Vec<Override>>>,
}

impl InForce {
    /// Returns true once all keys and overrides have arrived.
    pub(super) fn is_complete(&self) -> bool {
        self.keys.len() == SHARDS && self.overrides.len() == SHARDS
    }

    /// Puts all of an update in force, except for its bans. Returns true if anything may have changed.
    pub(super) fn apply(
        &mut self,
        update: FeedUpdate,
        gateway: &Gateway,
        node_socket: &Path,
    ) -> bool {
        let admission = gateway.admission();
        // Only the saved copy of an earlier release has this field.
        if let Some(keys) = update.keys.and_then(|lines| parse(&lines, "API keys")) {
            for (index, keys) in by_shard(keys, |key: &ApiKey| ApiKey::shard_of(&key.hash)) {
                self.keys.insert(index, json_lines::format(&keys).into());
                admission.api_keys().replace(index, keys);
            }
        }
        let has_shards = !(update.key_shards.is_empty() && update.override_shards.is_empty());
        for FeedShard { index, lines } in update.key_shards {
            if let (Ok(index), Some(keys)) = (index.try_into(), parse(&lines, "API keys")) {
                admission.api_keys().replace(index, keys);
                self.keys.insert(index, lines.into());
            }
        }
        for FeedShard { index, lines } in update.override_shards {
            if let (Ok(index), Some(overrides)) = (index.try_into(), parse(&lines, "overrides")) {
                self.overrides
                    .insert(index, admission.overrides().replace(index, overrides));
            }
        }
        // The document comes last, since it makes a starting gate ready.
        update.document.is_some_and(|document| {
            let has_new_portion = self.set_portion(&document, gateway, node_socket);
            self.set_document(document, gateway) || has_new_portion
        }) || has_shards
    }

    /// Puts the portion of a document in force. It applies to the last document too, which stays if the new one
    /// cannot be read. Returns true if that one has changed.
    fn set_portion(&mut self, new: &FeedDocument, gateway: &Gateway, node_socket: &Path) -> bool {
        let region = new.portion.as_ref().map(|wire| {
let portion = Portion::try_from(wire).inspect_err(|error| error!(%error, "cannot read the portion; worldwide limits refuse all requests"));
Region::new(portion.unwrap_or_default(), node_socket.to_owned())
});
        gateway.admission().counting().set_region(region);
        let Some(last) = self
            .document
            .as_mut()
            .filter(|last| last.portion != new.portion)
        else {
            return false;
        };
        Arc::make_mut(last).portion.clone_from(&new.portion);
        true
    }

    fn set_document(&mut self, document: FeedDocument, gateway: &Gateway) -> bool {
        if self.document.as_deref() == Some(&document) {
            gateway.set_unreadable_document(false);
            return false;
        }
        let version = document.version;
        let parsed = requests::parse(&document.text, Scope::Fleet);
        gateway.set_unreadable_document(parsed.is_err());
        match parsed {
            Ok(requests) => {
                gateway.set_policy(version, requests, document.text.clone());
                info!(version, "requests document in force");
                self.document = Some(Arc::new(document));
                true
            }
            Err(problems) => {
                let problem = problems.first().map(ToString::to_string);
                error!(
                    version,
                    problem,
                    "cannot read the requests document; is weir-gate older than weir-node?"
                );
                false
            }
        }
    }

    /// Writes one [`FeedUpdate`] with everything, shard by shard. Joined messages are one message, and the keys are
    /// in the field that every release reads.
    pub(super) fn write(&self, to: &mut dyn io::Write) -> io::Result<()> {
        let mut head = vec![KEYS_TAG];
        prost::encode_length_delimiter(
            self.keys.values().map(|lines| lines.len()).sum(),
            &mut head,
        )?;
        to.write_all(&head)?;
        for lines in self.keys.values() {
            to.write_all(lines.as_bytes())?;
        }
        for (&index, overrides) in &self.overrides {
            let part = FeedUpdate {
                override_shards: vec![shard(index, overrides)],
                ..FeedUpdate::default()
            };
            to.write_all(&part.encode_to_vec())?;
        }
        let last = FeedUpdate {
            document: self.document.as_deref().cloned(),
            ..FeedUpdate::default()
        };
        to.write_all(&last.encode_to_vec())
    }
}

fn shard(index: u8, overrides: &[Override]) -> FeedShard {
    FeedShard {
        index: index.into(),
        lines: json_lines::format(overrides),
    }
}

fn parse<T: json_lines::Record>(lines: &str, content: &str) -> Option<Vec<T>> {
    json_lines::parse(lines)
        .inspect_err(|error| error!(%error, "cannot read the {content}; keeping the last ones"))
        .ok()
}

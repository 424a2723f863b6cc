//! The meaning of the znodes of a backup.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use weir_coord_core::trial::Trial;
use weir_model::{
    PolicyVersion,
    experiment::Record,
    requests::{ApiKey, Override, RevokedKeys},
};
use weir_proto::{admin::v1::Znode, partitions::decode_table};

use super::{
    table::SavedTable,
    tree::{HIGHEST_FENCE, is_left_out},
};
use crate::zookeeper::{
    Ban, MAX_SAVED_FENCE,
    active_policy::ActivePolicy,
    link::parse,
    origin::Origin,
    path,
    policy::{RECORD_BYTES_MAX, json},
    store::{RequestsState, StoredExperiments, ZnodeState, time_of_keys},
};

/// Maximum length of a path. A backup with a longer one is refused.
const MAX_PATH_BYTES: usize = 4_096;
/// Room for the portion of a region behind the largest limits document.
const STAMP_BYTES: usize = 16;
/// The highest version in a backup, which is ZooKeeper's highest sequence number.
const MAX_VERSION: PolicyVersion = PolicyVersion(i32::MAX as u64);

/// Returns a limits document without the arms of experiments.
pub type WithoutArms = fn(&str) -> &str;

/// The checked znodes of a backup, or of a fleet. Those of a fleet lack the texts of documents and results.
#[derive(Clone, Default)]
pub struct Contents {
    pub(super) limits: Versions,
    pub(super) requests: Versions,
    /// The records of API keys by id.
    pub(super) keys: BTreeMap<String, Vec<u8>>,
    pub(super) keys_age: Age,
    pub(super) revoked_keys: RevokedKeys,
    pub(super) experiments: Vec<Record>,
    pub(super) experiments_age: Age,
    /// The results of experiments by name.
    pub(super) results: BTreeMap<String, Arc<[u8]>>,
    pub(super) bans: SavedTable<Ban>,
    pub(super) overrides: SavedTable<Override>,
    /// The seed of the partition table.
    pub(super) seed: Option<[u64; 2]>,
    /// A fence above all that locks had; 0 in a backup of an older release.
    pub(super) highest_fence: u64,
    /// All other znodes by path, each after its parent.
    pub(super) other: Vec<(String, Arc<[u8]>)>,
}

/// The versions of one document. The one in force, and the fallback of a trial, are stored or 0.
#[derive(Clone, Default)]
pub(super) struct Versions {
    pub(super) in_force: PolicyVersion,
    pub(super) before: PolicyVersion,
    pub(super) trial: Option<Trial>,
    pub(super) stored: BTreeMap<PolicyVersion, Stored>,
}

/// One version.
#[derive(Clone)]
pub(super) struct Stored {
    pub(super) text: Arc<str>,
    /// The hash of the part that its author wrote.
    pub(super) digest: u64,
    pub(super) origin: Origin,
    pub(super) created_at_ms: i64,
}

/// The last change of API keys or experiments.
#[derive(Clone, Copy)]
pub(super) struct Age {
    pub(super) changed_at_ms: i64,
    /// True if they were stored again since, after ZooKeeper had lost them.
    pub(super) is_recovered: bool,
}

impl Default for Age {
    fn default() -> Self {
        Self {
            changed_at_ms: ZnodeState::MISSING.changed_at_ms(),
            is_recovered: false,
        }
    }
}

/// Checks and sorts znodes one by one, so that no caller needs to keep them beside their [`Contents`].
pub(super) struct Parser {
    contents: Contents,
    paths: BTreeSet<String>,
    without_arms: WithoutArms,
    /// False for a fleet, whose documents are only compared.
    keeps_texts: bool,
}

impl Contents {
    /// Checks and sorts the znodes of a backup.
    ///
    /// # Errors
    ///
    /// The first problem. It quotes no data, which may be secret.
    pub fn parse(znodes: Vec<Znode>, without_arms: WithoutArms) -> Result<Self, String> {
        let mut parser = Parser {
            keeps_texts: true,
            ..Parser::of_fleet(without_arms)
        };
        (znodes.into_iter()).try_for_each(|znode| parser.add(&znode))?;
        parser.finish()
    }

    /// Drops the data that `fleet` has from the source of its world. Returns true if it has any.
    ///
    /// A restore writes the requests file after keys and overrides, so a second one still completes an interrupted one.
    pub fn leave_to_source(&mut self, fleet: &Self) -> bool {
        let [has_limits, has_requests] =
            [&fleet.limits, &fleet.requests].map(|versions| versions.in_force.0 > 0);
        if has_limits {
            self.limits = Versions::default();
        }
        if has_requests {
            self.requests = Versions::default();
            self.keys.clear();
            self.keys_age = Age::default();
            self.overrides = SavedTable::default();
        }
        has_limits || has_requests
    }

    /// Returns a key as `AUTH/CUSTOMER (ID)`.
    pub(super) fn describe_key(&self, id: &str) -> String {
        let key = self
            .keys
            .get(id)
            .and_then(|data| parse::<ApiKey>(data).ok());
        match key {
            Some(key) => format!("{}/{} ({id})", key.auth, key.customer),
            None => id.to_owned(),
        }
    }
}

impl Parser {
    pub(super) fn of_fleet(without_arms: WithoutArms) -> Self {
        Self {
            contents: Contents::default(),
            paths: [String::new()].into(),
            without_arms,
            keeps_texts: false,
        }
    }

    /// Adds a znode, whose parent has to come first.
    pub(super) fn add(&mut self, znode: &Znode) -> Result<(), String> {
        let path = znode.path.as_str();
        let (parent, name) = path.rsplit_once('/').unwrap_or_default();
        // Older releases have copied them.
        if path.split('/').nth(1) == Some(&path::NOTES[1..]) {
            return Ok(());
        }
        if !is_name(name) || path.len() > MAX_PATH_BYTES || is_left_out(path) {
            return Err(format!("{:?} has no place in a backup", shortened(path)));
        }
        if !self.paths.contains(parent) || !self.paths.insert(path.to_owned()) {
            return Err(format!("{path:?} is repeated, or lacks its parent"));
        }
        let stamp = if parent == path::POLICY {
            STAMP_BYTES
        } else {
            0
        };
        if znode.data.len() > RECORD_BYTES_MAX + stamp {
            return Err(format!("{path:?} has more than {RECORD_BYTES_MAX} bytes"));
        }
        self.sort(znode, parent, name)
            .ok_or_else(|| format!("{path:?} is malformed, or from a newer version of Weir"))
    }

    pub(super) fn finish(self) -> Result<Contents, String> {
        self.contents.limits.check("limits file")?;
        self.contents.requests.check("requests file")?;
        Ok(self.contents)
    }

    /// Stores a znode under its meaning. Returns `None` if it is malformed.
    fn sort(&mut self, znode: &Znode, parent: &str, name: &str) -> Option<()> {
        let contents = &mut self.contents;
        let data = &znode.data;
        let stored = |authored: fn(&str) -> &str| {
            let text = str::from_utf8(data).ok()?;
            Some(Stored {
                text: if self.keeps_texts { text } else { "" }.into(),
                digest: BuildHasherDefault::<DefaultHasher>::new().hash_one(authored(text)),
                origin: Origin::default(),
                created_at_ms: znode.created_at_ms,
            })
        };
        match (znode.path.as_str(), parent) {
            // Only a fleet without documents takes the identity, before any other change.
            (path::POLICY | path::EXPERIMENT_RESULTS | path::IDENTITY, _) => {}
            (path::POLICY_CURRENT, _) => {
                let active = ActivePolicy::parse(data).ok()?;
                (contents.limits.in_force, contents.limits.before) =
                    (active.version, active.before);
            }
            (path::POLICY_TRIAL, _) => contents.limits.trial = Some(parse(data).ok()?),
            (path::REQUESTS, _) => {
                let state: RequestsState = parse(data).ok()?;
                (contents.requests.in_force, contents.requests.before) =
                    (state.version, state.before);
                contents.requests.trial = state.trial;
            }
            (path::API_KEYS, _) => {
                let (changed_at_ms, is_recovered) = time_of_keys(data, znode.changed_at_ms);
                contents.keys_age = Age {
                    changed_at_ms,
                    is_recovered,
                };
            }
            (_, path::API_KEYS) => {
                // Records are compared by their bytes.
                let record = parse::<ApiKey>(data).map_or_else(|_| data.clone(), |key| json(&key));
                contents
                    .keys
                    .insert(name.to_owned(), record.as_slice().into());
            }
            (path::REVOKED_KEYS, _) => contents.revoked_keys = RevokedKeys::from_bytes(data),
            (path::EXPERIMENTS, _) => {
                let all = StoredExperiments::parse(data, znode.changed_at_ms).ok()?;
                contents.experiments_age = Age {
                    changed_at_ms: all.history.time_ms(),
                    is_recovered: all.is_recovered,
                };
                contents.experiments = all.records;
            }
            (_, path::EXPERIMENT_RESULTS) => {
                let kept = if self.keeps_texts { &data[..] } else { &[] };
                contents.results.insert(name.to_owned(), kept.into());
            }
            (path::BANS, _) => contents.bans.set_directory(znode),
            (_, path::BANS) => contents.bans.add(znode),
            (path::CUSTOMERS, _) => contents.overrides.set_directory(znode),
            (_, path::CUSTOMERS) => contents.overrides.add(znode),
            (HIGHEST_FENCE, _) => {
                contents.highest_fence =
                    parse(data).ok().filter(|fence| *fence <= MAX_SAVED_FENCE)?;
            }
            (path::PARTITIONS, _) => {
                contents.seed = decode_table(data).ok().map(|table| table.seed)
            }
            (path, _) => {
                if let Some((version, is_origin)) = in_version(path, path::POLICY) {
                    match is_origin {
                        true => contents.limits.set_origin(version, data)?,
                        false => contents.limits.add(version, stored(self.without_arms)?)?,
                    }
                } else if let Some((version, is_origin)) = in_version(path, path::REQUESTS) {
                    match is_origin {
                        true => contents.requests.set_origin(version, data)?,
                        false => contents.requests.add(version, stored(|text| text)?)?,
                    }
                } else {
                    contents.other.push((path.to_owned(), data[..].into()));
                }
            }
        }
        Some(())
    }
}

impl Versions {
    fn set_origin(&mut self, version: PolicyVersion, data: &[u8]) -> Option<()> {
        self.stored.get_mut(&version)?.origin = Origin::read(data);
        Some(())
    }

    fn add(&mut self, version: PolicyVersion, stored: Stored) -> Option<()> {
        (PolicyVersion(1)..=MAX_VERSION)
            .contains(&version)
            .then_some(())?;
        self.stored.insert(version, stored).is_none().then_some(())
    }

    fn check(&self, document: &str) -> Result<(), String> {
        let is_missing =
            |version: &PolicyVersion| version.0 > 0 && !self.stored.contains_key(version);
        match [self.in_force, self.confirmed()]
            .into_iter()
            .find(is_missing)
        {
            Some(version) => Err(format!("revision {version} of the {document} is missing")),
            None => Ok(()),
        }
    }

    /// Returns the version in force, or during a trial the one before it.
    pub(super) fn confirmed(&self) -> PolicyVersion {
        self.trial.map_or(self.in_force, |trial| trial.fallback)
    }
}

impl Stored {
    /// Returns the origin with which it is stored again.
    pub(super) fn restored_origin(&self) -> Origin {
        Origin {
            first_stored_at_ms: self.origin.first_stored_at_ms.or(Some(self.created_at_ms)),
            is_recovered: false,
            ..self.origin.clone()
        }
    }
}

/// Returns the version if `path` is a document in `directory` or its origin, and true for the origin.
fn in_version(path: &str, directory: &str) -> Option<(PolicyVersion, bool)> {
    let name = path.strip_prefix(directory)?.strip_prefix('/')?;
    let document = name.strip_suffix("/origin");
    Some((
        path::document_version(document.unwrap_or(name))?,
        document.is_some(),
    ))
}

/// Returns true if ZooKeeper accepts the name for a znode.
fn is_name(name: &str) -> bool {
    let is_refused = |letter: char| {
        letter.is_control() || matches!(letter, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
    };
    !matches!(name, "" | "." | "..") && !name.contains(is_refused)
}

/// Returns the start of a path, for a message.
fn shortened(path: &str) -> &str {
    &path[..path.floor_char_boundary(200)]
}

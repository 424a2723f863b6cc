//! The place of the keys: a fleet, or a file.

use std::collections::BTreeSet;

use weir_language::requests::{self, Catalog, Scope};
use weir_model::requests::{ApiKey, Requests, RevokedKeys};
use weir_proto::{admin::v1, regions::v1::Subject};

use crate::{
    author::author,
    cli::Cli,
    command::{
        ask_requests, import,
        unclear::{OrAdvise as _, REPEAT},
    },
    records_file::RecordsFile,
    table::printable,
};

/// A store of hashes.
pub(super) enum Store<'c> {
    Fleet(&'c Cli),
    File(RecordsFile<ApiKey>),
}

impl Store<'_> {
    /// Returns the subject that regions copy; `None` for a file.
    pub(super) fn subject(&self) -> Option<Subject> {
        matches!(self, Self::Fleet(_)).then_some(Subject::Keys)
    }

    /// Adds a key, if it has a meaning in the requests document.
    pub(super) fn add(&self, key: ApiKey) -> anyhow::Result<()> {
        match self {
            Self::File(file) => file.change(|keys| {
                key.check(&file.requests()?, keys.len(), keys)?;
                keys.push(key);
                Ok(())
            }),
            Self::Fleet(cli) => {
                let request = v1::AddKeyRequest {
                    key: Some(key.into()),
                    author: author(),
                };
                ask_requests(cli, async |mut client| client.add_key(request).await).map(drop)
            }
        }
    }

    /// Adds the keys that are not stored yet and were not revoked, unless one is wrong.
    pub(super) fn import(&self, request: v1::ImportRequest) -> anyhow::Result<v1::ImportReply> {
        match self {
            Self::Fleet(cli) => import::send(cli, request),
            Self::File(file) => file.change_if(|keys| {
                let is_dry_run = request.dry_run;
                let revoked = match request.revive {
                    true => RevokedKeys::default(),
                    false => file.revoked()?,
                };
                let (new, report) = Catalog::new(&file.requests()?)
                    .import_keys(request.into_keys()?, keys.iter(), &revoked)
                    .map_err(import::refusal)?;
                let is_changed = !is_dry_run && !new.is_empty();
                keys.extend(new);
                Ok((report.into(), is_changed))
            }),
        }
    }

    /// Returns the requests document, if it can be read.
    pub(super) fn requests(&self) -> Option<Requests> {
        match self {
            Self::File(file) => file.requests().ok(),
            Self::Fleet(cli) => {
                let request = v1::DocumentRequest {};
                let reply = ask_requests(cli, async |mut client| client.document(request).await);
                requests::parse(&reply.ok()?.document, Scope::Fleet).ok()
            }
        }
    }

    pub(super) fn has_auth(&self, name: &str) -> bool {
        self.requests()
            .is_some_and(|requests| requests.auths.iter().any(|auth| auth.name == name))
    }

    /// Returns at least the keys that a request selects.
    pub(super) fn list(&self, request: v1::ListKeysRequest) -> anyhow::Result<Vec<ApiKey>> {
        match self {
            Self::File(file) => file.read(),
            Self::Fleet(cli) => {
                let reply = ask_requests(cli, async |mut client| client.list_keys(request).await)?;
                reply
                    .keys
                    .into_iter()
                    .map(|key| Ok(key.try_into()?))
                    .collect()
            }
        }
    }

    pub(super) fn revoke(&self, keys: &[ApiKey]) -> anyhow::Result<()> {
        match self {
            Self::File(file) => file.change(|stored| {
                // A damaged list must not keep a key valid.
                if let Err(error) = file.add_revoked(keys) {
                    let cause = printable(&format!("{error:#}")).to_string();
                    eprintln!("weir: warning: an import could bring these keys back: {cause}");
                }
                let revoked = BTreeSet::from_iter(keys.iter().map(|key| key.hash));
                stored.retain(|key| !revoked.contains(&key.hash));
                Ok(())
            }),
            Self::Fleet(cli) => {
                let request = v1::RevokeKeysRequest {
                    ids: keys.iter().map(ApiKey::id).collect(),
                    author: author(),
                };
                ask_requests(cli, async |mut client| client.revoke_keys(request).await)
                    .map(drop)
                    .or_advise(REPEAT)
            }
        }
    }
}

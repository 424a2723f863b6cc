//! The place of the overrides: a fleet, or a file.

use std::path::Path;

use anyhow::anyhow;
use tokio::time::timeout;
use weir_language::{
    Diagnostic,
    requests::{Catalog, Edit},
};
use weir_model::requests::Override;
use weir_proto::{admin::v1, regions::v1::Subject};
use weir_system::unix_ms;

use crate::{
    cli::Cli,
    client::{self, ClientError},
    command::{ask_requests, import, regions, with_runtime},
    records_file::RecordsFile,
};

#[derive(Clone, Copy)]
pub(super) enum Store<'c> {
    Fleet(&'c Cli),
    /// The file beside this requests file.
    File(&'c Path),
}

impl Store<'_> {
    /// Returns the subject that regions copy; `None` for a file.
    pub(super) fn subject(self) -> Option<Subject> {
        matches!(self, Self::Fleet(_)).then_some(Subject::Overrides)
    }

    pub(super) fn set(
        self,
        request: v1::SetOverridesRequest,
    ) -> anyhow::Result<v1::OverridesReply> {
        match self {
            Self::Fleet(cli) => {
                ask_requests(cli, async |mut client| client.set_overrides(request).await)
            }
            Self::File(path) => edit_file(path, |edit| edit.add(request.requested()), Effect::Add),
        }
    }

    pub(super) fn unset(
        self,
        request: v1::UnsetOverridesRequest,
    ) -> anyhow::Result<v1::OverridesReply> {
        match self {
            Self::Fleet(cli) => ask_requests(cli, async |mut client| {
                client.unset_overrides(request).await
            }),
            Self::File(path) => edit_file(
                path,
                |edit| edit.remove(request.requested()),
                Effect::Remove,
            ),
        }
    }

    pub(super) fn import(self, request: v1::ImportRequest) -> anyhow::Result<v1::ImportReply> {
        match self {
            Self::Fleet(cli) => import::send(cli, request),
            Self::File(path) => import_into_file(path, request),
        }
    }

    pub(super) fn list(self) -> anyhow::Result<v1::OverridesReply> {
        match self {
            Self::Fleet(cli) => with_runtime(list_fleet(cli)),
            Self::File(path) => {
                let file = RecordsFile::of_overrides(path)?;
                let mut stored = file.read()?;
                keep_effective(&mut stored);
                let requests = file.requests()?;
                let catalog = Catalog::new(&requests);
                Ok(v1::OverridesReply::new(
                    &stored,
                    |one| catalog.fit(one),
                    Vec::new(),
                ))
            }
        }
    }
}

async fn list_fleet(cli: &Cli) -> anyhow::Result<v1::OverridesReply> {
    let mut client = client::connect_to_requests(cli, cli.timeout).await?;
    let parts = client.list_overrides(v1::ListOverridesRequest {}).await;
    let parts = parts.map_err(ClientError::from)?;
    regions::warn_of_missing_source(&parts);
    let mut parts = parts.into_inner();
    let mut all = v1::OverridesReply::default();
    // The timeout of the connection ends with the head of the response.
    while let Some(part) = timeout(cli.timeout, parts.message())
        .await
        .or(Err(ClientError::TimedOut))?
        .map_err(ClientError::from)?
    {
        all.overrides.extend(part.overrides);
        all.warnings.extend(part.warnings);
    }
    Ok(all)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Add,
    Remove,
}

/// Checks an edit, and adds or removes the overrides that `fill` has returned.
fn edit_file(
    path: &Path,
    fill: impl FnOnce(&mut Edit<'_>) -> Result<Vec<Override>, Diagnostic>,
    effect: Effect,
) -> anyhow::Result<v1::OverridesReply> {
    let file = RecordsFile::of_overrides(path)?;
    let requests = file.requests()?;
    let catalog = Catalog::new(&requests);
    // The keys serve only for warnings.
    let keys = RecordsFile::of_keys(path)?.read().unwrap_or_default();
    file.change(|stored| {
        keep_effective(stored);
        let of_customer = |customer: &str| of_customer(stored, customer);
        let mut edit = Edit::new(&catalog, &of_customer, unix_ms());
        let changed = fill(&mut edit).map_err(|problem| anyhow!(problem))?;
        let mut warnings = edit
            .finish(stored.len(), keys.iter())
            .map_err(|problem| anyhow!(problem))?;
        if effect == Effect::Remove {
            stored.retain(|one| !changed.contains(one));
        } else {
            warnings.extend(catalog.warn_of_missing_keys(&changed, keys.iter()));
            stored.extend_from_slice(&changed);
        }
        let reply = v1::OverridesReply::new(&changed, |one| catalog.fit(one), warnings);
        keep_effective(stored);
        Ok(reply)
    })
}

fn import_into_file(
    path: &Path,
    mut request: v1::ImportRequest,
) -> anyhow::Result<v1::ImportReply> {
    let file = RecordsFile::of_overrides(path)?;
    let requests = file.requests()?;
    let keys = RecordsFile::of_keys(path)?.read().unwrap_or_default();
    file.change_if(|stored| {
        keep_effective(stored);
        let (new, report) = Catalog::new(&requests)
            .import_overrides(
                request.requested_overrides(),
                &|customer| of_customer(stored, customer),
                stored.len(),
                &Vec::from_iter(&keys),
                unix_ms(),
            )
            .map_err(import::refusal)?;
        let is_changed = !request.dry_run && !new.is_empty();
        stored.extend(new);
        keep_effective(stored);
        Ok((report.into(), is_changed))
    })
}

fn of_customer(sorted: &[Override], customer: &str) -> Vec<Override> {
    let first = sorted.partition_point(|one| *one.customer < *customer);
    sorted[first..]
        .iter()
        .take_while(|one| *one.customer == *customer)
        .cloned()
        .collect()
}

/// Sorts overrides, and drops those that are replaced or have ended.
pub(in crate::command) fn keep_effective(overrides: &mut Vec<Override>) {
    let now_ms = unix_ms();
    Override::sort(overrides);
    overrides.retain(|one| one.lasts_at(now_ms));
}

//! The place of the overrides: a fleet, or a file.

use std::path::Path;

use anyhow::anyhow;
use tokio::time::timeout;
use weir_language::{
    Diagnostic,
    requests::{Catalog, Edit},
};
use weir_model::requests::Override;
use weir_proto::admin::v1;
use weir_system::unix_ms;

use crate::{
    cli::Cli,
    client::{self, ClientError},
    command::{ask_requests, with_runtime},
    records_file::RecordsFile,
};

#[derive(Clone, Copy)]
pub(super) enum Store<'c> {
    Fleet(&'c Cli),
    /// The file beside this requests file.
    File(&'c Path),
}

impl Store<'_> {
    pub(super) fn set(
        self,
        request: v1::SetOverridesRequest,
    ) -> anyhow::Result<v1::OverridesReply> {
        match self {
            Self::Fleet(cli) => {
                ask_requests(cli, async |mut client| client.set_overrides(request).await)
            }
            Self::File(path) => edit_file(path, |edit| edit.add(request.requested()), Vec::extend),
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
                |stored, old| stored.retain(|one| !old.contains(one)),
            ),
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
                    |one| catalog.misfit(one),
                    Vec::new(),
                ))
            }
        }
    }
}

async fn list_fleet(cli: &Cli) -> anyhow::Result<v1::OverridesReply> {
    let mut client =
        client::connect_to_requests(&cli.address, &cli.certificates, cli.timeout).await?;
    let parts = client.list_overrides(v1::ListOverridesRequest {}).await;
    let mut parts = parts.map_err(ClientError::from)?.into_inner();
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

/// Checks an edit, and lets `apply` add or remove the overrides that `fill` has returned.
fn edit_file(
    path: &Path,
    fill: impl FnOnce(&mut Edit<'_>) -> Result<Vec<Override>, Diagnostic>,
    apply: fn(&mut Vec<Override>, Vec<Override>),
) -> anyhow::Result<v1::OverridesReply> {
    let file = RecordsFile::of_overrides(path)?;
    let requests = file.requests()?;
    let catalog = Catalog::new(&requests);
    // The keys serve only for a warning.
    let keys = RecordsFile::of_keys(path)?.read().unwrap_or_default();
    file.change(|stored| {
        keep_effective(stored);
        let of_customer = |customer: &str| {
            stored
                .iter()
                .filter(|one| *one.customer == *customer)
                .cloned()
                .collect()
        };
        let mut edit = Edit::new(&catalog, &of_customer, unix_ms());
        let changed = fill(&mut edit).map_err(|problem| anyhow!(problem))?;
        let warnings = edit
            .finish(stored.len(), keys.iter())
            .map_err(|problem| anyhow!(problem))?;
        let reply = v1::OverridesReply::new(&changed, |one| catalog.misfit(one), warnings);
        apply(stored, changed);
        keep_effective(stored);
        Ok(reply)
    })
}

/// Sorts overrides, and drops those that are replaced or have ended.
fn keep_effective(overrides: &mut Vec<Override>) {
    let now_ms = unix_ms();
    Override::sort(overrides);
    overrides.retain(|one| one.lasts_at(now_ms));
}

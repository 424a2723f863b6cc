//! The parts of commands that concern a world of regions.

mod apply;
mod asking;
mod ban_gaps;
mod counters;
mod limits;
mod options;
mod replies;
mod reset;
mod spread;
mod sums;
mod table;

use std::time::Duration;

use tonic::Response;
use weir_proto::regions::{
    MISSING_SOURCE_KEY,
    v1::{Subject, latest_reply},
};

pub(super) use self::{
    apply::apply,
    ban_gaps::{BanGaps, Removal},
    counters::with_counters,
    limits::{WorldLimits, note_on_packet_limits, note_on_request_limits},
    options::{misuse_of_apply, misuse_of_region},
    reset::reset_elsewhere,
    spread::Spread,
    table::Regions,
};
use super::with_runtime;
use crate::{cli::Cli, client};

/// Time limit for the reply of a region whose link is up. Then the command goes on without it.
const REGION_TIMEOUT: Duration = Duration::from_secs(8);

/// Prints a warning if a listing comes from a region's own copy.
pub(super) fn warn_of_missing_source<T>(reply: &Response<T>) {
    if let Some(Ok(source)) = reply
        .metadata()
        .get(MISSING_SOURCE_KEY)
        .map(|name| name.to_str())
    {
        eprintln!(
            "weir: warning: the source {source} is unreachable; this region's copy may lack its latest changes"
        );
    }
}

/// Returns true if `--region` names the source.
pub(super) fn names_source(cli: &Cli) -> bool {
    let views = with_runtime(async {
        let channel = client::channel(cli, REGION_TIMEOUT).await?.in_region(None);
        Ok(asking::survey(&channel).await?)
    });
    let mut views = views.into_iter().flatten();
    views.any(|view| view.is_source && cli.region.as_ref() == Some(&view.name))
}

/// Returns true if the source responds, and has a document on trial.
pub(super) fn is_on_trial_at_source(cli: &Cli, subject: Subject) -> bool {
    let latest = with_runtime(async {
        let channel = client::channel(cli, REGION_TIMEOUT).await?.in_region(None);
        Ok(spread::latest_edition(&channel, subject).await?)
    });
    matches!(latest, Ok(Some(latest_reply::Result::Edition(edition))) if edition.is_on_trial)
}

//! The parts of commands that concern a world of regions.

mod apply;
mod counters;
mod limits;
mod options;
mod regions;
mod replies;
mod reset;
mod sums;

use std::time::Duration;

use tonic::Response;
use weir_proto::regions::MISSING_SOURCE_KEY;

pub(super) use self::{
    apply::apply,
    counters::add_counters,
    limits::WorldLimits,
    options::{misuse_of_apply, misuse_of_region},
    regions::Regions,
    reset::reset_elsewhere,
};
use crate::client::ClientError;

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

/// Returns the reason why a region has not replied, without the advice for changes.
fn cause(error: &anyhow::Error) -> String {
    match error.downcast_ref() {
        Some(ClientError::Unavailable(reason) | ClientError::Other(reason)) => reason.clone(),
        Some(ClientError::TimedOut) => "no reply in time".to_owned(),
        _ => format!("{error:#}"),
    }
}

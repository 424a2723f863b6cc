//! The parts of commands that concern a world of regions.

mod apply;
mod asking;
mod counters;
mod limits;
mod options;
mod regions;
mod replies;
mod reset;
mod spread;
mod sums;

use std::time::Duration;

use tonic::Response;
use weir_proto::regions::MISSING_SOURCE_KEY;

pub(super) use self::{
    apply::apply,
    counters::add_counters,
    limits::{WorldLimits, note_on_packet_limits, note_on_request_limits},
    options::{misuse_of_apply, misuse_of_region},
    regions::Regions,
    reset::reset_elsewhere,
    spread::Spread,
};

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

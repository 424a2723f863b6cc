//! The messages between regions, and those about them for operators.

mod news;

pub use news::{fleet_from_wire, fleet_to_wire, places_from_wire, places_to_wire};

/// Code generated from `weir/regions/v1`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.regions.v1");
}

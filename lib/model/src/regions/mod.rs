//! A world: fleets in several regions, each with a portion of every worldwide limit.

mod places;
mod portion;
mod record;

pub use places::Places;
pub use portion::{Portion, Span};
pub use record::{Region, RegionEntry, RegionsFile, WorldNews, WorldRecord, WorldSeed};

/// Minimum number of regions in a world.
pub const MIN_REGIONS: usize = 2;
/// Maximum number of regions in a world.
pub const MAX_REGIONS: usize = 16;
/// Maximum number of `nodes` of a region.
pub const MAX_NODES: usize = 16;
/// Maximum number of removed fleets that a world keeps track of. Of those that are powered off, it forgets the oldest.
pub const MAX_FORMER_FLEETS: usize = 64;
/// Maximum length of a region's name, which is that of a fleet.
pub const MAX_NAME_BYTES: usize = 63;
/// Maximum length of one of its `nodes`: a name in the DNS, and a port.
pub const MAX_ADDRESS_BYTES: usize = 260;

/// Returns the `scope` of a limit as in a file.
#[must_use]
pub const fn scope_name(is_worldwide: bool) -> &'static str {
    if is_worldwide { "world" } else { "fleet" }
}

/// Returns true if a fleet, and so a region, can have this name.
#[must_use]
pub fn is_region_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

//! Bans flow from each region to all others.
//!
//! A ban has one writer: the region that has made it. The leader of each other region replaces its copies of that
//! region's bans shard by shard, so there are no conflicts and no tombstones. Copies are never passed on. Those of a fleet
//! that has left the world, or whose region was built anew, stay until they end or an operator lifts them.

mod copies;
mod follow;
mod service;
mod shards;

pub(crate) use follow::copy_bans;
pub(crate) use service::BanCopiesService;

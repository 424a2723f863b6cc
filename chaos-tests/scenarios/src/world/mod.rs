//! A world of real hosts: three regions at real distances, with XDP, gates and TLS.
//!
//! All hosts are sites of one [`Fleet`](crate::fleet::Fleet), so its faults, traffic and removal serve a world too.
//! Their node files name three different fleets, which share one ZooKeeper server. Only packets between hosts of
//! different regions are delayed or cut.

pub(crate) mod bars;
pub(crate) mod bench;
pub(crate) mod calls;
mod distance;
pub(crate) mod limits;
mod load;
pub(crate) mod moving;
mod region;
mod running;

pub(crate) use self::{
    load::Load,
    region::{PORTIONS, Portions, Region},
    running::{Layout, World, poll},
};

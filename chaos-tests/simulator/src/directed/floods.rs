//! Scripted floods against a limit that prefers known sources.

use std::time::Duration;

use crate::{
    mutation::Defect,
    world::{World, floods::cases::FloodCase},
};

/// Room for all sources of these runs.
const CAPACITY: u32 = 16_384;

/// Floods a limit that is large enough for its CPUs to prepay.
pub(super) fn large_limit(seed: u64, broken: Option<Defect>) -> World {
    let case = FloodCase::new(10_000, CAPACITY, 10, 5).clients(0.7);
    case.random(10.0).play(seed, broken)
}

/// Lets the clients be silent in a long flood, until a history that ages would have lowered their allowances.
pub(super) fn clients_return(seed: u64, broken: Option<Defect>) -> World {
    let case = FloodCase::new(1_000, CAPACITY, 10, 120).clients(0.3);
    let case = case.pausing_clients(Duration::from_secs(100));
    case.bots().play(seed, broken)
}

/// Lets bots become known after the clients, and then flood.
pub(super) fn bots_are_known(seed: u64, broken: Option<Defect>) -> World {
    let case = FloodCase::new(1_000, CAPACITY, 60, 20).clients(0.3);
    case.learned_bots(Duration::from_secs(20))
        .play(seed, broken)
}

/// Floods three hosts, of which one has most clients.
pub(super) fn one_host_has_most_clients(seed: u64, broken: Option<Defect>) -> World {
    let case = FloodCase::new(1_000, CAPACITY, 20, 20).clients(0.5);
    case.skewed_fleet().random(10.0).play(seed, broken)
}

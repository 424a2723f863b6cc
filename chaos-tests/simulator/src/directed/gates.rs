//! Scripted runs with gates.

use std::time::Duration;

use crate::{gates::limits::Customer, mutation::Defect, settings::Settings, world::World};

/// Holds back an owner's copy until the owner is dead, and its backup has admitted further requests.
pub(super) fn copy_arrives_late(seed: u64, broken: Option<Defect>) -> World {
    const HOSTS: usize = 3;
    let mut world = World::new(Settings {
        gates: HOSTS,
        broken,
        ..Settings::calm(seed, HOSTS, 600)
    });
    (world.gates.requests_per_step, world.gates.is_operated) = (0, false);
    world.run_until_ms(8_000);
    let row = world.row(0).expect("the fleet has formed");
    let (owner, backup) = (row.owner, row.backup.expect("there are other gates").gate);
    let customer = Customer::of("strict day", 0);
    let (from, to) = (
        world.index_of_node[&owner.node],
        world.index_of_node[&backup.node],
    );
    world.cut_gates(from, to, Duration::from_secs(1));
    world.ask_gate(owner.id, customer, 1, 1);
    world.kill_gate(owner.id, Duration::from_secs(10));
    for ms in [8_700, 9_500] {
        world.run_until_ms(ms);
        world.ask_gate(backup.id, customer, 5, 5);
    }
    world.run_until_ms(10_000);
    world
}

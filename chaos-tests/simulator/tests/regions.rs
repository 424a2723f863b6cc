//! One fleet whose hosts are far apart. The runbook has the figures that this test prints.

use std::time::Duration;

use weir_sim::{Pattern, Settings, World};

const SEEDS: u64 = 10;

/// Returns a fleet of five with this round trip between any two hosts, and to ZooKeeper.
fn fleet(seed: u64, pattern: Pattern, round_trip: Duration, handshake_trips: u32) -> World {
    let mut world = World::new(Settings {
        pattern: Some(pattern),
        ..Settings::calm(seed, 5, 0)
    });
    world.network.latency = Some(round_trip / 2);
    world.network.handshake_trips = handshake_trips;
    world.zookeeper.latency = round_trip;
    world
}

#[test]
fn a_fleet_over_100_ms_moves_its_budget_later_and_outlives_its_leader() {
    for (round_trip_ms, handshake_trips) in [(1, 2), (100, 1), (100, 2)] {
        let round_trip = Duration::from_millis(round_trip_ms);
        let (mut ticks, mut gap_ms) = (Vec::new(), 0);
        for seed in 1..=SEEDS {
            let mut world = fleet(seed, Pattern::Skewed, round_trip, handshake_trips);
            world.run_until_ms(30_000);
            ticks.append(&mut world.oracle.figures.convergence_ticks);
            let leader = world.leader().expect("a host leads");
            world.kill(leader, false, Duration::from_secs(60));
            world.run_until_ms(35_000);
            world.assert_kept();
            assert!(world.has_grant((leader + 1) % 5), "seed {seed}");
            gap_ms = gap_ms.max(world.oracle.figures.commit_gap_ms);
        }
        ticks.sort_unstable();
        let (median, most) = (ticks[ticks.len() / 2], ticks[ticks.len() - 1]);
        println!(
            "{round_trip:?}, {handshake_trips} trips to connect: shares follow in {median} ticks, at most {most}; a take-over takes {gap_ms} ms"
        );
        assert!(most <= 10 && gap_ms < 1_800, "{round_trip:?}");
    }
}

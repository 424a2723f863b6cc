//! Rule 22: hosts without a grant go on with their kept shares.

use std::time::Duration;

use weir_coord_core::leader::MemberView;
use weir_sim::{Pattern, Settings, World};

const MINUTE: Duration = Duration::from_secs(60);
/// The budget of three hosts under the first policy, in tokens a second.
const BUDGET: f64 = 3_000.0;

/// Returns a formed fleet of three hosts with this demand.
fn fleet(seed: u64, keeps: bool, demands: [f64; 3]) -> World {
    let mut world = World::new(Settings {
        keeps,
        pattern: Some(Pattern::Steady),
        ..Settings::calm(seed, 3, 0)
    });
    wait(&mut world, 200);
    for (host, demand) in demands.into_iter().enumerate() {
        world.loads[0].set_demand(host, demand);
    }
    wait(&mut world, 12_000);
    world
}

fn wait(world: &mut World, ms: u64) {
    world.run_until_ms(world.elapsed_ms() + ms);
    world.assert_kept();
}

fn lost(world: &World) -> u64 {
    world
        .hosts
        .iter()
        .map(|host| host.counters[0].offered - host.counters[0].admitted)
        .sum()
}

/// Returns the tokens that clients lose while daemons, and perhaps ZooKeeper, are down for a minute and return.
fn lost_in_outage(world: &mut World, hosts: &[usize], has_zookeeper: bool) -> u64 {
    let before = lost(world);
    if has_zookeeper {
        world.zookeeper.down_until = world.now + MINUTE;
    }
    for host in hosts {
        world.kill(*host, false, MINUTE);
    }
    wait(world, 80_000);
    assert!((0..3).all(|host| world.has_grant(host)));
    lost(world) - before
}

#[test]
fn traffic_within_the_shares_loses_nothing_in_any_outage() {
    for seed in 1..=4 {
        let mut demands = [1_800.0, 400.0, 100.0];
        demands.rotate_left(seed as usize % 3);
        let mut world = fleet(seed, true, demands);
        for host in 0..3 {
            assert_eq!(
                lost_in_outage(&mut world, &[host], false),
                0,
                "seed {seed}, host {host}"
            );
        }
        let leader = world.leader().expect("a host leads");
        assert_eq!(
            lost_in_outage(&mut world, &[leader], true),
            0,
            "seed {seed}"
        );
        assert_eq!(
            lost_in_outage(&mut world, &[0, 1, 2], true),
            0,
            "seed {seed}"
        );
    }
}

#[test]
fn without_keep_the_same_outage_loses_nearly_everything() {
    let mut world = fleet(1, false, [400.0; 3]);

    assert!(lost_in_outage(&mut world, &[0, 1, 2], true) > 55 * 1_200);
}

#[test]
fn a_flood_exceeds_the_budget_by_the_kept_share_alone() {
    let mut world = fleet(1, true, [BUDGET; 3]);
    let share = world.rate(0, 2);
    world.kill(2, false, MINUTE);
    wait(&mut world, 10_000);
    let before = world.admitted(0);
    wait(&mut world, 40_000);

    let excess = (world.admitted(0) - before) as f64 / 40.0 - BUDGET;
    assert!(
        (0.95 * share..=1.01 * share).contains(&excess),
        "{excess} beside a share of {share}"
    );
}

/// Reports leave out a grant that has grown and still suffices.
#[test]
fn the_leader_does_not_understate_the_share_of_a_silent_host() {
    for delay_ms in [300, 700, 1_100] {
        let mut world = fleet(1, true, [1_100.0; 3]);
        let leader = world.leader().expect("a host leads");
        let silent = (leader + 1) % 3;
        for other in (0..3).filter(|host| *host != silent) {
            world.loads[0].set_demand(other, 100.0);
        }
        wait(&mut world, delay_ms);
        world.kill(silent, false, MINUTE);
        wait(&mut world, 10_000);

        let host = &world.hosts[leader];
        let members = (host.leader().expect("it leads")).view(host.clock.at(world.now));
        let is_silent = |member: &&MemberView| member.record.node == world.hosts[silent].id;
        let share = members.iter().find(is_silent).expect("a member").limits[0];
        let scale = world.policies.of(host.policy()).limits[0].scale;
        let shown = scale.tokens_per_second(share.held.amount.rate);
        let kept = world.rate(0, silent);
        assert!(
            (kept..=1.5 * kept).contains(&shown),
            "after {delay_ms} ms: {shown} for {kept}"
        );
    }
}

#[test]
fn an_idle_host_and_a_rebooted_one_keep_an_equal_part() {
    let mut world = fleet(1, true, [2.0 * BUDGET, 0.0, 0.0]);
    world.zookeeper.down_until = world.now + MINUTE;
    world.kill(0, true, Duration::from_secs(1));
    world.kill(1, false, MINUTE);
    wait(&mut world, 5_000);

    assert_eq!([0, 1].map(|host| world.rate(0, host)), [BUDGET / 3.0; 2]);
}

#[test]
fn a_removed_host_keeps_nothing() {
    let mut world = fleet(1, true, [BUDGET; 3]);
    world.removals.insert(2, false);
    wait(&mut world, 15_000);
    assert!(!world.is_in_roster(2));
    assert_eq!(world.rate(0, 2), 0.0);

    world.zookeeper.down_until = world.now + MINUTE;
    world.kill(2, true, Duration::from_secs(1));
    wait(&mut world, 5_000);
    assert_eq!(world.rate(0, 2), 0.0);
}

#[test]
fn every_fault_leaves_the_rest_of_the_budget_strict() {
    for seed in 1..=20 {
        let mut world = World::new(Settings {
            keeps: true,
            keys: seed % 2 == 0,
            ..Settings::rough(seed, 5, 600)
        });
        world.run();
        assert_eq!(world.oracle.violation, None, "seed {seed}");
    }
}

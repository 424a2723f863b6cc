//! Guarantee 9: one sick host harms only itself.

use std::time::Duration;

use weir_sim::{Pattern, Settings, World, settings::RECOVERY_TICKS, world::sickness::Sickness};

const SEEDS: u64 = 4;
/// The rows of the table: enough for every gate to own some, and to be the backup of others.
const ROWS: usize = 12;

/// Returns a formed fleet whose clients wait as long as those of a real gate.
fn fleet(seed: u64, hosts: usize) -> World {
    let mut world = World::new(Settings {
        gates: hosts,
        pattern: Some(Pattern::Steady),
        ..Settings::calm(seed, hosts, 0)
    });
    (world.gates.rows, world.gates.is_operated) = (ROWS, false);
    world.gates.patience = Some(Duration::from_secs(1));
    wait(&mut world, 12_000);
    world
}

fn wait(world: &mut World, ms: u64) {
    world.run_until_ms(world.elapsed_ms() + ms);
    world.assert_kept();
}

fn partitions_of(world: &World, host: usize) -> usize {
    let rows = (0..ROWS).filter_map(|partition| world.row(partition));
    rows.filter(|row| row.owner.node == world.hosts[host].id)
        .count()
}

/// Returns the hosts of which the leader reports an ailment to operators.
fn named_hosts(world: &World) -> Vec<usize> {
    let host = &world.hosts[world.leader().expect("a host leads")];
    let (leader, now) = (host.leader().expect("it leads"), host.clock.at(world.now));
    let has_bad_disk = |node| {
        leader
            .gates(now)
            .iter()
            .any(|one| one.gate.node == node && (!one.has_disk || one.health.has_slow_disk))
    };
    let mut members = leader.view(now);
    members.retain(|member| {
        let health = member.health;
        health.is_silent
            || health.is_deaf
            || health.verdict != Default::default()
            || has_bad_disk(member.record.node)
    });
    members
        .iter()
        .map(|member| world.index_of_node[&member.record.node])
        .collect()
}

/// Makes each host sick in turn, and so also the leader, for half a minute.
fn harms_only_itself(sickness: Sickness) {
    for (seed, hosts) in (1..=SEEDS).zip([3, 3, 3, 4].into_iter().cycle()) {
        for sick in 0..hosts {
            check(fleet(seed, hosts), sick, sickness, seed);
        }
    }
}

fn check(mut world: World, sick: usize, sickness: Sickness, seed: u64) {
    let hosts = world.hosts.len();
    let case = format!(
        "seed {seed}, host {sick} of {hosts}, leader {:?}",
        world.leader()
    );
    world.sicken(sick, sickness, Duration::from_secs(35));
    wait(&mut world, RECOVERY_TICKS * 100);
    let since = world.now;
    wait(&mut world, 15_000);
    for healthy in (0..hosts).filter(|host| *host != sick) {
        let refused_at = world
            .gates
            .refused_at
            .get(&healthy)
            .filter(|at| **at >= since);
        assert_eq!(
            refused_at, None,
            "{case}: host {healthy} refuses after {since}"
        );
        assert!(
            world.has_grant(healthy),
            "{case}: host {healthy} has no grant"
        );
    }
    assert_eq!(partitions_of(&world, sick), 0, "{case}");
    assert_eq!(named_hosts(&world), [sick], "{case}");
}

#[test]
fn a_deaf_host_harms_only_itself() {
    harms_only_itself(Sickness::Deaf);
}

#[test]
fn a_mute_host_harms_only_itself() {
    harms_only_itself(Sickness::Mute);
}

#[test]
fn a_lossy_host_harms_only_itself() {
    harms_only_itself(Sickness::Lossy);
}

/// It has to notice the loss and step down, and then its successor has to notice it. Both depend on chance.
#[test]
fn a_lossy_leader_is_found_in_time() {
    for seed in 5..=30 {
        let world = fleet(seed, 3);
        let leader = world.leader().expect("a host leads");
        check(world, leader, Sickness::Lossy, seed);
    }
}

/// Nobody could succeed it, and late commits are better than none.
#[test]
fn a_leader_with_late_members_stays_while_zookeeper_is_down() {
    let mut world = fleet(1, 3);
    let leader = world.leader().expect("a host leads");
    world.zookeeper.down_until = world.now + Duration::from_secs(600);
    wait(&mut world, 10_000);
    for _ in 0..20 {
        for follower in (0..3).filter(|host| *host != leader) {
            world.pause(follower, Duration::from_millis(450));
        }
        wait(&mut world, 700);
    }
    assert_eq!(world.leader(), Some(leader));
    assert!((0..3).all(|host| world.has_grant(host)));
}

#[test]
fn a_slow_disk_harms_only_its_host() {
    harms_only_itself(Sickness::SlowDisk);
}

#[test]
fn a_hanging_disk_harms_only_its_host() {
    harms_only_itself(Sickness::HangingDisk);
}

#[test]
fn a_blocked_event_loop_harms_only_its_host() {
    harms_only_itself(Sickness::BlockedLoop);
}

#[test]
fn a_clock_that_is_two_days_ahead_loses_no_count() {
    harms_only_itself(Sickness::ClockAhead);
}

#[test]
fn a_sick_gate_gets_partitions_back_after_a_healthy_minute() {
    for sickness in Sickness::ALL {
        let mut world = fleet(1, 3);
        world.sicken(1, sickness, Duration::from_secs(15));
        wait(&mut world, 15_000);
        for _ in 0..2 {
            wait(&mut world, 22_000);
            assert_eq!(partitions_of(&world, 1), 0, "{sickness:?}");
            // The next leader has not seen the sickness.
            let leader = world.leader().expect("a host leads");
            world.kill(leader, false, Duration::from_millis(300));
        }
        wait(&mut world, 35_000);
        assert!(partitions_of(&world, 1) > 0, "{sickness:?}");
    }
}

#[test]
fn backups_are_spread_evenly() {
    let mut world = World::new(Settings {
        gates: 6,
        ..Settings::calm(1, 6, 0)
    });
    (world.gates.rows, world.gates.is_operated) = (256, false);
    wait(&mut world, 20_000);
    for host in &world.hosts {
        let backups = (0..256).filter_map(|partition| world.row(partition)?.backup);
        let count = backups.filter(|backup| backup.gate.node == host.id).count();
        assert!((28..=58).contains(&count), "{count} of 256");
    }
}

#[test]
fn six_hosts_in_three_zones_outlive_the_loss_of_any_zone() {
    for (seed, lost) in (1..=6).zip([0, 1, 2].into_iter().cycle()) {
        let mut world = World::new(Settings {
            gates: 6,
            pattern: Some(Pattern::Steady),
            ..Settings::calm(seed, 6, 0)
        });
        // The zones are rolled out one after the other, so the first hosts would have a majority of five voters.
        world.zones = (0..6)
            .map(|host| (host, format!("zone-{}", [0, 0, 0, 1, 1, 2][host])))
            .collect();
        (world.gates.rows, world.gates.is_operated) = (4 * ROWS, false);
        world.gates.patience = Some(Duration::from_secs(1));
        wait(&mut world, 20_000);
        let is_lost = |host: &usize| world.zones[host] == format!("zone-{lost}");
        let (gone, left): (Vec<_>, Vec<_>) = (0..6).partition(is_lost);
        for host in gone {
            world.kill(host, true, Duration::from_secs(600));
        }
        wait(&mut world, RECOVERY_TICKS * 100);
        let since = world.now;
        wait(&mut world, 2_000);
        for host in left {
            assert!(world.has_grant(host), "seed {seed}, host {host}");
            assert!(
                world.gates.refused_at.get(&host) < Some(&since),
                "seed {seed}, host {host}"
            );
        }
        let mut rows = (0..4 * ROWS).filter_map(|partition| world.row(partition));
        assert!(rows.all(|row| row.gaps.is_empty()), "seed {seed}");
    }
}

/// Guarantee 10.
#[test]
fn the_only_voter_of_another_fleet_waits_for_a_working_one_and_then_joins_it() {
    for seed in 1..=SEEDS {
        let steady = |hosts| {
            World::new(Settings {
                pattern: Some(Pattern::Steady),
                ..Settings::calm(seed, hosts, 0)
            })
        };
        let mut other = steady(1);
        for _ in 0..5 {
            other.kill(0, false, Duration::ZERO);
            wait(&mut other, 8_000);
        }
        let mut world = steady(4);
        world.hosts[3].stays_powered_off = true;
        wait(&mut world, 12_000);
        assert!(other.zookeeper.term.term > world.zookeeper.term.term);

        (0..3).for_each(|host| world.kill(host, false, Duration::from_secs(30)));
        world.bring_stranger(3, other.hosts.remove(0).machine.disk);
        wait(&mut world, 29_000);
        assert!(
            world.hosts[3].machine.memory().is_some() && !world.is_in_roster(3),
            "seed {seed}"
        );

        wait(&mut world, 20_000);
        assert!((0..4).all(|host| world.has_grant(host)), "seed {seed}");
    }
}

//! Scripted faults for the known risks of the design. With all rules no run has a violation. If the rule that
//! covers a risk can be switched off, the same faults cause a violation without it.
//! Guarantee 1.

use std::time::Duration;

use weir_coord_core::rules::Mutation;
use weir_model::PolicyVersion;
use weir_sim::{
    load::Pattern,
    mutation::{Defect, KernelFault},
    settings::Settings,
    world::World,
};

fn world(seed: u64, nodes: usize, pattern: Pattern, broken: Option<Defect>) -> World {
    World::new(Settings {
        pattern: Some(pattern),
        broken,
        ..Settings::calm(seed, nodes, 600)
    })
}

/// Returns a host that does not lead.
fn other(world: &World) -> usize {
    let leader = world.leader().expect("a host leads");
    (leader + 1) % world.hosts.len()
}

/// Asserts that a scenario has no violation with all rules, and at least one without this rule.
fn assert_rule_is_needed(broken: Defect, seeds: u64, trap: impl Fn(u64, Option<Defect>) -> World) {
    for seed in 1..=seeds {
        trap(seed, None).assert_kept();
    }
    let is_found = |seed| trap(seed, Some(broken)).oracle.violation.is_some();
    assert!((1..=seeds).any(is_found), "{} is not found", broken.name());
}

const fn rule(mutation: Mutation) -> Defect {
    Defect::Rule(mutation)
}

#[test]
fn a_burst_must_expire_with_its_lease() {
    let broken = Defect::Kernel(KernelFault::BurstOutlivesLease);
    let scenario = weir_sim::directed::scenario(broken).expect("the rule has a scripted run");
    assert_rule_is_needed(broken, 5, scenario);
}

#[test]
fn renewed_grants_do_not_refill_buckets() {
    let trap = |seed, broken| {
        let mut world = world(seed, 5, Pattern::Moving, broken);
        world.run_until_ms(12_000);
        world
    };
    assert_rule_is_needed(Defect::Kernel(KernelFault::GrantRefills), 2, trap);
}

/// A leader that is cut off with one host keeps proposing to it, but cannot commit.
#[test]
fn proposals_do_not_renew_leases() {
    let trap = |seed, broken| {
        let mut world = world(seed, 7, Pattern::Steady, broken);
        world.run_until_ms(10_000);
        let leader = world.leader().expect("a host leads");
        let with = other(&world);
        world.isolate(&[leader, with], 25_000);
        world.run_until_ms(20_000);
        world
    };
    assert_rule_is_needed(rule(Mutation::RenewAtPropose), 3, trap);
}

/// The voters change, and the next leader dies right after it has taken over.
#[test]
fn voters_before_an_interrupted_take_over_are_asked_too() {
    let trap = |seed, broken| {
        let mut world = world(seed, 7, Pattern::Skewed, broken);
        world.run_until_ms(3_000 + 40 * seed);
        // Kill one leader after the other while voters are still being chosen.
        for _ in 0..6 {
            if let Some(leader) = world.leader() {
                world.kill(leader, false, Duration::from_secs(4));
            }
            world.run_until_ms(world.elapsed_ms() + 560);
        }
        world.run_until_ms(14_000);
        world
    };
    for seed in 1..=40 {
        trap(seed, None).assert_kept();
    }
}

/// A policy halves a budget and cuts floors while a host is unreachable. The old budget applies until that
/// host is back.
#[test]
fn a_cut_is_complete_only_after_every_host_acknowledged_it() {
    let trap = |seed, broken| {
        let mut world = world(seed, 7, Pattern::Steady, broken);
        world.settings.policies = true;
        world.activates_at_once = seed % 2 == 0;
        world.run_until_ms(8_000);
        world.write_policy();
        world.run_until_ms(11_000);
        let cut_off = other(&world);
        world.isolate(&[cut_off], 20_000);
        world.run_until_ms(11_100);
        world.write_policy();
        world.run_until_ms(19_000);
        world
    };
    assert_rule_is_needed(rule(Mutation::CutUnacknowledged), 4, |seed, broken| {
        let mut world = trap(seed, broken);
        if broken.is_none() {
            let leader = world.leader().expect("a host leads");
            let daemon = world.hosts[leader]
                .daemon
                .as_ref()
                .expect("its daemon runs");
            let leads = daemon.member.leader().expect("the daemon leads");
            assert_eq!(leads.policy_version(), PolicyVersion(3));
            assert_eq!(
                leads.pending().count(),
                1,
                "only the unreachable host is pending"
            );
            assert!(!leads.is_promised(world.policy.limits[0].id));
        }
        world.run_until_ms(30_000);
        if broken.is_none() {
            assert_eq!(
                world.oracle.cuts, 3,
                "all cuts are complete after the partition"
            );
        }
        world
    });
}

/// Without faults a cut is complete one lease after its policy is active.
#[test]
fn a_cut_is_complete_within_a_lease() {
    for seed in 1..=10 {
        let mut world = world(seed, 9, Pattern::Steady, None);
        world.settings.policies = true;
        world.activates_at_once = seed % 2 == 0;
        world.run_until_ms(8_000);
        world.write_policy();
        world.run_until_ms(10_000);
        world.write_policy();
        world.run_until_ms(12_000);
        world.assert_kept();
        assert_eq!(world.oracle.cuts, 3, "seed {seed}");
        world.run_until_ms(20_000);
        world.assert_kept();
    }
}

/// The leader dies around the moment at which a new member is written to the roster.
/// Guarantee 2.
#[test]
fn a_join_just_before_a_take_over_is_reckoned_with() {
    let trap = |seed, broken| {
        let mut world = world(seed, 5, Pattern::Steady, broken);
        // The second policy has larger floors.
        world.settings.policies = true;
        world.activates_at_once = true;
        world.run_until_ms(6_000);
        world.write_policy();
        world.run_until_ms(8_000);
        let newcomer = other(&world);
        world.removals.insert(newcomer, false);
        while world.is_in_roster(newcomer) {
            world.run_until_ms(world.elapsed_ms() + 1);
            assert!(world.elapsed_ms() < 12_000, "the host is still a member");
        }
        world.run_until_ms(10_000);
        world.kill(newcomer, false, Duration::from_millis(50));
        while !world.is_in_roster(newcomer) {
            world.run_until_ms(world.elapsed_ms() + 1);
            assert!(
                world.elapsed_ms() < 14_000,
                "the host is not a member again"
            );
            if world.oracle.violation.is_some() {
                return world;
            }
        }
        let leader = world.leader().expect("a host leads");
        if leader != newcomer {
            world.kill(leader, seed % 2 == 0, Duration::from_secs(5));
        }
        world.run_until_ms(20_000);
        world
    };
    for mutation in [Mutation::AdmitWithoutRoom, Mutation::AdmitBeforeCommitted] {
        assert_rule_is_needed(rule(mutation), 12, trap);
    }
}

/// The operator removes an unreachable host. Its floors stay reserved until it is back and has given them up.
#[test]
fn a_running_node_is_removed_after_it_gave_up_its_floors() {
    let trap = |seed, broken| {
        let mut world = world(seed, 5, Pattern::Steady, broken);
        world.settings.policies = true;
        world.activates_at_once = true;
        world.run_until_ms(6_000);
        world.write_policy();
        world.run_until_ms(9_000);
        let leaves = other(&world);
        world.isolate(&[leaves], 18_000);
        world.removals.insert(leaves, false);
        world.run_until_ms(17_000);
        if broken.is_none() {
            assert!(
                world.is_in_roster(leaves),
                "the host is a member until it is back"
            );
            assert!(world.rate(0, leaves) > 0.0, "the host keeps its floor");
            world.run_until_ms(22_000);
            assert!(
                !world.is_in_roster(leaves),
                "the host has given up its floors"
            );
            assert!(world.rate(0, leaves) == 0.0, "the host holds no grant");
        }
        world
    };
    assert_rule_is_needed(rule(Mutation::RemoveUnacknowledged), 3, trap);
}

/// The operator marks two of three voters as powered off, and the fleet continues.
#[test]
fn a_fleet_continues_after_its_lost_voters_are_marked_as_powered_off() {
    for seed in 1..=5 {
        let mut world = world(seed, 3, Pattern::Steady, None);
        world.run_until_ms(8_000);
        let leader = world.leader().expect("a host leads");
        let lost = [leader, (leader + 1) % 3];
        for host in lost {
            world.kill(host, true, Duration::from_secs(1_000));
            world.hosts[host].is_powered = false;
        }
        world.run_until_ms(16_000);
        let survivor = (leader + 2) % 3;
        assert_eq!(world.leader(), None, "one of three voters is no majority");
        for host in lost {
            world.removals.insert(host, true);
        }
        world.run_until_ms(30_000);
        world.assert_kept();
        assert_eq!(world.leader(), Some(survivor));
        assert_eq!(world.zookeeper.roster.members.len(), 1);
        assert!(
            world.rate(0, survivor) > 2_900.0,
            "{}",
            world.rate(0, survivor)
        );
    }
}

/// ZooKeeper returns to an older state of the term, the roster and the candidates.
#[test]
fn zookeeper_restored_from_a_backup_breaks_no_promise() {
    for seed in 1..=10 {
        let mut world = world(seed, 5, Pattern::Steady, None);
        world.run_until_ms(7_000);
        let backup = world.zookeeper.clone();
        let leader = world.leader().expect("a host leads");
        world.kill(leader, false, Duration::from_secs(2));
        world.run_until_ms(14_000);
        world.zookeeper = backup;
        world.notify_watchers();
        let killed = world.leader().unwrap_or(0);
        world.kill(killed, false, Duration::from_secs(2));
        world.run_until_ms(30_000);
        world.assert_kept();
    }
}

/// A daemon is paused between any two of its steps, for longer than a lease.
#[test]
fn a_grant_that_outwaits_its_lease_is_expired_on_installation() {
    let trap = |seed, broken| {
        // Only a host that still has the traffic for its former share shows the difference.
        let mut world = world(seed, 5, Pattern::Skewed, broken);
        world.run_until_ms(9_000);
        let stopped = other(&world);
        world.run_until_ms(9_000 + 13 * seed);
        // Messages to the host arrive after the pause.
        let until = world.instant(13_000);
        world.network.hold(stopped, until);
        world.run_until_ms(16_000);
        world
    };
    assert_rule_is_needed(rule(Mutation::AnchorAtReceipt), 40, trap);
}

/// A host becomes unreachable right after a commit. Its lease must end before the leader counts it as ended.
#[test]
fn a_lease_starts_at_a_timestamp_that_the_leader_received() {
    let trap = |seed, broken| {
        // Only a host whose tick is well before the leader's shows the difference.
        let mut world = world(seed, 5, Pattern::Moving, broken);
        world.run_until_ms(9_000);
        let cut_off = other(&world);
        world.run_until_ms(9_000 + 7 * seed);
        world.isolate(&[cut_off], 20_000);
        world.run_until_ms(13_000);
        world
    };
    assert_rule_is_needed(rule(Mutation::AnchorAtAcknowledgement), 40, trap);
}

/// A time service makes the leader's clock 8 % fast, and the host with nearly the whole budget is cut off.
/// Other hosts must not get its share before its lease has ended.
#[test]
fn a_leader_with_a_fast_clock_waits_long_enough() {
    assert_rule_is_needed(Defect::UnwatchedClock, 10, |seed, broken| {
        let mut world = world(seed, 5, Pattern::Steady, broken);
        world.run_until_ms(6_000);
        let host = other(&world);
        (0..5).for_each(|other| world.loads[0].set_demand(other, 0.0));
        world.loads[0].set_demand(host, 5_000.0);
        let begin = 9_000 + 13 * seed;
        world.run_until_ms(begin);
        let leader = world.leader().expect("a host leads");
        world.correct_clock(leader, 80_000);
        world.isolate(&[host], begin + 10_000);
        (0..5).for_each(|other| world.loads[0].set_demand(other, 5_000.0));
        // The leader's own buckets fill too fast, which this test does not cover.
        for load in &mut world.loads {
            load.set_demand(leader, 0.0);
        }
        world.run_until_ms(begin + 10_000);
        world
    });
}

/// One packet a second for ten minutes, on a host with five renewals a second: the limit admits its full rate
/// and no more.
#[test]
fn a_very_slow_limit_does_not_starve() {
    let mut world = World::new(Settings {
        pattern: Some(Pattern::Steady),
        slow: true,
        ..Settings::calm(1, 1, 6_600)
    });
    world.run_until_ms(10_000);
    let before = world.admitted(2);
    world.run_until_ms(610_000);
    world.assert_kept();
    let admitted = world.admitted(2) - before;
    assert!((585..=602).contains(&admitted), "{admitted} of 600");
}

/// Each scripted run has no violation with all rules, and one without its rule.
#[test]
fn directed_runs_find_each_broken_rule() {
    // The tests of floods play theirs with fewer seeds, since they send single packets.
    for broken in Defect::all().into_iter().filter(|one| !one.needs_floods()) {
        if let Some(scenario) = weir_sim::directed::scenario(broken) {
            assert_rule_is_needed(broken, 30, scenario);
        }
    }
}

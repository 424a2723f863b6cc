//! Servers without a fleet, under load and faults. Each test prints its seeds, so a failure shows the last one.

use weir_gate_core::{Charge, GateId, Limit, Phase, Verdict};
use weir_sim::peers::{Event, Network, Trial, hit};

const DAY_S: u64 = 86_400;

fn window(quota: u32, seconds: u64) -> Limit {
    Limit::Window {
        seconds: seconds.try_into().expect("it is not zero"),
        quota,
    }
}

fn bucket(tokens_per_second: u32, burst: u32) -> Limit {
    Limit::Bucket {
        seconds: 1.try_into().expect("it is not zero"),
        tokens: u64::from(tokens_per_second)
            .try_into()
            .expect("it is not zero"),
        burst,
    }
}

fn networks(seeds: u64, servers: usize) -> impl Iterator<Item = (u64, Network)> {
    (0..seeds).map(move |seed| {
        println!("seed {seed}");
        (seed, Network::new(seed, servers))
    })
}

/// Sends a charge to random ones of the servers, at a rate and for a time.
fn offer(network: &mut Network, to: &[GateId], charge: Charge, per_s: u64, ms: u64) {
    for step in 0..ms {
        for _ in step * per_s / 1_000..(step + 1) * per_s / 1_000 {
            let member = network.pick(to);
            network.charge(member, charge);
        }
        network.run(1);
    }
}

#[test]
fn orderly_events_leave_each_quota_exact() {
    for (_, network) in networks(4, 3) {
        let report = Trial::new(network).play(&Event::ORDERLY, 300);
        assert_eq!((report.violation, report.inexact), (None, 0));
    }
}

#[test]
fn failures_stay_within_their_bounds() {
    let mut unplayed = Event::ALL.to_vec();
    for (_, network) in networks(10, 3) {
        let report = Trial::new(network).play(&Event::ALL, 400);
        assert_eq!(report.violation, None, "{:?}", report.events);
        unplayed.retain(|event| report.events.iter().all(|(_, played)| played != event));
    }
    assert_eq!(unplayed, []);
}

fn with_three_servers(mut network: Network) -> Network {
    for _ in 0..3 {
        let member = network.start();
        network.run(10);
        network.enter(member, Phase::Active);
    }
    network
}

#[test]
fn the_bounds_detect_lost_copies() {
    for event in [Event::Kill, Event::Hang] {
        let mut network = with_three_servers(Network::new(1, 0));
        network.loses_copies = true;
        let report = Trial::new(network).play(&[event], 60);
        assert!(report.violation.unwrap().contains("a customer"));
    }
}

#[test]
fn a_former_backup_drops_its_copy_and_a_lowered_count_reaches_the_present_one() {
    for (_, mut network) in networks(5, 2) {
        let caller = network.members()[0];
        let charges: Vec<_> = (0..200).map(|key| hit(key, window(5, DAY_S))).collect();
        for &charge in &charges {
            network.charge(caller, charge.with_hits(4));
        }
        let new = network.start();
        network.run(200);
        network.enter(new, Phase::Active);
        network.run(12_000);
        assert_eq!(network.sum(|statistics| statistics.keys_copied), 200);
        for &charge in &charges {
            network.charge(caller, charge.with_hits(-3));
        }
        network.run(200);
        network.kill(new);
        network.run(20);
        assert!(
            charges
                .iter()
                .all(|&charge| network.count(caller, charge) == 1)
        );
    }
}

#[test]
fn partitions_are_spread_over_the_servers() {
    for (_, network) in networks(20, 3) {
        assert!(network.has_one_owner_for_each_partition());
        for member in network.members() {
            let partitions = network.statistics(member).partitions;
            assert!((55..=115).contains(&partitions), "{partitions}");
        }
    }
}

#[test]
fn of_800_a_second_500_are_admitted() {
    for limit in [window(500, 1), bucket(500, 500)] {
        for (seed, mut network) in networks(3, 3) {
            let all = network.members();
            offer(&mut network, &all, hit(seed, limit), 800, 60_000);
            network.run(20);
            assert_eq!(network.outcomes.len(), 48_000);
            let admitted = network.admitted();
            assert!((29_100..=33_000).contains(&admitted), "{admitted}");
        }
    }
}

#[test]
fn five_a_day_are_exact() {
    for (seed, mut network) in networks(100, 3) {
        let (all, per_s) = (network.members(), [10, 1_000, 100_000][seed as usize % 3]);
        offer(
            &mut network,
            &all,
            hit(seed, window(5, DAY_S)),
            per_s,
            100_000 / per_s,
        );
        network.run(20);
        assert_eq!((network.outcomes.len(), network.admitted()), (100, 5));
    }
}

#[test]
fn a_large_quota_is_kept_within_its_tolerance() {
    for (seed, mut network) in networks(60, 3) {
        let (all, quota) = (network.members(), [30, 100, 5_000][seed as usize % 3]);
        let charge = hit(seed, window(quota, [60, DAY_S][seed as usize % 2]));
        offer(&mut network, &all, charge, 2_000, 3_000);
        // Recent answers grow old, but no server admits a request in advance again.
        offer(&mut network, &all, charge, 1, 10_000);
        let admitted = network.admitted() as u32;
        assert!(
            (quota * 97 / 100..=quota * 110 / 100).contains(&admitted),
            "{admitted} of {quota}"
        );
    }
}

#[test]
fn the_first_request_of_a_large_limit_with_a_short_window_does_not_wait() {
    for (seed, mut network) in networks(10, 3) {
        let (all, charge) = (network.members(), hit(seed, window(30, 60)));
        all.iter()
            .for_each(|&member| network.charge(member, charge));
        assert_eq!((network.admitted(), network.waited), (3, 0));
        network.run(10);
        assert_eq!(network.count(all[0], charge), 3);
    }
}

#[test]
fn old_and_new_servers_know_a_used_up_quota_after_its_partition_has_moved() {
    for (seed, mut network) in networks(30, 1) {
        let seconds = [3_600, DAY_S, 30 * DAY_S][seed as usize % 3];
        let charge = hit(seed, window(1_000, seconds));
        network.charge(network.members()[0], charge.with_hits(1_000));
        for _ in 0..2 {
            let member = network.start();
            network.run(10);
            network.enter(member, Phase::Active);
        }
        network.run(2_000);
        for member in network.members() {
            network.charge(member, charge);
        }
        network.run(20);
        assert_eq!((network.outcomes.len(), network.admitted()), (4, 1));
    }
}

#[test]
fn blocks_spare_most_hops_and_unused_tokens_return() {
    for (seed, mut network) in networks(10, 3) {
        let (all, charge) = (network.members(), hit(seed, window(1_000_000, DAY_S)));
        // In one run, rare keys have taken the room for recent answers.
        for rare in (100..30_000).filter(|_| seed == 0) {
            for &member in &all {
                network.charge(member, hit(rare, charge.limit));
            }
            network.run(u64::from(rare % 100 == 0));
        }
        network.run(20);
        network.outcomes.clear();
        network.waited = 0;
        offer(&mut network, &all, charge, 5_000, 2_000);
        network.run(500);
        assert_eq!(network.admitted(), 10_000);
        assert!(network.waited < 1_000, "{}", network.waited);
        assert_eq!(network.count(all[0], charge), 10_000);
    }
}

#[test]
fn over_is_repeated_for_a_second_and_for_the_same_numbers() {
    for (seed, mut network) in networks(10, 2) {
        let charge = hit(seed, window(1, DAY_S));
        network.charge(network.members()[0], charge);
        network.run(10);
        let caller = network.others(network.owner())[0];
        let mut verdict = |charge, pause_ms| {
            network.charge(caller, charge);
            network.run(pause_ms);
            network.outcomes.pop().unwrap().1.verdict
        };
        assert_eq!(verdict(charge, 999), Verdict::Over);
        assert_eq!(verdict(charge, 1), Verdict::OverCached);
        assert_eq!(verdict(charge, 10), Verdict::Over);
        assert_eq!(verdict(charge.with_hits(-3), 10), Verdict::Within);
        assert_eq!(verdict(charge, 10), Verdict::Within);
        assert_eq!(verdict(charge, 10), Verdict::Over);
        assert_eq!(verdict(hit(seed, window(3, DAY_S)), 10), Verdict::Within);
    }
}

#[test]
fn a_killed_owner_costs_one_limit_at_most() {
    for (seed, mut network) in networks(100, 3) {
        let (all, charge) = (network.members(), hit(seed, window(5, DAY_S)));
        network.charge(all[0], charge);
        network.run(10);
        let (owner, before_ms) = (network.owner(), network.random(20));
        let callers = network.others(owner);
        offer(&mut network, &callers, charge, 1_000, before_ms);
        network.kill(owner);
        offer(&mut network, &callers, charge, 50, 2_000);
        network.run(20);
        assert_eq!(network.outcomes.len() as u64, 101 + before_ms);
        assert!(
            (5..=10).contains(&network.admitted()),
            "{}",
            network.admitted()
        );
        assert!(network.has_one_owner_for_each_partition());
    }
}

#[test]
fn without_an_owner_each_server_admits_its_share_and_pays_afterwards() {
    for (seed, mut network) in networks(40, 3) {
        let (all, charge) = (network.members(), hit(seed, window(29, DAY_S)));
        network.charge(all[0], charge);
        network.run(110);
        let owner = network.owner();
        let callers = network.others(owner);
        network.freeze(owner, true);
        // Some of the requests time out, and later ones are not sent any more.
        offer(&mut network, &callers, charge, 10, 1_000);
        let failed = network.sum(|statistics| statistics.failed);
        offer(&mut network, &callers, charge, 100, 1_000);
        network.run(20);
        assert_eq!(network.admitted(), 1 + 2 * 9);
        assert!(network.sum(|statistics| statistics.failed) <= failed + 4);
        if seed % 2 == 0 {
            network.kill(owner);
        } else {
            network.freeze(owner, false);
        }
        network.run(300);
        assert_eq!(network.count(callers[0], charge), 1 + 2 * 9);
    }
}

#[test]
fn a_rolling_restart_loses_no_count_and_refuses_nothing() {
    const KEYS: u64 = 500;
    for (_, mut network) in networks(30, 3) {
        let mut sent = 0;
        // Each request counts at its owner, and the last one for each key uses the quota up.
        let charge = |number| hit(number % KEYS, window(20, DAY_S));
        let mut load = |network: &mut Network, to: &[GateId], ms| {
            for _ in 0..ms {
                let member = network.pick(to);
                network.charge(member, charge(sent));
                network.run(1);
                sent += 1;
            }
            sent
        };
        for old in network.members() {
            let rest = network.others(old);
            load(&mut network, &rest, 20);
            network.enter(old, Phase::Leaving);
            while !network.has_left(old) {
                load(&mut network, &rest, 1);
            }
            load(&mut network, &rest, 100);
            network.kill(old);
            let new = network.start();
            load(&mut network, &rest, 10);
            network.enter(new, Phase::Active);
            // The next server may stop while this one still receives its partitions.
            let (all, ms) = (network.members(), network.random(1_000));
            load(&mut network, &all, ms);
        }
        let all = network.members();
        let left = 20 * KEYS - load(&mut network, &all, 0);
        load(&mut network, &all, left);
        network.run(20);
        assert_eq!(network.admitted() as u64, 20 * KEYS);
        assert_eq!(network.sum(|statistics| statistics.without_owner), 0);
        assert!((0..KEYS).all(|number| network.count(all[0], charge(number)) == 20));
    }
}

#[test]
fn unused_tokens_return_after_a_hand_over() {
    for (seed, mut network) in networks(30, 3) {
        let (all, charge) = (network.members(), hit(seed, window(1_000_000, DAY_S)));
        offer(&mut network, &all, charge, 1_000, 300);
        let owner = network.owner();
        network.enter(owner, Phase::Leaving);
        let callers = network.others(owner);
        offer(&mut network, &callers, charge, 1_000, 50);
        network.run(1_000);
        network.kill(owner);
        assert_eq!(network.count(callers[0], charge), 350);
    }
}

#[test]
fn a_bucket_keeps_its_level_in_a_hand_over() {
    for (seed, mut network) in networks(10, 2) {
        let charge = hit(seed, bucket(1, 9));
        network.charge(network.members()[0], charge.with_hits(9));
        network.run(10);
        let owner = network.owner();
        network.enter(owner, Phase::Leaving);
        network.run(2_000);
        network.kill(owner);
        assert_eq!(network.count(network.members()[0], charge), 7);
    }
}

#[test]
fn a_divided_network_admits_the_limit_on_each_side_and_keeps_the_higher_count() {
    for (seed, mut network) in networks(20, 2) {
        let (all, charge) = (network.members(), hit(seed, window(5, DAY_S)));
        network.cut(all[0], all[1]);
        network.run(10);
        offer(&mut network, &all[..1], charge, 1_000, 40);
        offer(&mut network, &all[1..], charge, 1_000, 60);
        assert_eq!(network.admitted(), 10);
        network.link(all[0], all[1]);
        network.run(2_000);
        assert!(network.has_one_owner_for_each_partition());
        assert_eq!(network.count(all[0], charge), 60);
    }
}

#[test]
fn after_random_faults_each_request_is_answered_and_counting_is_exact_again() {
    for (seed, mut network) in networks(60, 4) {
        let mut offered = 0;
        for round in 0..20 {
            let all = network.members();
            let one = network.pick(&all);
            let rest = network.others(one);
            let (other, fault) = (network.pick(&rest), network.random(4));
            match fault {
                0 => drop(network.kill(one)),
                1 => network.enter(one, Phase::Leaving),
                2 => network.freeze(one, true),
                _ => network.cut(one, other),
            }
            let ms = network.random(100);
            offer(
                &mut network,
                &rest,
                hit(round % 3, window(500, 1)),
                1_000,
                ms,
            );
            offered += ms as usize;
            network.run(20);
            match fault {
                0 | 1 => {
                    network.kill(one);
                    let new = network.start();
                    network.enter(new, Phase::Active);
                }
                2 => network.freeze(one, false),
                _ => network.link(one, other),
            }
        }
        network.run(2_000);
        assert_eq!(network.outcomes.len(), offered);
        assert!(network.has_one_owner_for_each_partition());
        let (all, admitted) = (network.members(), network.admitted());
        offer(&mut network, &all, hit(seed, window(5, DAY_S)), 1_000, 100);
        assert_eq!(network.admitted() - admitted, 5);
        all.iter()
            .for_each(|&member| network.engine(member).check_invariants());
    }
}

#[test]
fn shadow_keys_give_way_to_the_counters_of_a_killed_server() {
    let mut network = Network::new(1, 0);
    network.max_keys = 150;
    let mut network = with_three_servers(network);
    network.run(2_000);
    let all = network.members();
    let in_group = |number, group| {
        let mut charge = hit(number, window(5, DAY_S));
        charge.key.0[1] = group;
        Charge {
            is_shadow: group == 0,
            ..charge
        }
    };
    let enforced = (0..500).map(|number| in_group(number, 1 + number % 2));
    for charge in (0..1_000)
        .map(|number| in_group(number, 0))
        .chain(enforced.clone())
    {
        network.charge(all[0], charge);
        network.run(1);
    }
    network.run(200);
    network.kill(all[1]);
    network.run(200);
    for charge in enforced {
        assert_eq!(network.count(all[0], charge), 1);
    }
}

#[test]
fn a_server_that_wakes_admits_only_the_tolerance_of_a_large_quota() {
    for (seed, mut network) in networks(6, 3) {
        let (all, charge) = (network.members(), hit(seed, window(1_000, DAY_S)));
        network.freeze(all[0], true);
        network.run(2_000);
        for &other in &all[1..] {
            network.cut(all[0], other);
        }
        offer(&mut network, &all[1..], charge, 1_000, 1_500);
        network.freeze(all[0], false);
        offer(&mut network, &all[..1], charge, 10_000, 100);
        let admitted = network.admitted();
        assert!((970..=1_100).contains(&admitted), "{admitted}");
    }
}

//! Keyed limits and an elastic one: single keys as their receivers see them.

use weir_coord_core::rules::Mutation;
use weir_model::hot::MAX_HOT_KEYS_PER_LIMIT;
use weir_sim::{
    directed::measure_debt,
    directed::scenario,
    load::Pattern,
    mutation::Defect,
    mutations::find_broken_rule,
    run::{Summary, play_all},
    settings::Settings,
    source::{Spread, source},
    world::World,
};

const THREADS: usize = 2;

fn with_keys(settings: Settings) -> Settings {
    Settings {
        keys: true,
        ..settings
    }
}

/// Returns the admitted tokens a second of one source, measured over `seconds`.
fn rate(world: &mut World, source: usize, seconds: u64) -> f64 {
    let before = world.sources[source].admitted;
    world.run_until_ms(world.elapsed_ms() + 1_000 * seconds);
    (world.sources[source].admitted - before) as f64 / seconds as f64
}

#[test]
fn every_key_gets_its_rate_and_no_more() {
    let mut world = World::new(with_keys(Settings::calm(1, 5, 600)));
    world.run_until_ms(10_000);
    let strict = 500.0;
    let elastic = 1_000.0;
    for (source, least, most) in [
        // One host: the half for hot keys, and its unleased share of the other half.
        (0, 0.59 * strict, 0.61 * strict),
        (1, 0.98 * strict, strict),
        // Below every host's unleased share.
        (2, 0.39 * strict, 0.41 * strict),
        (5, 0.97 * elastic, 1.1 * elastic),
        (6, 0.97 * elastic, 1.1 * elastic),
        (7, 0.39 * elastic, 0.41 * elastic),
    ] {
        let rate = rate(&mut world, source, 5);
        world.assert_kept();
        assert!((least..=most).contains(&rate), "source {source}: {rate}");
    }
}

/// Guarantee 1.
#[test]
fn no_key_is_above_its_limit_whatever_happens() {
    for (nodes, seeds) in [(3, 40), (5, 60), (12, 20)] {
        let settings = with_keys(Settings::rough(1, nodes, 600));
        let outcomes = play_all(&settings, seeds, THREADS, |outcome| {
            if let Some(violation) = &outcome.violation {
                eprintln!("{nodes} hosts, seed {}: {violation}", outcome.seed);
            }
        });
        assert_eq!(Summary::of(&outcomes).violations, 0, "{nodes} hosts");
    }
}

/// Hosts are removed and others take their slots, so a former member must not enforce an unleased share. Some
/// hosts also keep an old policy while the new one has room for more members.
/// Guarantee 1.
#[test]
fn no_key_is_above_its_limit_while_hosts_take_places_of_others() {
    let fleets = [(3, 1, 40), (5, 2, 40), (8, 4, 40)];
    let fleets = fleets
        .into_iter()
        .flat_map(|fleet| [(fleet, false), (fleet, true)]);
    for ((nodes, spares, seeds), has_room_later) in fleets {
        let settings = Settings {
            spares,
            has_room_later,
            ..with_keys(Settings::rough(1, nodes, 600))
        };
        let outcomes = play_all(&settings, seeds, THREADS, |outcome| {
            if let Some(violation) = &outcome.violation {
                eprintln!("{nodes} hosts, seed {}: {violation}", outcome.seed);
            }
        });
        let removals: u64 = outcomes.iter().map(|outcome| outcome.faults.removals).sum();
        assert!(removals > seeds / 2, "{removals} removals");
        assert_eq!(Summary::of(&outcomes).violations, 0, "{nodes} hosts");
    }
}

/// In these runs the first member is declared powered off before the fleet has recorded its capacity.
/// Guarantee 8.
#[test]
fn a_last_member_without_power_keeps_no_host_out() {
    for seed in [138, 284] {
        let settings = Settings {
            gates: 5,
            ..with_keys(Settings::rough(seed, 5, 600))
        };
        let outcomes = play_all(&settings, 1, THREADS, |_| {});
        assert_eq!(outcomes[0].violation, None, "seed {seed}");
    }
}

/// Measures debt and repayment after demand has grown tenfold.
/// Guarantee 1.
#[test]
fn ten_times_the_demand_is_lent_a_tenth_of_a_second_and_paid_back() {
    for (number, name) in [(3, "elastic"), (0, "strict")] {
        for everywhere in [true, false] {
            let mut world = World::new(Settings {
                pattern: Some(Pattern::Steady),
                ..with_keys(Settings::calm(1, 10, 600))
            });
            let debt = measure_debt(&mut world, number, everywhere);
            world.assert_kept();
            println!(
                "{name}, {}: {:.4} s of budget above rate and burst, repaid after {:?} ms",
                if everywhere {
                    "at every host"
                } else {
                    "at one host"
                },
                debt.excess_s,
                debt.repaid_ms
            );
            if number == 0 {
                assert!(debt.excess_s <= 0.0, "strict: {debt:?}");
            } else {
                assert!(debt.excess_s <= 0.1, "{debt:?}");
                assert!(debt.repaid_ms.is_some_and(|ms| ms <= 1_000), "{debt:?}");
            }
        }
    }
}

/// Before a merge, a sprayed key of an elastic limit has its full rate on every host.
#[test]
fn a_sprayed_elastic_key_is_merged_within_a_second() {
    let mut worst_ms = 0;
    for seed in 1..=20 {
        let mut world = World::new(with_keys(Settings::calm(seed, 10, 600)));
        let sprayed = std::mem::take(&mut world.sources[6].demand);
        world.run_until_ms(9_000 + 17 * seed);
        assert!(!world.is_merged(6));
        world.sources[6].demand = sprayed;
        let begin = world.elapsed_ms();
        while !world.is_merged(6) {
            world.run_until_ms(world.elapsed_ms() + 10);
            assert!(world.elapsed_ms() < begin + 1_000, "seed {seed}");
        }
        worst_ms = worst_ms.max(world.elapsed_ms() - begin);
        let rate = rate(&mut world, 6, 3);
        world.assert_kept();
        assert!((970.0..=1_100.0).contains(&rate), "seed {seed}: {rate}");
    }
    println!("merged within {worst_ms} ms");
}

/// At most 64 keys of a limit are hot. Strict limits hold for all others too.
#[test]
fn more_keys_than_can_be_hot_are_no_way_around_a_limit() {
    let mut world = World::new(with_keys(Settings::calm(3, 5, 600)));
    let limit = world.sources[0].limit.clone();
    world.sources = (1..=80)
        .map(|number| source(&limit, Spread::AllHosts, 3.0, number))
        .collect();
    world.run_until_ms(12_000);
    world.assert_kept();
    let merged = (0..80).filter(|source| world.is_merged(*source)).count();
    assert_eq!(merged, MAX_HOT_KEYS_PER_LIMIT);
}

/// Breaking a rule for keys or elastic limits causes a violation; keeping it does not.
#[test]
fn directed_runs_find_broken_rules_for_keys() {
    for mutation in [
        Mutation::OwnPartKept,
        Mutation::PlacesForgotten,
        Mutation::HotPoolWhole,
        Mutation::HotPageForgotten,
        Mutation::HotKeysUnlearned,
        Mutation::DebtUnpaid,
        Mutation::LentTwice,
    ] {
        let broken = Defect::Rule(mutation);
        let scenario = scenario(broken).expect("the rule has a scripted run");
        for seed in 1..=5 {
            scenario(seed, None).assert_kept();
        }
        println!(
            "{mutation:?}: {}",
            find_broken_rule(mutation).expect("a run finds it")
        );
    }
}

/// A policy changes a limit's units while a host with a grant for a hot key is cut off and still enforces the
/// old policy. The key must not get a second budget.
/// Guarantee 1.
#[test]
fn a_limit_whose_units_change_has_one_budget_for_a_hot_key() {
    for seed in 1..=10 {
        let mut world = World::new(Settings {
            pattern: Some(Pattern::Steady),
            ..with_keys(Settings::calm(seed, 5, 600))
        });
        let limit = world.sources[0].limit.clone();
        world.sources = vec![source(&limit, Spread::AllHosts, 10.0, 1)];
        for _ in 0..2 {
            world.write_policy();
        }
        world.run_until_ms(9_000 + 10 * (seed % 10));
        assert!(world.is_merged(0));
        let leader = world.leader().expect("a host leads");
        let until = world.instant(20_000);
        let cut_off = [(leader + 1) % 5, (leader + 2) % 5].into();
        world.network.cut(cut_off, true, true, until);
        let former = world.hosts[leader].policy();
        world.write_policy();
        world.run_until_ms(14_000);
        let changed = world.hosts[leader].policy();
        let revision = |version| {
            world
                .policies
                .of(version)
                .limit(limit.id)
                .map(|limit| limit.revision)
        };
        assert_ne!(revision(former), revision(changed), "seed {seed}");
        world.assert_kept();
    }
}

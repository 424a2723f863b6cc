//! Scripted runs for rules about keys and elastic limits.

use std::time::Duration;

use crate::{
    limit::SCALE,
    load::Pattern,
    mutation::Defect,
    settings::Settings,
    source::{Source, Spread, source},
    world::World,
};

/// Index of the elastic limit.
pub(super) const ELASTIC: usize = 3;
/// Index of the first keyed limit; keyed limits follow the leased ones.
const STRICT_KEYS: usize = 4;
const ELASTIC_KEYS: usize = 5;

/// A fifth of a tick, in seconds. Counters that arrive once a tick cannot resolve smaller debts.
const DEBT_RESOLUTION_S: f64 = 0.02;

/// Returns a fleet without faults and with only these sources.
fn world(seed: u64, broken: Option<Defect>, sources: impl FnOnce(&World) -> Vec<Source>) -> World {
    let mut world = World::new(Settings {
        pattern: Some(Pattern::Steady),
        keys: true,
        broken,
        ..Settings::calm(seed, 5, 600)
    });
    world.sources = sources(&world);
    world
}

fn spread(world: &World, limit: usize, spread: Spread, parts: f64) -> Vec<Source> {
    let limits = &world.policies.of(world.zookeeper.in_force.version).limits;
    vec![source(&limits[limit], spread, parts, 1)]
}

/// Sends ten times a key's rate to every host.
pub(super) fn many_hosts_one_key(seed: u64, broken: Option<Defect>) -> World {
    let mut world = world(seed, broken, |world| {
        spread(world, STRICT_KEYS, Spread::AllHosts, 10.0)
    });
    world.run_until_ms(12_000);
    world
}

/// Removes a member that cannot reach ZooKeeper from a full fleet, and gives its slot to another host.
pub(super) fn slot_is_reused(seed: u64, broken: Option<Defect>) -> World {
    let mut world = World::new(Settings {
        pattern: Some(Pattern::Steady),
        keys: true,
        spares: 1,
        broken,
        ..Settings::calm(seed, 4, 600)
    });
    world.sources = spread(&world, STRICT_KEYS, Spread::AllHosts, 10.0);
    world.run_until_ms(8_000 + 10 * (seed % 10));
    let leader = world.leader();
    let mut hosts = 0..world.hosts.len();
    let Some(leaving) =
        hosts.find(|host| world.hosts[*host].machine.is_member() && Some(*host) != leader)
    else {
        return world;
    };
    let zookeeper = world.zookeeper_index();
    let until = world.instant(40_000);
    world.network.cut_pair(leaving, zookeeper, until);
    world.removals.insert(leaving, false);
    world.run_until_ms(20_000);
    world
}

/// Cuts a member off in a full fleet, then activates a policy with room for twice as many members. The member
/// still enforces the old policy and gives each key a larger share than the others.
pub(super) fn capacity_grows(seed: u64, broken: Option<Defect>) -> World {
    let mut world = World::new(Settings {
        pattern: Some(Pattern::Steady),
        keys: true,
        spares: 4,
        has_room_later: true,
        broken,
        ..Settings::calm(seed, 8, 600)
    });
    world.activates_at_once = false;
    world.sources = spread(&world, STRICT_KEYS, Spread::AllHosts, 10.0);
    world.run_until_ms(8_000 + 10 * (seed % 10));
    let leader = world.leader();
    let mut hosts = 0..world.hosts.len();
    let Some(cut_off) =
        hosts.find(|host| world.hosts[*host].machine.is_member() && Some(*host) != leader)
    else {
        return world;
    };
    world.isolate(&[cut_off], 40_000);
    world.write_policy();
    world.run_until_ms(25_000);
    world
}

/// Leaves a hot key idle until it is demoted. At that instant two hosts are cut off with their grants for it,
/// and demand returns on all hosts.
pub(super) fn key_becomes_hot_again(seed: u64, broken: Option<Defect>) -> World {
    let mut world = world(seed, broken, |world| {
        spread(world, STRICT_KEYS, Spread::AllHosts, 10.0)
    });
    world.run_until_ms(8_000 + 10 * (seed % 10));
    let demand = std::mem::take(&mut world.sources[0].demand);
    let is_hot = |world: &World| {
        let leader = world
            .leader()
            .and_then(|host| world.hosts[host].daemon.as_ref());
        let leader = leader.and_then(|daemon| daemon.member.leader());
        leader.is_some_and(|leader| leader.hot_keys().next().is_some())
    };
    while is_hot(&world) && world.elapsed_ms() < 30_000 && world.oracle.violation.is_none() {
        world.run_until_ms(world.elapsed_ms() + 1);
    }
    let leader = world.leader().unwrap_or(0);
    let until = world.elapsed_ms() + 10_000;
    world.isolate(&[(leader + 1) % 5, (leader + 2) % 5], until);
    world.sources[0].demand = demand;
    world.run_until_ms(world.elapsed_ms() + 4_000);
    world
}

/// Sprays all hosts below their unleased share for a key, then kills the leader. The next leader must not
/// publish hot keys before it knows them all; otherwise each host would admit the full rate again.
pub(super) fn leader_dies(seed: u64, broken: Option<Defect>) -> World {
    let mut world = world(seed, broken, |world| {
        spread(world, ELASTIC_KEYS, Spread::AllHosts, 4.0)
    });
    world.run_until_ms(9_000 + 13 * seed);
    if !world.is_merged(0) {
        world
            .oracle
            .report_violation("merge", "the key is not hot everywhere".into());
        return world;
    }
    let leader = world.leader().unwrap_or(0);
    world.kill(leader, false, Duration::from_secs(30));
    let rate = SCALE.tokens_per_second(world.sources[0].limit.budget.rate);
    let mut before = world.sources[0].admitted;
    for _ in 0..30 {
        world.run_until_ms(world.elapsed_ms() + 200);
        let admitted = (world.sources[0].admitted - before) as f64 * 5.0;
        before = world.sources[0].admitted;
        // In such a short interval the whole burst may pass too.
        if admitted > 1.1 * rate + 5.0 * 55.0 {
            let details = format!("{admitted} a second of {rate} after the leader's death");
            world
                .oracle
                .report_violation("guarantee 1, of a key", details);
        }
    }
    world
}

/// Debt of a limit after demand has grown tenfold at once.
#[derive(Clone, Copy, Debug)]
pub struct Debt {
    /// Maximum that was admitted above rate and burst, in seconds of budget.
    pub excess_s: f64,
    /// Milliseconds until the debt is below the resolution of 0.02 seconds of budget; `None` if it stays
    /// above.
    pub repaid_ms: Option<u64>,
}

/// Raises demand for the elastic limit from 0.15 to ten times its rate.
pub(super) fn demand_grows_tenfold(seed: u64, broken: Option<Defect>) -> World {
    let mut world = world(seed, broken, |_| Vec::new());
    // The fleet forms under load first.
    world.run_until_ms(9_000);
    let debt = measure_debt(&mut world, ELASTIC, true);
    match debt.repaid_ms {
        Some(ms) if ms <= 1_000 => {}
        other => {
            let details = format!(
                "{:.4} s of budget, repaid after {other:?} ms",
                debt.excess_s
            );
            world.oracle.report_violation("elastic", details);
        }
    }
    world
}

/// Raises demand for one limit tenfold, at every host or at one, and measures the bucket of a receiver that
/// allows for rate and burst but no excess.
pub fn measure_debt(world: &mut World, number: usize, everywhere: bool) -> Debt {
    let limit = world.policy.limits[number].clone();
    let rate = SCALE.tokens_per_second(limit.budget.rate);
    let burst = SCALE.tokens(limit.budget.burst) - SCALE.tokens(limit.elastic_burst());
    let hosts = world.hosts.len();
    for host in 0..hosts {
        world.loads[number].set_demand(host, 0.15 * rate / hosts as f64);
    }
    world.run_until_ms(world.elapsed_ms() + 12_000);
    for host in 0..hosts {
        let demand = if everywhere {
            1.5 * rate / hosts as f64
        } else {
            0.0
        };
        let demand = if host == 0 && !everywhere {
            1.5 * rate
        } else {
            demand
        };
        world.loads[number].set_demand(host, demand);
    }
    let (mut level, mut most, mut repaid_ms, mut peak_ms) = (0.0_f64, 0.0_f64, None, 0);
    let mut before = world.admitted(number);
    for _ in 0..400 {
        world.run_until_ms(world.elapsed_ms() + 10);
        let admitted = world.admitted(number);
        level = (level - rate * 0.01).max(0.0) + (admitted - before) as f64;
        before = admitted;
        let owed = level - burst;
        let now_ms = world.elapsed_ms();
        if owed > most {
            (most, peak_ms, repaid_ms) = (owed, now_ms, None);
        }
        if owed <= rate * DEBT_RESOLUTION_S && repaid_ms.is_none() {
            repaid_ms = Some(now_ms - peak_ms);
        }
    }
    Debt {
        excess_s: most / rate,
        repaid_ms: if most > 0.0 { repaid_ms } else { Some(0) },
    }
}

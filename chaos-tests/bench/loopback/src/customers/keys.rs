//! A fleet with the most API keys and overrides: a new host far from ZooKeeper, revocations, and a backup.

use std::time::Instant;

use anyhow::Result;
use weir_bench_servers::{Checks, peak_memory};
use weir_testkit::{Gate, Node, Ran, Znodes, distant};

use super::{
    Arguments,
    api::{Api, wait_for_status},
    overrides,
};

const MAX_KEYS: u64 = 100_000;
const REVOCATIONS: u64 = 10;

pub(super) fn run(arguments: &Arguments, checks: &mut Checks) -> Result<()> {
    let api = Api::start(arguments);
    let zookeeper = api.fleet.zookeeper.connect_string();
    Znodes::connect(&zookeeper).create_key_table(MAX_KEYS - REVOCATIONS);
    let keys =
        Vec::from_iter((0..REVOCATIONS).map(|number| api.add_key(&format!("revoked-{number}"))));
    api.weir("key add partners surplus")
        .fails_with("there are 100000 keys already");
    overrides::fill(&api.fleet.nodes[0], 100_000)?;

    let begun = Instant::now();
    let node = Node::start(&distant(zookeeper.clone()), "far", "");
    let mut far = Gate::beside(&node, |gate| gate.set_program(&arguments.programs.gate));
    far.wait_until_ready();
    keys.iter()
        .for_each(|key| wait_for_status(&[far.proxy], key, 200));
    checks.show(
        "a new host at 150 ms is ready, s",
        begun.elapsed().as_secs_f64(),
    );

    let mut slowest = [0.0_f64; 2];
    for key in &keys {
        let begun = Instant::now();
        api.weir(&format!("key revoke {key}")).text();
        for (gates, slowest) in [&api.gates()[..], &[far.proxy]]
            .into_iter()
            .zip(&mut slowest)
        {
            wait_for_status(gates, key, 401);
            *slowest = slowest.max(begun.elapsed().as_secs_f64());
        }
    }
    checks.show(
        "a revoked key stops on three near gates, slowest, s",
        slowest[0],
    );
    checks.show("a revoked key stops at 150 ms, slowest, s", slowest[1]);
    checks.show(
        "peak memory of a gate with all keys and overrides, MB",
        peak_memory(far.process.id())? as f64 / 1e6,
    );

    let [other] = Node::fleet(&format!("{zookeeper}/other"));
    let backup = other.path("backup.json").display().to_string();
    for (node, verb) in [(&api.fleet.nodes[0], "backup"), (&other, "restore")] {
        let begun = Instant::now();
        Ran::of(&mut node.weir(&[verb, &backup])).text();
        checks.show(&format!("`weir {verb}`, s"), begun.elapsed().as_secs_f64());
    }
    for kind in ["key", "customer"] {
        let [saved, restored] = [&api.fleet.nodes[0], &other]
            .map(|node| Ran::of(&mut node.weir(&[kind, "list", "--json"])).text());
        checks.guarantee(
            &format!("`weir {kind} list` differs after the restore"),
            f64::from(saved != restored),
            0.0..=0.0,
        );
    }
    Ok(())
}

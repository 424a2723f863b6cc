//! Pipelines of calls on three gates, whose verdicts must be those of single calls on one gate.

use fastrand::Rng;
use futures::future::join_all;
use serde_json::Value;

use super::{
    client::{Redis, encode, file},
    start,
};
use crate::gateway::support::{Gate, until};

/// `send` has three limits, and `sign` shares one of them. Nothing refills during a test.
const SHARED_LIMITS: &str = r#"version = 2
action = [{ name = "send", attributes = ["to", "topic"] }, { name = "sign" }]
limit = [
    { name = "to", actions = ["send"], per = ["to"], rate = "1 requests/h", burst = "3 requests" },
    { name = "topic", actions = ["send"], per = ["topic"], rate = "1 requests/h", burst = "6 requests", reset = true },
    { name = "customer", actions = ["send", "sign"], per = ["customer"], rate = "1 requests/h", burst = "9 requests" },
]
"#;
const ONCE_EACH: (&str, &str) = ("to", "per = 'to'; rate = '1 requests/h'");

async fn three_gates(requests: &str) -> [Gate; 3] {
    let gates = Gate::start_all(Gate::several(requests).map(Gate::with_api)).await;
    let mut redis = Redis::to(&gates[0]).await;
    let peek = |topic| format!("WEIR.PEEK send customer c to t topic {topic}");
    let peeks = Vec::from_iter((0..40).map(peek));
    // An owner grants no slots for a moment if a link was replaced during the start.
    until("all owners admit", async || {
        reasons(&mut redis, &peeks).await == [""; 40]
    })
    .await;
    gates
}

/// Sends commands in one write, and returns the reason of each reply. It is empty for an allowed call.
async fn reasons(redis: &mut Redis, commands: &[String]) -> Vec<Value> {
    let bytes = Vec::from_iter(commands.iter().flat_map(encode));
    redis.send(&bytes).await;
    let replies = redis.replies(commands.len()).await;
    replies.iter().map(|reply| reply[4].clone()).collect()
}

fn random_command(random: &mut Rng, seed: u64) -> String {
    let customer = format!("customer {seed}-{}", random.u8(..2));
    let cost = random.choice([1, 1, 1, 2, 3]).unwrap();
    let to = random.u8(..5);
    let keys = format!("{customer} to {seed}-{to} topic {seed}-{}", random.u8(..3));
    match random.u8(..20) {
        0 => format!("WEIR.RESET send {keys}"),
        1 => format!("WEIR.PEEK send {keys} cost {cost}"),
        2..5 => format!("WEIR.TAKE sign {customer} cost {cost}"),
        5..8 => format!("WEIR.TAKE send {keys} cost {cost} hold 1h"),
        8..10 => format!("WEIR.TAKE send {keys} cost {cost} with_limits 1"),
        _ => format!("WEIR.TAKE send {keys} cost {cost}"),
    }
}

#[tokio::test]
async fn a_pipeline_gets_the_verdicts_of_single_calls() {
    const ROUNDS: u64 = 60;
    let (gates, alone) = tokio::join!(three_gates(SHARED_LIMITS), start(SHARED_LIMITS));
    let mut reference = Redis::to(&alone).await;
    for (round, gate) in (0..ROUNDS).zip(gates.iter().cycle()) {
        let mut redis = Redis::to(gate).await;
        let pipelines = Gate::decided_by_owners(&gates, async |trial| {
            let seed = trial * ROUNDS + round;
            let mut random = Rng::with_seed(seed);
            let mut pipelines = Vec::new();
            for _ in 0..2 {
                let length = random.usize(2..40);
                let commands =
                    Vec::from_iter((0..length).map(|_| random_command(&mut random, seed)));
                let found = reasons(&mut redis, &commands).await;
                pipelines.push((seed, commands, found));
            }
            pipelines
        })
        .await;
        for (seed, commands, found) in pipelines {
            let expected = reasons(&mut reference, &commands).await;
            assert_eq!(found, expected, "seed {seed}: {commands:#?}");
        }
    }
}

#[tokio::test]
async fn refused_calls_cost_a_later_one_no_slot_no_minimum_and_no_block() {
    let limit = "per = 'topic'; rate = '4 requests/day'; burst = '8 requests'";
    let shared = [
        "per = 'topic'; concurrent = '2 requests'".to_owned(),
        format!("{limit}; block_for = '1h'"),
        format!("{limit}; minimum = {{ per = 'customer', part = '50%' }}"),
    ];
    let trials = shared.iter().map(async |shared| {
        let gates = three_gates(&file(&[ONCE_EACH, ("shared", shared)])).await;
        let mut redis = Redis::to(&gates[0]).await;
        for round in 0..12 {
            let found = Gate::decided_by_owners(&gates, async |trial| {
                let keys = format!("{round}-{trial}");
                let take = |to, topic| {
                    format!("WEIR.TAKE send hold 1h customer c to {keys}-{to} topic {keys}-{topic}")
                };
                let first = Vec::from_iter((1..=8).map(|to| take(to, to)));
                let mut found = reasons(&mut redis, &first).await;
                let again = Vec::from_iter((1..=9).map(|to| take(to, 0)));
                found.extend(reasons(&mut redis, &again).await);
                found.extend(reasons(&mut redis, &[take(10, 0)]).await);
                found
            })
            .await;
            let expected = [&[""; 8][..], &["over_limit"; 8], &[""; 2]].concat();
            assert_eq!(found, expected, "{shared}");
        }
    });
    join_all(trials).await;
}

#[tokio::test]
async fn the_slot_of_a_settled_cancelled_or_refused_call_is_free_at_every_gate() {
    let slot = ("slot", "per = 'topic'; concurrent = '1 requests'");
    let gates = three_gates(&file(&[ONCE_EACH, slot])).await;
    let mut clients = join_all(gates.iter().map(Redis::to)).await;
    for topic in 0..9 {
        let refusals = Gate::decided_by_owners(&gates, async |trial| {
            let topic = format!("{topic}-{trial}");
            let mut refusals = Vec::new();
            for turn in 0..20 {
                let take = format!("WEIR.TAKE send hold 1h to {topic}-{turn} topic {topic}");
                let reply = clients[turn % 3].call(&take).await;
                if reply[0] != 1 {
                    refusals.push(reply);
                    continue;
                }
                let verb = if turn % 2 == 0 { "CANCEL" } else { "SETTLE" };
                let end = format!("WEIR.{verb} {}", reply[5].as_str().unwrap());
                clients[turn % 3].expect(&[(&end, "allowed -1")]).await;
                if verb == "SETTLE" {
                    // This call takes the slot too, before the other limit refuses it.
                    let again = clients[(turn + 2) % 3].call(&take).await;
                    refusals.extend((again[3] != "to").then_some(again));
                }
            }
            refusals
        })
        .await;
        assert!(refusals.is_empty(), "{refusals:?}");
    }
}

//! Tests of the engine: one server, and properties. The simulator has those of several servers.

mod alone;
mod apportioning;
mod calendars;
mod detached;
mod gateway;
mod pair;
mod promises;
mod properties;
mod refusals;
mod resets;
mod second_file;
mod shares;
mod strict;

use std::{num::NonZeroU64, time::Duration};

use weir_bucket::mix;
use weir_gate_core::{Charge, Decision, Engine, GateId, Key, Limit, Outcome, Phase, Time};

/// The wall clock at the start of a test: the start of a day.
const START: Duration = Duration::from_secs(20_000 * DAY_S);
const DAY_S: u64 = 86_400;

fn at_ms(ms: u64) -> Time {
    let monotonic = Duration::from_millis(ms);
    Time {
        monotonic,
        unix: START + monotonic,
    }
}

fn window(quota: u32, seconds: u64) -> Limit {
    let seconds = NonZeroU64::new(seconds).expect("a window has a length");
    Limit::Window { seconds, quota }
}

fn bucket(tokens_per_second: u32, burst: u32) -> Limit {
    let tokens = NonZeroU64::new(tokens_per_second.into()).expect("a bucket has a rate");
    Limit::Bucket {
        seconds: NonZeroU64::MIN,
        tokens,
        burst,
    }
}

fn key(limit_name: &str, number: u64) -> Key {
    Key::new(u128::from(mix(number + 1)) << 64, limit_name)
}

/// Returns one hit on a key.
fn hit(number: u64, limit: Limit) -> Charge {
    Charge::new(key("limit", number), limit, 1)
}

/// Returns an engine that owns all partitions.
fn single(max_keys: usize) -> Engine {
    let mut engine = Engine::new(GateId(1), max_keys);
    engine.enter(Phase::Active, at_ms(0));
    engine
}

fn decide(engine: &mut Engine, charge: Charge, now: Time) -> Outcome {
    match engine.charge(charge, now) {
        Decision::Now(outcome) => outcome,
        Decision::Later(_) => panic!("{charge:?} waits for an owner"),
    }
}

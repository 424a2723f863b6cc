//! Clients keep calling while the gate reloads. None may get an error, and no count may be lost.

use std::{
    path::Path,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;
use weir_chaos_arguments::applications::Test;
use weir_testkit::{Process, Ran, wait_until};

use super::{
    PORTS, avoid_midnight,
    client::{Client, Kind},
    manual,
};
use crate::host::{command, gate};

const QUOTA: usize = 1_000_000;
/// Each client with its calls per second, and the pause between its pipelines in milliseconds.
const LOAD: [(Kind, usize, u64); 5] = [
    (Kind::RedisPy, 300, 3),
    (Kind::Ioredis, 300, 3),
    (Kind::NodeRedisOfManual, 300, 3),
    (Kind::Curl, 90, 100),
    (Kind::RedisCli, 10, 50),
];
/// A client that is late catches up with pipelines of at most this length.
const MAX_PIPELINE: usize = 64;

pub(crate) fn run(test: &Test) {
    avoid_midnight();
    manual::write_file("weir.mjs");
    let requests = format!(
        "version = 2
         action = [{{ name = 'count' }}]
         limit = [{{ name = 'all', actions = ['count'], per = ['customer'], quota = '{QUOTA} requests/day' }}]"
    );
    let gate = gate(&requests, &PORTS);
    let reloads = if test.short { 3 } else { 30 };
    let admitted = LOAD.map(|_| AtomicUsize::new(0));
    thread::scope(|scope| {
        let reloader = scope.spawn(|| {
            wait_for_calls(&admitted);
            for _ in 0..reloads {
                reload(&gate);
                wait_for_calls(&admitted);
            }
        });
        let is_over = || reloader.is_finished();
        thread::scope(|scope| {
            for (load, admitted) in LOAD.into_iter().zip(&admitted) {
                scope.spawn(move || call_until(is_over, load, admitted));
            }
        });
    });
}

/// Waits until each client has made the calls of half a second.
fn wait_for_calls(admitted: &[AtomicUsize; LOAD.len()]) {
    let before = admitted.each_ref().map(|count| count.load(Relaxed));
    for (index, (kind, rate, _)) in LOAD.into_iter().enumerate() {
        wait_until(&format!("{kind:?} makes calls"), || {
            admitted[index].load(Relaxed) >= before[index] + rate / 2
        });
    }
}

/// Reloads the gate, and waits until the old process has ended.
fn reload(gate: &Process) {
    let announced = |line: &str| line.parse::<Value>().ok()?["pid"].as_u64();
    let old = gate.log().lines().rev().find_map(announced);
    let old = old.expect("the gate has announced itself");
    Ran::of(command("sh -c").arg(format!("kill -HUP {old}"))).text();
    // Nothing in the sandbox reaps the process, but a zombie has no program.
    wait_until("the old process ends", || {
        !Path::new(&format!("/proc/{old}/exe")).exists()
    });
}

/// Makes calls at a steady rate, and then compares their number with the gate's counter.
fn call_until(
    is_over: impl Fn() -> bool,
    (kind, rate, pause_ms): (Kind, usize, u64),
    admitted: &AtomicUsize,
) {
    let mut client = Client::start(kind, None);
    let take = format!("WEIR.TAKE count customer {kind:?}");
    // redis-cli repeats no command, so each call gets a new process.
    let longest = if kind == Kind::RedisCli {
        1
    } else {
        MAX_PIPELINE
    };
    let begun = Instant::now();
    while !is_over() {
        thread::sleep(Duration::from_millis(pause_ms));
        let due = begun.elapsed().as_millis() as usize * rate / 1000 - admitted.load(Relaxed);
        if due == 0 {
            continue;
        }
        for reply in client.send(&vec![take.as_str(); due.min(longest)]) {
            assert!(reply.starts_with("1,"), "{kind:?}: {reply}");
            admitted.fetch_add(1, Relaxed);
        }
    }
    let rest = client.expect(&take, "1,");
    let (remaining, _) = rest.split_once(',').expect("six values");
    let counted = QUOTA - 1 - remaining.parse::<usize>().expect("a number");
    let admitted = admitted.load(Relaxed);
    println!(
        "{kind:?}: {admitted} admitted and {counted} counted in {:.1?}",
        begun.elapsed()
    );
    assert!(counted >= admitted, "{kind:?} has lost counts");
    // redis-py repeats a whole pipeline, also the commands whose replies it has read.
    assert!(
        counted == admitted || kind == Kind::RedisPy,
        "calls of {kind:?} have counted twice"
    );
}

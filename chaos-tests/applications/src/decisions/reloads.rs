//! Clients keep calling while the gate reloads. None may get an error, and each call must count once.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use weir_chaos_arguments::applications::Test;
use weir_testkit::{Signal, avoid_midnight, end_gate, wait_until};

use super::{
    TOKEN,
    client::{Client, Kind},
    gate,
};

const QUOTA: usize = 1_000_000;
/// Each client with its calls per second, and the pause between its pipelines in milliseconds.
const LOAD: [(Kind, usize, u64); 5] = [
    (Kind::RedisPy, 330, 3),
    (Kind::Ioredis, 330, 3),
    (Kind::NodeRedis, 320, 3),
    (Kind::Curl, 10, 100),
    (Kind::RedisCli, 10, 100),
];
/// A client that is late catches up with pipelines of at most this length.
const MAX_PIPELINE: usize = 64;

pub(crate) fn run(test: &Test) {
    avoid_midnight();
    let requests = format!(
        "version = 2
         action = [{{ name = 'count' }}]
         limit = [{{ name = 'all', actions = ['count'], per = ['customer'], quota = '{QUOTA} requests/day' }}]"
    );
    // The token shows that connections stay authenticated.
    let gate = gate(&requests, Some(TOKEN));
    let reloads = if test.short { 3 } else { 30 };
    let admitted = LOAD.map(|_| AtomicUsize::new(0));
    thread::scope(|scope| {
        let reloader = scope.spawn(|| {
            wait_for_calls(&admitted);
            for _ in 0..reloads {
                end_gate(&gate, Signal::SIGHUP);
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

/// Makes calls at a steady rate, and then compares their number with the gate's counter.
fn call_until(
    is_over: impl Fn() -> bool,
    (kind, rate, pause_ms): (Kind, usize, u64),
    admitted: &AtomicUsize,
) {
    let mut client = Client::start(kind, Some(TOKEN));
    let take = format!("WEIR.TAKE count customer {kind:?}");
    let begun = Instant::now();
    while !is_over() {
        thread::sleep(Duration::from_millis(pause_ms));
        let due = begun.elapsed().as_millis() as usize * rate / 1000 - admitted.load(Relaxed);
        if due == 0 {
            continue;
        }
        for reply in client.send(&vec![take.as_str(); due.min(MAX_PIPELINE)]) {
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
    assert_eq!(counted, admitted, "{kind:?}");
}

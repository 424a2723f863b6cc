//! The instructions of a request whose header is a flag, against those of one whose header is fixed text.
//!
//! The judge and the timers work by the clock. That work grows with the users, so it is measured in a pause before the
//! requests and in one after them. It is taken out, and shown by itself.

use std::{slice, thread, time::Duration};

use anyhow::Result;
use weir_bench_servers::{Checks, callgrind};
use weir_testkit::{Gate, GateLauncher, Shop};

use crate::visitors::{START, Visitors, start};

const REQUESTS: u64 = 30_000;

/// The time in which the events and counts of the last requests reach the judge.
const SETTLING: Duration = Duration::from_secs(6);

/// The time without requests: four looks of the judge.
const PAUSE: Duration = Duration::from_secs(20);

pub(crate) fn run(checks: &mut Checks) -> Result<()> {
    let with_flag = Shop::start().requests_file_with_flag();
    let [base, idle] = instructions(&with_flag.replace("{flag:checkout}", "classic"), false, 10)?;
    checks.show("instructions of a request with a fixed header", base);
    for (case, has_experiment, requests_per_user) in [
        ("a flag", false, 10),
        ("a flag in an experiment, 10 requests a user", true, 10),
        ("a flag in an experiment, only new users", true, 1),
    ] {
        let [request, second] = instructions(&with_flag, has_experiment, requests_per_user)?;
        checks.bar(
            &format!("{case}: instructions added to a request, %"),
            100.0 * (request / base - 1.0),
            ..=5.0,
        );
        checks.show(
            &format!("{case}: millions added to a second"),
            (second - idle) / 1e6,
        );
    }
    Ok(())
}

/// Returns the instructions for a request, and those for a second.
fn instructions(
    requests_file: &str,
    has_experiment: bool,
    requests_per_user: u64,
) -> Result<[f64; 2]> {
    let mut gate = Gate::alone(requests_file, GateLauncher::prepare_for_callgrind);
    let counts = gate.path("counts");
    gate.restart_within(
        &[
            &callgrind::WRAPPER[..],
            &[&callgrind::output_option(&counts)],
        ]
        .concat(),
    );
    if has_experiment {
        start(gate.weir(START), slice::from_ref(&gate));
    }
    let mut visitors = Visitors::new(slice::from_ref(&gate), [0.0; 2]);
    let mut load = |first: u64| {
        for request in first..first + REQUESTS {
            visitors.see_cart(request / requests_per_user);
        }
    };
    load(0);
    thread::sleep(SETTLING);
    let mut counter = callgrind::Counter::start(gate.process.id(), &counts)?;
    let before = idle(&mut counter)?;
    load(REQUESTS);
    thread::sleep(SETTLING);
    let loaded = counter.take()?;
    let per_second = before.midpoint(idle(&mut counter)?);
    Ok([
        (loaded.instructions - loaded.seconds * per_second) / REQUESTS as f64,
        per_second,
    ])
}

/// Returns the instructions for a second without requests.
fn idle(counter: &mut callgrind::Counter<'_>) -> Result<f64> {
    thread::sleep(PAUSE);
    let work = counter.take()?;
    Ok(work.instructions / work.seconds)
}

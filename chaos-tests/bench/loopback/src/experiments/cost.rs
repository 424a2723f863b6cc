//! The instructions of a request whose header is a flag, against those of one whose header is fixed text.
//!
//! The bound is for the worker's thread, which does all that a request waits for. The other threads store the rows and
//! judge. Most of their work goes by the clock, so it is shown for a second.

use std::{slice, thread, time::Duration};

use anyhow::{Context as _, Result};
use weir_bench_servers::{Checks, callgrind};
use weir_testkit::{Gate, GateLauncher, Shop};

use super::visitors::{START, Visitors, start};

const REQUESTS: u64 = 30_000;

/// The time in which the events and counts of the last requests reach the judge.
const SETTLING: Duration = Duration::from_secs(6);

pub(super) fn run(checks: &mut Checks) -> Result<()> {
    let with_flag = Shop::start().requests_file_with_flag();
    let [base, timers, _] =
        instructions(&with_flag.replace("{flag:checkout}", "classic"), false, 10)?;
    checks.show("instructions of a request with a fixed header", base);
    for (case, has_experiment, requests_per_user, most_added) in [
        ("a flag", false, 10, 500.0),
        (
            "a flag in an experiment, 10 requests a user",
            true,
            10,
            2_200.0,
        ),
        ("a flag in an experiment, only new users", true, 1, 2_500.0),
    ] {
        let [request, second, rate] = instructions(&with_flag, has_experiment, requests_per_user)?;
        checks.show(
            &format!("{case}: instructions added to a request, %"),
            100.0 * (request / base - 1.0),
        );
        checks.bound(
            &format!("{case}: instructions added to a request"),
            request - base,
            ..=most_added,
        );
        checks.show(
            &format!("{case}: millions added to a second of the other threads"),
            (second - timers) / 1e6,
        );
        checks.show(&format!("{case}: requests a second"), rate);
    }
    Ok(())
}

/// Returns the worker's instructions for a request, those of the other threads for a second, and the rate of requests.
fn instructions(
    requests_file: &str,
    has_experiment: bool,
    requests_per_user: u64,
) -> Result<[f64; 3]> {
    let mut gate = Gate::alone(requests_file, GateLauncher::prepare_for_callgrind);
    let counts = gate.path("counts");
    gate.restart_within(
        &[
            &callgrind::WRAPPER[..],
            &[callgrind::BY_THREAD, &callgrind::output_option(&counts)],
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
    let counter = callgrind::Counter::start(gate.process.id(), &counts)?;

    load(REQUESTS);
    thread::sleep(SETTLING);
    let threads = counter.finish_by_thread()?;
    let worker = threads
        .iter()
        .max_by(|one, other| one.instructions.total_cmp(&other.instructions))
        .context("Callgrind has no threads")?;
    let others = threads
        .iter()
        .map(|thread| thread.instructions)
        .sum::<f64>()
        - worker.instructions;
    Ok([
        worker.instructions / REQUESTS as f64,
        others / worker.seconds,
        REQUESTS as f64 / worker.seconds,
    ])
}

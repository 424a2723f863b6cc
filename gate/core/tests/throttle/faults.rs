//! Services that misbehave. The throttle neither closes for good nor opens without bound.

use super::{
    records::{End, Records, check},
    scenario::{CAPACITY, Load, Pace, Random, Reply, Scenario},
};

const UNLIMITED: usize = usize::MAX;

/// Runs a service that reacts with `fault` from `start` until second 40.
fn run_with_fault(start: f64, fault: fn() -> Reply, client_timeout: f64) -> Records {
    let mut scenario = Scenario::new([Load::times(0.7, 0.0..70.0)]).reply(move |now, random| {
        if (start..40.0).contains(&now) {
            fault()
        } else {
            Reply::Work(random.work())
        }
    });
    scenario.client_timeout = client_timeout;
    scenario.run(2)
}

#[test]
fn a_silent_service_gets_few_requests_until_it_is_back() {
    for (start, timeout) in [(0.0, 1.0), (5.0, 1.0), (0.0, 15.0), (5.0, 15.0)] {
        let records = run_with_fault(start, || Reply::Silence, timeout);
        let name = format!("silent from {start} s, timeout {timeout} s");
        check(
            &format!("{name}, in flight"),
            records.most_in_flight(),
            ..=256.0,
        );
        // The requests that hang keep their slots until their timeout.
        let after = records.during(42.0 + timeout..70.0);
        check(&format!("{name}, afterwards"), after.success(), 0.999..);
    }
}

#[test]
fn instant_errors_neither_close_nor_open_the_throttle() {
    for fault in [|| Reply::Error, || Reply::Unavailable, || Reply::Cached] {
        for start in [0.0, 5.0] {
            let records = run_with_fault(start, fault, 1.0);
            check("in flight", records.most_in_flight(), ..100.0);
            check("afterwards", records.during(42.0..70.0).success(), 0.999..);
        }
    }
}

#[test]
fn some_errors_do_not_close_the_throttle() {
    let load = Load::new(Pace::Rate(1_000.0, 1_000.0), 0.0..30.0);
    let scenario = Scenario::new([load])
        .workers(UNLIMITED)
        .reply(|now, random| {
            if now > 5.0 && random.uniform() < 0.25 {
                Reply::Unavailable
            } else {
                Reply::Work(0.1)
            }
        });
    check(
        "passed",
        scenario.run(2).during(10.0..30.0).success(),
        0.73..,
    );
}

#[test]
fn two_modes_of_latency_are_no_overload() {
    for slow_part in [0.02, 0.1, 0.5, 0.75, 0.9] {
        let load = Load::new(Pace::Rate(300.0, 300.0), 0.0..60.0);
        let reply = move |_, random: &mut Random| {
            Reply::Work(if random.uniform() < slow_part {
                0.5
            } else {
                0.005
            })
        };
        let records = Scenario::new([load])
            .workers(UNLIMITED)
            .reply(reply)
            .patient()
            .run(3);
        let name = format!("refused, {slow_part} slow");
        check(&name, records.count(End::Refused), ..=0.0);
    }
}

#[test]
fn two_modes_of_latency_do_not_hide_an_overload() {
    let fast_work =
        |_, random: &mut Random| Reply::Work(if random.uniform() < 0.1 { 0.208 } else { 0.002 });
    let half_cached = |_, random: &mut Random| {
        if random.uniform() < 0.5 {
            Reply::Cached
        } else {
            Reply::Work(2.0 * random.work())
        }
    };
    for reply in [fast_work, half_cached] {
        for start in [0.0, 5.0] {
            let loads = [Load::times(0.5, 0.0..start), Load::times(4.0, start..40.0)];
            let records = Scenario::new(loads).reply(reply).patient().run(2);
            check("goodput", records.goodput(10.0..40.0) / CAPACITY, 0.9..);
            check(
                "in flight",
                records.during(10.0..40.0).most_in_flight(),
                ..200.0,
            );
        }
    }
}

#[test]
fn a_service_that_is_slower_without_load_gets_its_traffic_back() {
    let load = Load::new(Pace::Rate(500.0, 500.0), 0.0..80.0);
    let reply = |now: f64, random: &mut Random| {
        let work = if now % 40.0 < 20.0 { 0.005 } else { 0.2 };
        Reply::Work(work * (0.5 + random.uniform()))
    };
    let records = Scenario::new([load]).workers(UNLIMITED).reply(reply).run(3);
    for times in [25.0..60.0, 65.0..80.0] {
        check("passed", records.during(times).success(), 0.999..);
    }
    check("passed in all", records.success(), 0.9..);
}

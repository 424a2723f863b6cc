//! Traffic without overload, of which nothing may be refused.

use super::{
    records::{End, check},
    scenario::{Load, Pace, Random, Reply, Scenario},
};

const UNLIMITED: usize = usize::MAX;

#[test]
fn random_arrivals_below_capacity_pass() {
    for (factor, gates) in [(0.1, 1), (0.5, 1), (0.8, 1), (0.8, 3)] {
        let load = Load::times(factor, 0.0..60.0).customers(10);
        let records = Scenario::new([load]).gates(gates).run(4);
        let name = format!("refused at {factor} of capacity, {gates} gates");
        check(&name, records.count(End::Refused), ..=0.0);
    }
}

#[test]
fn hundreds_of_busy_clients_lose_no_throughput() {
    for (clients, workers, work) in [
        (500, 2, 0.000_2),
        (300, 4, 0.002),
        (500, UNLIMITED, 0.05),
        (500, UNLIMITED, 1.0),
    ] {
        let run = |gates| {
            let load = Load::new(Pace::Clients(clients), 0.0..8.0).customers(3);
            let scenario = Scenario::new([load]).gates(gates).workers(workers);
            let reply = move |_, random: &mut Random| Reply::Work(work * (0.5 + random.uniform()));
            scenario.reply(reply).patient().run(1)
        };
        let (with, without) = (run(1), run(0));
        let name = format!("{clients} clients, {work} s");
        check(
            &format!("{name}, refused"),
            with.count(End::Refused),
            ..=0.0,
        );
        let ratio = with.goodput(3.0..8.0) / without.goodput(3.0..8.0);
        check(&format!("{name}, throughput"), ratio, 0.97..);
    }
}

#[test]
fn bursts_pass_at_the_start_and_later() {
    for (requests, workers, work) in [
        (200, 8, 0.02),
        (1_000, UNLIMITED, 0.002),
        (1_000, UNLIMITED, 0.1),
        (500, UNLIMITED, 1.0),
    ] {
        for start in [0.0, 10.0] {
            let loads = [
                Load::new(Pace::Burst(requests), start..start),
                Load::new(Pace::Rate(10.0, 10.0), 0.0..15.0),
            ];
            let scenario = Scenario::new(loads).workers(workers).patient();
            let records = scenario.reply(move |_, _| Reply::Work(work)).run(2);
            let name = format!("refused of {requests} at {start} s, {work} s");
            check(&name, records.count(End::Refused), ..=0.0);
        }
    }
}

#[test]
fn a_large_service_gets_all_its_traffic_from_the_start() {
    for (rate, scale) in [(5_000.0, 1.0), (1_000.0, 10.0), (200.0, 50.0)] {
        let load = Load::new(Pace::Rate(rate, rate), 0.0..20.0).customers(100);
        let scenario = Scenario::new([load]).workers(UNLIMITED).patient();
        let scenario = scenario.reply(move |_, random| Reply::Work(scale * random.work()));
        let name = format!("refused of {rate} requests/s");
        check(&name, scenario.run(2).count(End::Refused), ..=0.0);
    }
}

#[test]
fn slow_routes_and_streams_that_block_all_workers_for_a_moment_are_no_overload() {
    const FAST: f64 = 0.005;
    // The slow route and the streams each have `part` of the requests.
    for (workers, part, slow, stream) in [
        (2, 0.05, 0.5, 1.0),
        (4, 0.1, 0.3, 1.0),
        (4, 0.03, 1.0, 3.0),
        (4, 0.01, 0.5, 2.0),
        (8, 0.03, 2.0, 5.0),
        (8, 0.01, 1.0, 2.0),
    ] {
        let capacity = workers as f64 / (FAST + part * (slow + stream));
        let load = Load::rate(capacity / 2.0, 0.0..60.0).customers(20);
        let reply = move |_, random: &mut Random| match random.uniform() / part {
            ..1.0 => Reply::Work(slow),
            ..2.0 => Reply::Stream(stream),
            _ => Reply::Work(FAST),
        };
        let scenario = Scenario::new([load]).workers(workers).reply(reply);
        let name = format!("refused, {workers} workers, streams of {stream} s");
        check(
            &name,
            scenario.patient().run(20).count(End::Refused),
            ..=0.0,
        );
    }
}

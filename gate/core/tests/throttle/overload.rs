//! Overloads of a service that works.

use weir_model::requests::Priority;

use super::{
    records::{End, check},
    scenario::{CAPACITY, Load, Pace, Reply, Scenario},
};

/// The numbers of gates before the service.
const FLEETS: [usize; 3] = [1, 3, 10];

#[test]
fn goodput_stays_while_load_grows_to_ten_times_capacity() {
    for gates in FLEETS {
        let ramp = Load::new(Pace::Rate(0.0, 10.0 * CAPACITY), 0.0..160.0).customers(50);
        let records = Scenario::new([ramp]).gates(gates).run(1);
        let parts = (0..20).map(|step| {
            let times = f64::from(step) * 8.0..f64::from(step + 1) * 8.0;
            let load = records.during(times.clone()).all.len() as f64 / 8.0;
            records.goodput(times) / load.min(CAPACITY)
        });
        let name = format!("ramp, {gates} gates");
        check(&name, parts.fold(1.0, f64::min), 0.9..);
        let end = records.during(150.0..160.0);
        check(&format!("{name}, p99 at the end"), end.p99(), ..0.8);
    }
}

#[test]
fn p99_is_steady_within_a_second_after_a_step() {
    let loads = [Load::times(0.5, 0.0..5.0), Load::times(1.4, 5.0..12.0)];
    let records = Scenario::new(loads).run(20);
    let steady = records.during(9.0..12.0).p99();
    check("steady p99", steady, ..0.3);
    for (start, bar) in [(5.0, 2.0), (5.5, 2.0), (6.0, 1.5), (6.5, 1.2), (7.0, 1.2)] {
        let p99 = records.during(start..start + 0.5).p99();
        check(&format!("p99 at {start} s ÷ steady"), p99 / steady, ..bar);
    }
}

#[test]
fn a_start_under_overload_finds_the_limit() {
    for gates in FLEETS {
        let scenario = Scenario::new([Load::times(5.0, 0.0..20.0)]).gates(gates);
        let records = scenario.run(2);
        let name = format!("start, {gates} gates");
        check(&name, records.goodput(5.0..20.0) / CAPACITY, 0.9..);
        let end = records.during(15.0..20.0);
        check(&format!("{name}, p99 at the end"), end.p99(), ..0.9);
    }
}

#[test]
fn critical_requests_survive_a_flood_of_low_ones() {
    for gates in FLEETS {
        let loads = [
            Load::times(0.4, 0.0..20.0).priority(Priority::Critical),
            Load::times(0.3, 0.0..5.0).priority(Priority::Low),
            Load::times(3.6, 5.0..20.0).priority(Priority::Low),
        ];
        let loads = loads.map(|load| load.customers(50));
        let records = Scenario::new(loads).gates(gates).run(2);
        // Ten gates together let about a second of work pass before the first one reaches its limit.
        let start = if gates < 10 { 5.0 } else { 8.0 };
        let critical = records.of_load(0).during(start..20.0);
        let name = format!("critical, {gates} gates");
        check(&name, critical.success(), 0.994..);
        let goodput = records.goodput(5.0..20.0) / CAPACITY;
        check(&format!("{name}, goodput"), goodput, 0.9..);
    }
}

#[test]
fn a_gate_refuses_low_requests_while_another_refuses_normal_ones() {
    let at = |gate, load| Load {
        gate: Some(gate),
        ..load
    };
    let loads = [
        at(0, Load::times(3.0, 2.0..10.0).customers(20)),
        at(1, Load::times(0.1, 0.0..15.0).priority(Priority::Low)),
        at(1, Load::times(0.1, 0.0..15.0).priority(Priority::Critical)),
    ];
    let records = Scenario::new(loads).gates(2).run(3);
    let (low, critical) = (records.of_load(1), records.of_load(2));
    check("low, during", low.during(3.0..10.0).success(), ..0.01);
    check("low, afterwards", low.during(10.5..15.0).success(), 1.0..);
    check("critical", critical.success(), 0.999..);
}

#[test]
fn a_service_that_was_ten_times_slower_recovers() {
    for gates in FLEETS {
        let scenario = Scenario::new([Load::times(0.7, 0.0..50.0)]).reply(|now, random| {
            let factor = if (5.0..35.0).contains(&now) {
                10.0
            } else {
                1.0
            };
            Reply::Work(factor * random.work())
        });
        let records = scenario.gates(gates).run(3);
        let name = format!("slow service, {gates} gates");
        check(&name, records.during(40.0..50.0).success(), 0.99..);
        if gates <= 3 {
            let goodput = records.goodput(15.0..35.0) / (CAPACITY / 10.0);
            check(&format!("{name}, goodput while slow"), goodput, 0.8..);
        }
    }
}

#[test]
fn an_overload_ends_although_clients_retry() {
    let success = |gates| {
        let loads = [Load::times(0.7, 0.0..30.0), Load::times(2.0, 5.0..10.0)];
        let loads = loads.map(|load| Load { retries: 3, ..load });
        let records = Scenario::new(loads).gates(gates).run(2);
        records.during(13.0..30.0).success()
    };
    check("retries without a throttle", success(0), ..0.01);
    for gates in FLEETS {
        check(&format!("retries, {gates} gates"), success(gates), 0.999..);
    }
}

#[test]
fn a_heavy_customer_hardly_delays_the_others() {
    let others = Load::times(0.5, 0.0..30.0).customers(5);
    let p99 = |heavy: Load| {
        let records = Scenario::new([others.clone(), heavy]).run(8);
        let others = records.of_load(0).during(7.0..30.0);
        check("success of the others", others.success(), 0.999..);
        others.p99()
    };
    let usual = p99(Load::times(0.1, 0.0..30.0));
    for (name, heavy) in [
        ("ten shares", Load::times(1.0, 5.0..30.0)),
        ("ten shares from the start", Load::times(1.0, 0.0..30.0)),
        ("100 connections", Load::new(Pace::Clients(100), 5.0..30.0)),
    ] {
        check(&format!("p99 ÷ usual, {name}"), p99(heavy) / usual, ..1.2);
    }
}

#[test]
fn shares_are_max_min_fair() {
    let loads = [0.1, 1.0, 4.0].map(|factor| Load::times(factor, 0.0..20.0));
    for gates in [1, 3] {
        let records = Scenario::new(loads.clone()).gates(gates).run(2);
        for (load, fair) in [0.1, 0.45, 0.45].into_iter().enumerate() {
            let share = records.of_load(load).goodput(5.0..20.0) / CAPACITY;
            check("share ÷ fair share", share / fair, 0.85..1.15);
        }
        check(
            "timeouts",
            records.during(5.0..20.0).count(End::TimedOut),
            ..10.0,
        );
    }
}

#[test]
fn services_of_other_sizes_keep_their_goodput() {
    for (workers, work) in [(1, 0.02), (2, 0.001), (8, 0.2), (200, 0.1)] {
        let capacity = workers as f64 / work;
        let load = Load::new(Pace::Rate(3.0 * capacity, 3.0 * capacity), 0.0..20.0);
        let scenario = Scenario::new([load]).workers(workers);
        let records = scenario.reply(move |_, _| Reply::Work(work)).run(1);
        let name = format!("{workers} workers, {work} s");
        check(&name, records.goodput(12.0..20.0) / capacity, 0.9..);
    }
}

#[test]
fn the_pauses_of_a_service_with_streams_do_not_hide_an_overload() {
    let capacity = 4.0 / (0.05 * 2.0 + 0.95 * 0.005);
    let loads = [
        Load::rate(0.5 * capacity, 0.0..20.0),
        Load::rate(3.0 * capacity, 20.0..80.0),
    ];
    let scenario = Scenario::new(loads).workers(4).reply(|_, random| {
        if random.uniform() < 0.05 {
            Reply::Stream(2.0)
        } else {
            Reply::Work(0.005)
        }
    });
    let records = scenario.patient().run(4).during(40.0..80.0);
    check(
        "streams, goodput",
        records.goodput(40.0..80.0) / capacity,
        0.8..,
    );
    check("streams, p99", records.p99(), ..4.0);
}

//! Clients that leave before their response. The service still does their work.

use super::{
    records::{End, check},
    scenario::{CAPACITY, Load, Pace, Random, Reply, Scenario},
};

/// Returns a service whose times deviate from `work` by up to the part `spread`.
fn around(work: f64, spread: f64) -> impl Fn(f64, &mut Random) -> Reply {
    move |_, random| Reply::Work(work * (1.0 + spread * (2.0 * random.uniform() - 1.0)))
}

#[test]
fn goodput_stays_if_clients_leave_soon_after_the_usual_latency() {
    for (workers, work) in [
        (1, 0.2),
        (2, 0.3),
        (3, 0.6),
        (4, 0.2),
        (8, 0.05),
        (8, 1.0),
        (50, 0.4),
    ] {
        for (start, customers, spread) in [
            (8.0, 200, 0.01),
            (8.0, 1, 0.01),
            (0.0, 200, 0.01),
            (8.0, 200, 0.25),
            (8.0, 1, 0.25),
        ] {
            let capacity = workers as f64 / work;
            let loads = [
                Load::rate(0.4 * capacity, 0.0..start),
                Load::rate(3.0 * capacity, start..50.0),
            ];
            let loads = loads.map(|load| load.customers(customers).leaving_after(1.5 * work));
            let scenario = Scenario::new(loads).workers(workers);
            let records = scenario.reply(around(work, spread)).run(3);
            let name = format!(
                "{workers} workers, {work} s ± {spread}, {customers} customers from {start} s"
            );
            check(&name, records.goodput(start + 18.0..50.0) / capacity, 0.7..);
        }
    }
}

#[test]
fn goodput_returns_soon_after_the_start_of_an_overload_of_impatient_clients() {
    // A slower service loses more, since it gets more seconds of work before the first client leaves.
    for (workers, work, bar) in [
        (2, 0.3, 0.65),
        (3, 0.6, 0.55),
        (4, 0.2, 0.8),
        (8, 0.05, 0.85),
        (8, 1.0, 0.45),
        (50, 0.4, 0.75),
    ] {
        for customers in [200, 1] {
            let capacity = workers as f64 / work;
            let loads = [
                Load::rate(0.4 * capacity, 0.0..8.0),
                Load::rate(3.0 * capacity, 8.0..26.0),
            ];
            let loads = loads.map(|load| load.customers(customers).leaving_after(1.5 * work));
            let scenario = Scenario::new(loads).workers(workers);
            let records = scenario.reply(around(work, 0.01)).run(16);
            let name = format!("first 18 s, {workers} workers, {work} s, {customers} customers");
            check(&name, records.goodput(8.0..26.0) / capacity, bar..);
        }
    }
}

#[test]
fn an_impatient_client_does_not_close_a_healthy_service() {
    // The others need 300 ms. The impatient client uses their route, or a slower one.
    for (timeout, work) in [(0.02, 0.3), (0.25, 0.3), (0.45, 5.0), (1.0, 5.0)] {
        for (start, rate) in [(0.0, 20.0), (5.0, 20.0), (5.0, 1.0)] {
            let impatient = Load {
                work: Some(work),
                ..Load::rate(100.0, start..30.0).leaving_after(timeout)
            };
            let others = Load::rate(rate, 0.0..30.0).customers(20);
            let scenario = Scenario::new([others, impatient]).workers(usize::MAX);
            let records = scenario.reply(around(0.3, 0.1)).patient().run(4);
            let name = format!("{rate} requests/s beside a timeout of {timeout} s from {start} s");
            check(&name, records.of_load(0).success(), 0.99..);
        }
    }
}

#[test]
fn an_impatient_client_does_not_close_a_service_with_sparse_traffic() {
    for timeout in [0.45, 1.0] {
        for (start, rate) in [(0.0, 0.2), (20.0, 0.5), (20.0, 0.2), (20.0, 0.05)] {
            let impatient = Load {
                work: Some(5.0),
                ..Load::rate(30.0, start..120.0).leaving_after(timeout)
            };
            let others = Load::rate(rate, 0.0..120.0).customers(20);
            let scenario = Scenario::new([others, impatient]).workers(usize::MAX);
            let records = scenario.reply(around(0.3, 0.1)).patient().run(8);
            let name = format!("sparse, {rate} requests/s, timeout of {timeout} s from {start} s");
            check(
                &name,
                records.of_load(0).during(start..120.0).success(),
                0.99..,
            );
        }
    }
}

#[test]
fn an_impatient_client_is_not_held_back_while_others_get_prompt_responses() {
    for timeout in [0.45, 1.0] {
        let impatient = Load {
            work: Some(5.0),
            ..Load::rate(20.0, 5.0..30.0).leaving_after(timeout)
        };
        let others = Load::rate(20.0, 0.0..30.0).customers(20);
        let scenario = Scenario::new([others, impatient]).workers(usize::MAX);
        let records = scenario.reply(around(0.3, 0.1)).patient().run(4);
        let name = format!("refused, timeout of {timeout} s");
        check(&name, records.count(End::Refused), ..=0.0);
    }
}

#[test]
fn a_flood_of_one_customer_without_responses_is_held_back() {
    for (workers, work) in [(2, 0.3), (8, 0.2), (8, 0.05)] {
        let capacity = workers as f64 / work;
        let others = |during| Load::rate(0.3 * capacity, during).customers(20);
        // These requests take longer than their clients wait, even without a queue.
        let flood = Load {
            work: Some(2.0 * work),
            ..Load::rate(3.0 * capacity, 9.0..40.0).leaving_after(1.5 * work)
        };
        let scenario = Scenario::new([others(0.0..8.0), flood, others(16.0..40.0)]);
        let records = scenario.workers(workers).reply(around(work, 0.1)).run(8);
        let name = format!("flood, {workers} workers, {work} s");
        let flood = records.of_load(1).during(11.0..19.0);
        let passed = flood.count(End::TimedOut) / flood.all.len() as f64;
        check(&format!("{name}, passed after 2 s"), passed, ..0.1);
        check(
            &format!("{name}, success of the others"),
            records.of_load(2).success(),
            0.85..,
        );
    }
}

#[test]
fn a_customer_that_was_held_back_gets_the_capacity_of_the_service() {
    for (workers, work) in [(8, 0.2), (8, 0.05)] {
        let capacity = workers as f64 / work;
        // The burst takes all workers, so that the flood gets no response at its start.
        let loads = [
            Load::rate(0.3 * capacity, 0.0..8.0).customers(20),
            Load::new(Pace::Burst(workers), 9.0..9.0),
            Load::rate(10.0 * capacity, 9.0..40.0).leaving_after(1.5 * work),
        ];
        let scenario = Scenario::new(loads).workers(workers);
        let records = scenario.reply(around(work, 0.1)).run(4);
        let name = format!("goodput after a flood was held back, {work} s");
        check(&name, records.goodput(27.0..40.0) / capacity, 0.9..);
    }
}

#[test]
fn a_client_gains_no_share_by_leaving_at_once() {
    let loads = [
        Load::rate(10.0, 0.0..60.0).customers(20),
        Load::rate(120.0, 5.0..60.0).leaving_after(0.02),
    ];
    let scenario = Scenario::new(loads).reply(around(0.2, 0.1));
    let others = scenario.run(4).of_load(0).during(30.0..60.0);
    check("success of the others", others.success(), 0.9..);
}

#[test]
fn responses_from_a_cache_do_not_hide_that_many_clients_leave() {
    let loads = [Load::times(0.5, 0.0..5.0), Load::times(4.0, 5.0..30.0)];
    let scenario = Scenario::new(loads.map(|load| load.customers(50))).reply(|_, random| {
        if random.uniform() < 0.5 {
            Reply::Cached
        } else {
            Reply::Work(2.0 * random.work())
        }
    });
    let records = scenario.run(2).during(15.0..30.0);
    check("goodput", records.goodput(15.0..30.0) / CAPACITY, 0.9..);
    let late = records.count(End::TimedOut) / records.count(End::Answered);
    check("timeouts for each response", late, ..0.05);
}

#[test]
fn patient_clients_pass_after_an_overload_of_impatient_ones() {
    for (workers, work) in [(1, 0.2), (3, 0.6), (50, 0.4)] {
        let capacity = workers as f64 / work;
        let loads = [
            Load::rate(3.0 * capacity, 0.0..20.0).leaving_after(1.5 * work),
            Load::rate(0.5 * capacity, 20.0..60.0),
        ];
        let scenario = Scenario::new(loads.map(|load| load.customers(50))).workers(workers);
        let records = scenario.reply(around(work, 0.1)).patient().run(6);
        check("afterwards", records.during(30.0..60.0).success(), 1.0..);
    }
}

#[test]
fn many_clients_that_leave_a_slow_route_early_do_not_close_the_others() {
    let impatient = Load {
        work: Some(5.0),
        ..Load::rate(50.0, 5.0..30.0).leaving_after(0.5)
    };
    let loads = [Load::rate(20.0, 0.0..30.0), impatient].map(|load| load.customers(50));
    let scenario = Scenario::new(loads).workers(usize::MAX);
    let records = scenario.reply(around(0.3, 0.05)).patient().run(4);
    check("beside a slow route", records.of_load(0).success(), 0.99..);
}

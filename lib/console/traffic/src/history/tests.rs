//! Tests of the history, and of the charts that are made from it.

use std::fs;

use weir_testkit::{is_own_process, rerun_in_own_process};

use super::*;

const START: u64 = 1_800_000_000;

fn route(rate: f64, bucket: u16) -> BTreeMap<String, Tally> {
    let latency = Latency([(bucket, 10 * rate as u64)].into());
    [(
        "route/a".to_owned(),
        Tally {
            latency,
            ..Tally::of([("2xx", rate)])
        },
    )]
    .into()
}

#[test]
fn coarser_frames_keep_the_number_of_requests_and_the_last_minutes_stay_fine() {
    for seed in 0..10 {
        let mut random = fastrand::Rng::with_seed(seed);
        let rates = Vec::from_iter((0..360).map(|_| f64::from(random.u8(..4)) * 50.0));
        let mut history = History::default();
        for (step, &rate) in (1..).zip(&rates) {
            history.record(START + 10 * step, route(rate, random.u16(..368)));
        }
        let chart = history.excerpt("route/*", 0).chart(START..START + 3_605);
        let shown = &chart.subjects["route/a"]["outcomes"]["2xx"];
        let shown = Vec::from_iter(shown.iter().map(|rate| f64::from(rate.unwrap())));
        assert!(
            (shown.iter().sum::<f64>() - rates.iter().sum::<f64>()).abs() < 0.1,
            "seed {seed}"
        );
        assert_eq!(shown[330..], rates[330..], "seed {seed}");
        assert!(
            history
                .frames
                .iter()
                .all(|frame| frame.time.end - frame.time.start <= 120)
        );
    }
}

#[test]
fn hosts_add_up_and_a_slow_one_shows_in_p99_alone() {
    let mut sum = Excerpt::default();
    for (first, rate, bucket) in [(500, 5.0, 200), (1, 95.0, 100)] {
        let mut history = History::default();
        for step in first..=720 {
            history.record(START + 10 * step, route(rate, bucket));
            history.note(START + 10 * step, "leader", (step / 400).to_string());
        }
        assert!(history.frames[0].time.end > START + 3_600);
        sum.add(history.excerpt("route/a", 0));
    }
    let chart = sum.chart(START + 3_600..START + 7_205);
    let groups = &chart.subjects["route/a"];
    assert_eq!(chart.times.len(), 360);
    assert_eq!(chart.complete_since, Some(START + 4_990));
    assert_eq!(chart.marks, [(START + 4_000, "leader: 1".to_owned())]);
    let at = |group: &str, line: &str| {
        [0, 150, 359].map(|step| groups[group][line][step].unwrap().round())
    };
    assert_eq!(at("outcomes", "2xx"), [95.0, 100.0, 100.0]);
    assert_eq!(at("latency", "p50"), [5.0; 3]);
    assert_eq!(at("latency", "p99"), [5.0, 401.0, 401.0]);
}

#[test]
fn a_clock_that_is_set_back_counts_nothing_twice() {
    let mut history = History::default();
    for second in [10, 20, 30, 20, 30] {
        history.record(START + second, route(1.0, 0));
    }
    let chart = history.excerpt("route/a", 0).chart(0..START + 35);
    assert_eq!(chart.subjects["route/a"]["outcomes"]["2xx"], [Some(1.0); 3]);
}

/// The bound applies from the 40th step on. `WEIR_HISTORY_STEPS=360` records the whole hour.
#[test]
fn the_history_of_1_000_limits_and_5_000_busy_routes_takes_less_than_50_mb() {
    if !is_own_process() {
        return rerun_in_own_process(&[]);
    }
    let peak_bytes = || {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let mut words = status
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:");
        words.nth(1).unwrap().parse::<u64>().unwrap() << 10
    };
    let route = Tally {
        latency: Latency((0..20).map(|bucket| (60 + 5 * bucket, 3)).collect()),
        ..Tally::of([
            ("2xx", 5.0),
            ("4xx", 0.5),
            ("5xx", 0.5),
            ("over_limit", 1.0),
        ])
    };
    let limit = Tally::of([("admitted", 30.0), ("refused", 5.0)]);
    let before = peak_bytes();
    let mut history = History::default();
    let steps = std::env::var("WEIR_HISTORY_STEPS").map_or(50, |steps| steps.parse().unwrap());
    for step in 1..=steps {
        let routes = (0..5_000).map(|number| (format!("route/orders-{number}"), route.clone()));
        let limits = (0..1_000).map(|number| (format!("limit/orders-{number}"), limit.clone()));
        history.record(START + 10 * step, routes.chain(limits).collect());
    }
    let grown = peak_bytes() - before;
    let longest = history
        .frames
        .iter()
        .map(|frame| frame.time.end - frame.time.start)
        .max();
    println!(
        "{grown} bytes, {} frames of up to {longest:?} s",
        history.frames.len()
    );
    assert!(history.frames.len() < 50, "the bound has not applied");
    assert!(grown < 50_000_000, "{grown} bytes");
    assert_eq!(
        history.excerpt("route/orders-4999", 0).subjects["route/orders-4999"][0]
            .time
            .start,
        START
    );
}

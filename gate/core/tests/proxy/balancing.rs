//! The choice of endpoints, their health, and the budget for retries.

use std::{sync::Arc, time::Duration};

use weir_gate_core::balancing::{
    EJECTION_TIME, Health, RetryBudget, SLOW_START, Standing, choose, record_answer,
};

const NOW: Duration = Duration::from_secs(100);

fn endpoints(count: usize) -> Vec<Arc<Health>> {
    (0..count).map(|_| Arc::default()).collect()
}

/// Returns each endpoint's share of many choices, in percent.
fn shares(all: &[Arc<Health>], except: Option<&Health>, now: Duration) -> Vec<u64> {
    let mut counts = vec![0; all.len()];
    for draw in 0..100 * 100_u64 {
        let point = |step: u64| ((2 * step + 1) << 32) / 200;
        let chosen = choose(
            all,
            except,
            now,
            point(draw % 100) | (point(draw / 100) << 32),
        );
        if let Some(chosen) = chosen {
            counts[all.iter().take_while(|e| !Arc::ptr_eq(e, chosen)).count()] += 1;
        }
    }
    counts.iter().map(|count| count / 100).collect()
}

fn fail(all: &[Arc<Health>], index: usize, times: usize) -> bool {
    (0..times).any(|_| record_answer(all, &all[index], true, NOW))
}

#[test]
fn the_endpoint_with_fewer_requests_wins_and_a_retry_takes_another() {
    let all = endpoints(4);
    assert_eq!(shares(&all, None, NOW), [25; 4]);
    all[0].begin_request();
    assert_eq!(shares(&all, None, NOW)[0], 0);
    all[0].end_request();
    assert_eq!(shares(&all[..3], Some(&all[1]), NOW), [50, 0, 50]);
    assert_eq!(shares(&all[..1], Some(&all[0]), NOW), [0]);
}

#[test]
fn a_new_endpoint_starts_slowly() {
    let all = [Arc::default(), Arc::new(Health::new(NOW))];
    assert_eq!(shares(&all, None, NOW), [91, 9]);
    assert_eq!(shares(&all, None, NOW + SLOW_START / 2), [67, 33]);
    assert_eq!(shares(&all, None, NOW + SLOW_START), [50, 50]);
}

#[test]
fn five_consecutive_failures_eject_at_most_half() {
    let all = endpoints(2);
    assert!(!fail(&all, 0, 4));
    record_answer(&all, &all[0], false, NOW);
    assert!(!fail(&all, 0, 4));
    assert!(fail(&all, 0, 1));
    assert!(!fail(&all, 1, 100));
    assert_eq!(shares(&all, None, NOW + EJECTION_TIME / 2), [0, 100]);
    assert_eq!(shares(&all, None, NOW + EJECTION_TIME), [9, 91]);
    assert!(!fail(&endpoints(1), 0, 100));
}

#[test]
fn three_checks_take_an_endpoint_out_and_two_bring_it_back() {
    let health = Health::default();
    let standings: String = "--+---+-++"
        .chars()
        .map(|check| {
            health.record_check(check == '+', NOW);
            if health.standing(NOW) == Standing::Down {
                'D'
            } else {
                'u'
            }
        })
        .collect();
    assert_eq!(standings, "uuuuuDDDDu");
}

#[test]
fn an_ejected_endpoint_serves_if_all_others_are_down() {
    let all = endpoints(2);
    assert!(fail(&all, 0, 5));
    let take_out = |index: usize| (0..3).any(|_| all[index].record_check(false, NOW));
    assert!(take_out(1));
    assert_eq!(shares(&all, None, NOW), [100, 0]);
    assert!(take_out(0));
    assert_eq!(shares(&all, None, NOW), [0, 0]);
}

#[test]
fn retries_are_a_fifth_of_the_requests() {
    let budget = RetryBudget::default();
    let spend_all = || {
        std::iter::repeat(())
            .take_while(|()| budget.spend())
            .count()
    };
    assert_eq!(spend_all(), 10);
    (0..100).for_each(|_| budget.earn());
    assert_eq!(spend_all(), 20);
    (0..100_000).for_each(|_| budget.earn());
    assert_eq!(spend_all(), 100);
}

//! The choice of endpoints, their health, and the budget for retries.

use std::time::Duration;

use weir_bucket::mix;
use weir_gate_core::balancing::{
    Candidate, Choice, EJECTION_TIME, EndpointHealth, Health, RetryBudget, SLOW_START,
    record_answer,
};

const NOW: Duration = Duration::from_secs(100);

struct Endpoint {
    health: Health,
    weight: u16,
    number: usize,
}

impl AsRef<Health> for Endpoint {
    fn as_ref(&self) -> &Health {
        &self.health
    }
}

impl Candidate for Endpoint {
    fn weight(&self) -> u16 {
        self.weight
    }

    fn hash(&self) -> u64 {
        mix(!(self.number as u64))
    }
}

fn weighted(weights: &[u16]) -> Vec<Endpoint> {
    let endpoint = |(number, &weight)| Endpoint {
        health: Health::default(),
        weight,
        number,
    };
    weights.iter().enumerate().map(endpoint).collect()
}

fn endpoints(count: usize) -> Vec<Endpoint> {
    weighted(&vec![1; count])
}

fn among(endpoints: &[Endpoint]) -> Choice<'_, Endpoint> {
    Choice {
        endpoints,
        except: None,
        fails_open: false,
        now: NOW,
    }
}

/// Returns each endpoint's share of many choices, in percent.
fn shares(all: &[Endpoint], except: Option<&Health>, now: Duration) -> Vec<u64> {
    let choice = Choice {
        except,
        now,
        ..among(all)
    };
    let mut counts = vec![0; all.len()];
    for draw in 0..100 * 100_u64 {
        let point = |step: u64| ((2 * step + 1) << 32) / 200;
        if let Some(chosen) = choice.by_load(point(draw % 100) | (point(draw / 100) << 32)) {
            counts[chosen.number] += 1;
        }
    }
    counts.iter().map(|count| count / 100).collect()
}

/// Returns the number of the endpoint for each of many sticky clients.
fn homes(all: &[Endpoint]) -> Vec<usize> {
    let home = |client| {
        among(all)
            .by_client(mix(client))
            .expect("an endpoint")
            .number
    };
    (0..100_000).map(home).collect()
}

fn take_out(endpoint: &Endpoint) {
    assert!((0..3).any(|_| endpoint.health.record_check(false, NOW)));
}

fn fail(all: &[Endpoint], index: usize, times: usize) -> bool {
    (0..times).any(|_| record_answer(all, &all[index].health, true, NOW))
}

#[test]
fn the_endpoint_with_fewer_requests_wins_and_a_retry_takes_another() {
    let all = endpoints(4);
    assert_eq!(shares(&all, None, NOW), [25; 4]);
    all[0].health.begin_request();
    assert_eq!(shares(&all, None, NOW)[0], 0);
    all[0].health.end_request();
    assert_eq!(shares(&all[..3], Some(&all[1].health), NOW), [50, 0, 50]);
    assert_eq!(shares(&all[..1], Some(&all[0].health), NOW), [0]);
}

#[test]
fn a_new_endpoint_starts_slowly() {
    let mut all = endpoints(2);
    all[1].health = Health::new(NOW);
    assert_eq!(shares(&all, None, NOW), [91, 9]);
    assert_eq!(shares(&all, None, NOW + SLOW_START / 2), [67, 33]);
    assert_eq!(shares(&all, None, NOW + SLOW_START), [50, 50]);
}

#[test]
fn five_consecutive_failures_eject_at_most_half() {
    let all = endpoints(2);
    assert!(!fail(&all, 0, 4));
    record_answer(&all, &all[0].health, false, NOW);
    assert!(!fail(&all, 0, 4));
    assert!(fail(&all, 0, 1));
    assert!(!fail(&all, 1, 100));
    assert_eq!(shares(&all, None, NOW + EJECTION_TIME / 2), [0, 100]);
    assert_eq!(shares(&all, None, NOW + EJECTION_TIME), [9, 91]);
    assert!(!fail(&endpoints(1), 0, 100));
}

#[test]
fn an_endpoint_keeps_failing_until_a_success_with_or_without_an_ejection() {
    for count in [1, 2] {
        let all = endpoints(count);
        let health = &all[0].health;
        fail(&all, 0, 4);
        assert!(health.has_failed() && !health.keeps_failing());
        assert_eq!(fail(&all, 0, 1), count == 2);
        assert_eq!(
            health.standing(NOW + EJECTION_TIME),
            EndpointHealth::Healthy
        );
        assert!(health.keeps_failing());
        record_answer(&all, health, false, NOW + EJECTION_TIME);
        assert!(!health.has_failed() && !health.keeps_failing());
    }
}

#[test]
fn three_checks_take_an_endpoint_out_and_two_bring_it_back() {
    let health = Health::default();
    let standings: String = "--+---+-++"
        .chars()
        .map(|check| {
            health.record_check(check == '+', NOW);
            if health.standing(NOW) == EndpointHealth::Down {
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
    take_out(&all[1]);
    assert_eq!(shares(&all, None, NOW), [100, 0]);
    take_out(&all[0]);
    assert_eq!(shares(&all, None, NOW), [0, 0]);
}

#[test]
fn a_service_fails_open_only_while_all_endpoints_are_down() {
    let all = endpoints(2);
    let retry = Choice {
        except: Some(&all[0].health),
        fails_open: true,
        ..among(&all)
    };
    let chosen = || [retry.by_load(0), retry.by_client(0)].map(|one| Some(one?.number));
    take_out(&all[1]);
    assert_eq!(chosen(), [None; 2]);
    take_out(&all[0]);
    assert_eq!(chosen(), [Some(1); 2]);
}

#[test]
fn weights_hold_whatever_the_load_is() {
    let all = weighted(&[9, 9, 2]);
    assert_eq!(shares(&all, None, NOW), [45, 45, 10]);
    all[0].health.begin_request();
    assert_eq!(shares(&all, None, NOW), [0, 90, 10]);
    all[1].health.begin_request();
    assert_eq!(shares(&all, None, NOW), [45, 45, 10]);
    let heavy = weighted(&[u16::MAX; 1_000]);
    assert_eq!(among(&heavy).by_load(u64::MAX).unwrap().number, 999);
}

#[test]
fn sticky_clients_are_divided_by_weight() {
    for weights in [&[1, 1, 1][..], &[9, 1], &[5, 2, 2, 1], &[u16::MAX, 300, 1]] {
        let homes = homes(&weighted(weights));
        let total: f64 = weights.iter().copied().map(f64::from).sum();
        for (number, &weight) in weights.iter().enumerate() {
            let found = homes.iter().filter(|home| **home == number).count() as f64;
            let expected = homes.len() as f64 * f64::from(weight) / total;
            assert!(
                (found - expected).abs() < 4.0 * expected.sqrt(),
                "{weights:?}: {found} for {weight}"
            );
        }
    }
}

#[test]
fn sticky_clients_move_only_if_their_endpoint_is_out() {
    let mut all = weighted(&[3, 1, 3, 7, 2]);
    let before = homes(&all);
    // The formula gives these in floating point too. Gates of other versions rely on them.
    assert_eq!(
        before[..16],
        [3, 0, 3, 3, 3, 0, 0, 2, 2, 3, 4, 3, 2, 3, 4, 3]
    );
    all.reverse();
    all[0].health = Health::new(NOW);
    all[1].health.begin_request();
    assert!(homes(&all) == before);
    take_out(&all[2]);
    for (before, after) in before.into_iter().zip(homes(&all)) {
        assert_eq!(before != after, before == 2);
    }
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

//! Loans of request limits between regions: their use and their waits, and all that can go wrong with a message.

use std::{f64::consts::TAU, num::NonZeroU64, time::Duration};

use weir_gate_core::{
    Boundaries, Call, Clearing, Grant, Limit, MAX_ESTIMATES, MAX_OPEN_CALLS, Purpose,
    REGION_TIMEOUT, Remote, Sharing, TICK, Verdict,
};
use weir_model::regions::Places;
use weir_sim::tokens::{Decided, Envelope, Exchange, Figures, Flow, Letter};

pub(crate) const US: usize = 0;
pub(crate) const EU: usize = 1;
pub(crate) const AP: usize = 2;
const THIRDS: [u32; 3] = [34, 33, 33];
pub(crate) const UNEQUAL: [u32; 3] = [40, 35, 25];
const HALVES: [u32; 2] = [50, 50];
const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const SECOND: Duration = Duration::from_secs(1);

const fn number(value: u64) -> NonZeroU64 {
    NonZeroU64::new(value).expect("it is not zero")
}

const fn rate(tokens: u64, seconds: u64, burst: u32) -> Limit {
    Limit::Bucket {
        seconds: number(seconds),
        tokens: number(tokens),
        burst,
    }
}

pub(crate) const fn quota(quota: u32, seconds: u64) -> Limit {
    Limit::Quota {
        seconds: number(seconds),
        quota,
        boundaries: None,
    }
}

pub(crate) const fn daily(tokens: u32) -> Limit {
    quota(tokens, 86_400)
}

/// The parts of three regions in a day of a minute.
fn sun(seconds: f64, region: usize) -> f64 {
    let height = 0.5 + 0.5 * (TAU * (seconds / 60.0 - region as f64 / 3.0)).cos();
    height.max(0.02).powi(2)
}

fn hop(seconds: f64, region: usize) -> f64 {
    f64::from((seconds / 10.0) as usize % 3 == region)
}

fn only_ap(_: f64, region: usize) -> f64 {
    f64::from(region == AP)
}

/// Returns regions that reach each other at once.
pub(crate) fn linked(percents: &[u32], limit: Limit) -> Exchange {
    let mut exchange = Exchange::new(percents, limit, None);
    exchange.tick();
    exchange.deliver_all();
    exchange
}

/// Sends a request, delivers all messages, and returns its outcome.
pub(crate) fn ask(exchange: &mut Exchange, region: usize, hits: i64) -> Decided {
    let before = exchange.decided.len();
    exchange.request(region, hits);
    exchange.deliver_all();
    exchange.decided[before]
}

/// Returns the number of requests that a region admits, one after the other.
pub(crate) fn drain(exchange: &mut Exchange, region: usize) -> usize {
    std::iter::repeat_with(|| ask(exchange, region, 1))
        .take_while(Decided::is_admitted)
        .count()
}

/// Lets time pass, in which only pings arrive.
pub(crate) fn wait(exchange: &mut Exchange, time: Duration) {
    let end = exchange.now + time;
    while exchange.now < end {
        exchange.now += TICK;
        exchange.tick();
        exchange.deliver_pings();
    }
}

fn refund_last(exchange: &mut Exchange, hits: i64) {
    exchange.refund(exchange.decided.len() - 1, hits);
}

fn figures(name: &str, mut flow: Flow) -> Figures {
    let figures = flow.finish();
    println!("{name}: {figures:?}");
    assert!(figures.longest_wait <= REGION_TIMEOUT, "{name}");
    figures
}

#[test]
fn a_rate_follows_its_traffic_with_few_waits() {
    type Weights = fn(f64, usize) -> f64;
    let patterns: [(&str, Weights); 3] = [("sun", sun), ("hop", hop), ("farthest", only_ap)];
    for (pattern, weights) in patterns {
        for (percents, burst) in [(THIRDS, 100), (UNEQUAL, 134)] {
            for (offered, is_strict) in [(90.0, true), (90.0, false), (150.0, true)] {
                let mut flow = Flow::new(1, &percents, rate(100, 1, burst), None);
                flow.exchange.charge.is_strict = is_strict;
                flow.offer(offered, MINUTE, weights);
                let name = format!("{pattern}, {percents:?}, {offered}/s, strict: {is_strict}");
                let figures = figures(&name, flow);
                assert!(figures.usage >= 0.98, "{name}");
                assert!(figures.waited <= 0.02, "{name}");
            }
        }
    }
}

#[test]
fn under_overload_everywhere_each_region_has_its_portion_and_few_requests_wait() {
    for (tokens, offered) in [(100, 300.0), (20, 75.0)] {
        let mut flow = Flow::new(1, &UNEQUAL, rate(tokens, 1, 100), None);
        flow.offer(offered, MINUTE, |_, _| 1.0);
        let name = format!("{tokens}/s under {offered}/s everywhere");
        flow.run_for(SECOND);
        let admitted = flow.exchange.decided.iter().filter(|one| one.is_admitted());
        let all = admitted.clone().count() as f64;
        for (region, percent) in UNEQUAL.into_iter().enumerate() {
            let own = admitted.clone().filter(|one| one.region == region).count() as f64;
            let share = 100.0 * own / all;
            assert!(
                (share - f64::from(percent)).abs() <= 1.0,
                "{name}: {share} % for {percent} %"
            );
        }
        let figures = figures(&name, flow);
        assert!(figures.usage >= 0.98 && figures.waited <= 0.02, "{name}");
    }
}

#[test]
fn a_small_burst_makes_requests_wait_and_wastes_little() {
    for (burst, least) in [(10, 0.94), (30, 0.97), (100, 0.97)] {
        for offered in [90.0, 150.0] {
            let mut flow = Flow::new(1, &UNEQUAL, rate(100, 1, burst), None);
            flow.offer(offered, MINUTE / 2, only_ap);
            let name = format!("a burst of {burst}, {offered}/s");
            assert!(figures(&name, flow).usage >= least, "{name}");
        }
    }
}

#[test]
fn one_region_spends_a_whole_quota() {
    for offered in [50.0, 2_000.0] {
        let mut flow = Flow::new(1, &UNEQUAL, daily(10_000), None);
        flow.offer(
            offered,
            Duration::from_secs_f64(10_500.0 / offered),
            only_ap,
        );
        let name = format!("a quota at {offered}/s");
        let figures = figures(&name, flow);
        assert!(figures.usage >= 0.999, "{name}");
        assert!(offered > 100.0 || figures.waited <= 0.02, "{name}");
    }
}

#[test]
fn each_region_keeps_half_its_portion_of_what_is_left_of_a_quota() {
    for seed in 1..=5 {
        let mut flow = Flow::new(seed, &UNEQUAL, daily(5_000), None);
        for _ in 0..9 {
            flow.offer(50.0, MINUTE / 6, only_ap);
            let held = [US, EU, AP].map(|region| flow.exchange.tokens(region));
            let left: u64 = held.iter().sum();
            for (tokens, percent) in held.into_iter().zip(UNEQUAL) {
                assert!(
                    tokens * 250 >= left * u64::from(percent),
                    "seed {seed}: {held:?}"
                );
            }
        }
    }
}

#[test]
fn a_region_that_is_cut_off_has_its_portion_of_a_rate_at_once() {
    let mut flow = Flow::new(1, &UNEQUAL, rate(100, 1, 100), None);
    flow.offer(90.0, 5 * SECOND, only_ap);
    flow.cut_off = Some(AP);
    let cut_at = flow.exchange.now;
    flow.offer(90.0, MINUTE, only_ap);
    flow.finish();
    let during = flow
        .exchange
        .decided
        .iter()
        .filter(|one| one.asked_at > cut_at);
    let admitted = during.clone().filter(|one| one.is_admitted()).count();
    assert!(admitted * 100 >= 25 * 60 * 98, "{admitted}");
    for one in during.filter(|one| !one.is_admitted() && one.asked_at > cut_at + 2 * SECOND) {
        let outcome = (one.outcome.verdict, one.outcome.remote);
        assert_eq!(outcome, (Verdict::Over, Remote::Unreachable));
        assert_eq!(one.decided_at, one.asked_at);
    }
}

#[test]
fn a_quota_is_unavailable_while_only_an_unreachable_region_may_have_tokens() {
    let mut flow = Flow::new(1, &UNEQUAL, daily(100), None);
    flow.cut_off = Some(EU);
    flow.offer(20.0, 10 * SECOND, only_ap);
    assert!(flow.finish().longest_wait <= REGION_TIMEOUT);
    let last = |flow: &Flow| {
        flow.exchange
            .decided
            .last()
            .expect("there are requests")
            .outcome
    };
    assert_eq!(last(&flow).verdict, Verdict::Unavailable);
    assert_eq!(last(&flow).remote, Remote::Unreachable);
    flow.cut_off = None;
    flow.offer(20.0, 10 * SECOND, only_ap);
    assert_eq!(flow.finish().usage, 1.0);
    assert_eq!(last(&flow).verdict, Verdict::Over);
    assert_eq!(
        last(&flow).remote,
        Remote::None,
        "a used-up quota makes no request wait"
    );
}

#[test]
fn a_key_causes_no_message_until_it_has_used_a_part_of_its_tokens() {
    for (limit, quiet) in [(rate(100, 1, 100), 10), (daily(100), 20)] {
        let mut exchange = linked(&UNEQUAL, limit);
        // One notice stands for all keys of a quota.
        ask(&mut exchange, US, 1);
        exchange.charge.key = Exchange::key(1);
        (0..quiet).for_each(|_| exchange.request(US, 1));
        assert_eq!(exchange.sent, []);
        assert_eq!(
            exchange.owner(US).statistics(exchange.time(US)).estimates,
            0
        );
    }
}

#[test]
fn tiny_limits_are_exact_in_any_region() {
    for limit in [daily(1), daily(2), daily(5), rate(5, 3_600, 5)] {
        for key in 0..20 {
            let mut exchange = linked(&UNEQUAL, limit);
            exchange.charge.key = Exchange::key(key);
            for attempt in 0..8 {
                let decided = ask(&mut exchange, (key + attempt * (key % 3)) as usize % 3, 1);
                let is_due = attempt < limit.capacity();
                assert_eq!(
                    decided.is_admitted(),
                    is_due,
                    "{limit:?}, key {key}: {decided:?}"
                );
            }
        }
    }
}

#[test]
fn the_remainder_is_exact_for_a_key_that_one_region_serves() {
    let mut exchange = linked(&UNEQUAL, daily(200));
    for left in (0..200).rev() {
        let Decided {
            charge, outcome, ..
        } = ask(&mut exchange, AP, 1);
        assert_eq!(
            charge.limit.capacity() + u64::from(outcome.elsewhere) - outcome.after,
            left
        );
    }
}

#[test]
fn a_cost_that_no_single_region_has_left_is_gathered() {
    let mut exchange = linked(&UNEQUAL, daily(100));
    let admitted = (0..4).map(|_| ask(&mut exchange, US, 30).is_admitted());
    assert_eq!(Vec::from_iter(admitted), [true, true, true, false]);
    assert_eq!(drain(&mut exchange, EU), 10);
}

#[test]
fn refunds_return_to_the_region_that_has_counted_or_lent_the_tokens() {
    let slow = rate(100, 86_400, 100);
    for (limit, hits, is_strict) in [
        (daily(2), 1, true),
        (daily(100), 20, true),
        (daily(100), 20, false),
        (slow, 20, true),
        (slow, 20, false),
    ] {
        for key in 0..10 {
            let mut exchange = linked(&UNEQUAL, limit);
            (exchange.charge.key, exchange.charge.is_strict) = (Exchange::key(key), is_strict);
            for round in 0..30 {
                exchange.request(AP, hits);
                // The refund comes before a loan, or after it.
                if round % 2 == 0 || exchange.waiting() > 0 {
                    exchange.deliver_all();
                }
                assert!(
                    exchange.decided[round].is_admitted(),
                    "{limit:?}, round {round}"
                );
                refund_last(&mut exchange, hits);
                exchange.deliver_all();
                wait(&mut exchange, TICK);
            }
            let lost = limit.capacity() - drain(&mut exchange, AP) as u64;
            // A strict bucket takes back less than it gave, so each region may lack a part of a token.
            let is_aged = limit == slow && is_strict;
            assert!(
                lost <= if is_aged { 3 } else { 0 },
                "{limit:?}, key {key}: {lost}"
            );
        }
    }
}

#[test]
fn a_debt_in_one_region_counts_against_the_tokens_of_all() {
    let mut exchange = linked(&UNEQUAL, daily(100));
    exchange.charge_afterwards(AP, 90);
    assert_eq!(drain(&mut exchange, AP), 10);
}

#[test]
fn a_refusal_for_a_debt_states_when_a_request_succeeds() {
    let indebted = |waited| {
        let mut exchange = linked(&UNEQUAL, rate(600, 60, 600));
        exchange.charge_afterwards(AP, 900);
        exchange.deliver_all();
        // The other buckets have tokens again, which the debt outweighs.
        wait(&mut exchange, SECOND * 5);
        let refusal = ask(&mut exchange, AP, 1);
        assert!(!refusal.is_admitted());
        let stated = refusal.outcome.reset;
        wait(&mut exchange, stated.mul_f64(waited));
        ask(&mut exchange, AP, 1).is_admitted()
    };
    assert_eq!([0.9, 1.0].map(indebted), [false, true]);
}

#[test]
fn a_refusal_of_a_cost_above_the_own_part_states_when_a_request_succeeds() {
    let retried = |waited| {
        let mut exchange = linked(&UNEQUAL, rate(100, 60, 100));
        assert!((0..2).all(|_| ask(&mut exchange, AP, 30).is_admitted()));
        let refusal = ask(&mut exchange, AP, 30);
        assert!(!refusal.is_admitted());
        wait(&mut exchange, refusal.outcome.reset.mul_f64(waited));
        ask(&mut exchange, AP, 30).is_admitted()
    };
    assert_eq!([0.9, 1.0].map(retried), [false, true]);
}

#[test]
fn a_read_of_a_quota_in_debt_predicts_the_request_while_a_region_is_cut_off() {
    for (debt, verdict) in [(10, Verdict::Unavailable), (70, Verdict::Over)] {
        let mut flow = Flow::new(1, &HALVES, daily(100), None);
        flow.cut_off = Some(US);
        flow.finish();
        flow.exchange.charge_afterwards(EU, 50 + debt);
        let read = flow.exchange.read(EU);
        flow.exchange.request(EU, 1);
        let request = flow.exchange.decided.last().expect("it does not wait");
        assert_eq!(request.outcome.verdict, verdict);
        assert_eq!(read.projected(request.charge).verdict, verdict);
    }
}

#[test]
fn a_refusal_under_overload_never_states_a_wait_of_zero() {
    let mut flow = Flow::new(1, &UNEQUAL, rate(100, 1, 134), None);
    flow.offer(300.0, SECOND * 10, only_ap);
    let refused = flow
        .exchange
        .decided
        .iter()
        .filter(|one| !one.is_admitted());
    let waits = Vec::from_iter(refused.map(|one| one.outcome.reset));
    assert!(waits.len() > 1_000);
    assert_eq!(waits.iter().filter(|wait| wait.is_zero()).count(), 0);
}

#[test]
fn tokens_that_return_to_another_region_are_found() {
    let mut exchange = linked(&HALVES, daily(2));
    ask(&mut exchange, EU, 1);
    assert_eq!(drain(&mut exchange, US), 1);
    exchange.refund(0, 1);
    wait(&mut exchange, MINUTE);
    assert_eq!(drain(&mut exchange, US), 1);
}

#[test]
fn a_reset_in_all_regions_gives_the_whole_quota_again() {
    let mut exchange = linked(&UNEQUAL, daily(100));
    assert_eq!(drain(&mut exchange, AP), 100);
    exchange.charge.clearing = Some(Clearing::Reset);
    [US, EU, AP]
        .into_iter()
        .for_each(|region| exchange.request(region, -i64::MAX));
    exchange.charge.clearing = None;
    assert_eq!(drain(&mut exchange, AP), 100);
}

#[test]
fn a_shadow_limit_delays_no_request_and_still_counts_in_other_regions() {
    let mut exchange = linked(&UNEQUAL, daily(100));
    exchange.charge.is_shadow = true;
    (0..110).for_each(|_| exchange.request(AP, 1));
    assert_eq!(exchange.waiting(), 0);
    exchange.deliver_all();
    let admitted = exchange
        .decided
        .iter()
        .filter(|one| one.is_admitted())
        .count();
    assert_eq!(admitted, 100);
    for _ in 0..5 {
        wait(&mut exchange, TICK);
        assert!(!ask(&mut exchange, AP, 1).is_admitted());
    }
    assert_eq!([US, EU].map(|region| exchange.tokens(region)), [0, 0]);
}

#[test]
fn a_region_that_cannot_lend_keeps_its_fixed_portion() {
    let mut exchange = linked(&UNEQUAL, daily(100));
    exchange.set_lenders(EU, |_| false);
    [US, AP]
        .into_iter()
        .for_each(|region| exchange.set_lenders(region, |other| other != EU));
    assert_eq!(drain(&mut exchange, AP), 65);
    assert_eq!(ask(&mut exchange, AP, 1).outcome.verdict, Verdict::Over);
    assert_eq!(drain(&mut exchange, EU), 35);
}

#[test]
fn nothing_is_lent_between_different_windows() {
    let mut exchange = linked(&HALVES, quota(10, 10));
    exchange.skews[EU] = 2 * SECOND;
    wait(&mut exchange, 8 * SECOND);
    assert_eq!(drain(&mut exchange, US), 5);
    assert_eq!(
        ask(&mut exchange, US, 1).outcome.verdict,
        Verdict::Unavailable
    );
    assert_eq!(exchange.tokens(EU), 5);
    wait(&mut exchange, 2 * SECOND);
    assert_eq!(drain(&mut exchange, US), 10);
}

#[test]
fn a_running_window_lends_the_tokens_of_an_earlier_record() {
    let mut exchange = linked(&HALVES, daily(4));
    exchange.misname(US, EU, Places::NONE);
    assert_eq!(drain(&mut exchange, US), 4);
}

#[test]
fn a_new_time_zone_stops_no_loan() {
    let mut exchange = linked(&HALVES, daily(100));
    ask(&mut exchange, US, 1);
    // The new day ends an hour sooner, and so does the running counter.
    let start_s = exchange.time(US).unix.as_secs() - 3_600;
    exchange.charge.limit = Limit::Quota {
        seconds: number(86_400),
        quota: 100,
        boundaries: Boundaries::new([0, 1, 2].map(|day| start_s + day * 86_400)),
    };
    assert_eq!(drain(&mut exchange, US), 99);
}

#[test]
fn the_tokens_of_a_late_reply_return_and_a_slow_lender_gets_small_loans() {
    let mut exchange = linked(&HALVES, daily(10_000));
    for (hits, is_late) in [(4_000, true), (1, false)] {
        exchange.request(US, hits);
        exchange.deliver_notices();
        let call = exchange.sent.remove(0);
        exchange.deliver(call);
        let reply = exchange.sent.remove(0);
        let lent = 5_000 - exchange.tokens(EU);
        assert!(if is_late { lent >= 100 } else { lent == 1 }, "{lent}");
        wait(&mut exchange, 2 * SECOND);
        exchange.deliver(reply);
        exchange.deliver_all();
        assert_eq!(exchange.tokens(EU), 5_000);
    }
}

#[test]
fn a_request_whose_stream_is_replaced_asks_again() {
    let mut exchange = linked(&HALVES, daily(2));
    (0..2).for_each(|_| exchange.request(US, 1));
    exchange.sent.clear();
    exchange.reconnect(US, EU);
    exchange.deliver_all();
    assert!(exchange.decided[1].is_admitted());
}

#[test]
fn a_call_that_ends_under_another_owner_leaves_no_wrong_estimate() {
    let mut exchange = linked(&HALVES, daily(2));
    (0..2).for_each(|_| exchange.request(US, 1));
    exchange.change_owner(US);
    wait(&mut exchange, 2 * SECOND);
    exchange.sent.clear();
    exchange.change_owner(US);
    assert_eq!(drain(&mut exchange, US), 1);
}

#[test]
fn lost_late_and_repeated_messages_and_new_owners_make_no_token() {
    let limits = [
        rate(60, 1, 60),
        rate(120, 1, 30),
        rate(6, 1, 6),
        daily(300),
        daily(5),
        quota(40, 2),
    ];
    for seed in 0..120 {
        let mut flow = Flow::new(seed, &UNEQUAL, limits[seed as usize % limits.len()], None);
        flow.is_rough = true;
        for _ in 0..25 {
            let pause = flow.rng.up_to_ms(800);
            flow.run_for(pause);
            let region = flow.rng.index(UNEQUAL.len());
            for _ in 0..[1, 5, 20, 70][flow.rng.index(4)] {
                flow.exchange
                    .request(region, 1 + i64::from(flow.rng.one_in(4)));
            }
            let index = flow.rng.index(flow.exchange.decided.len());
            match flow.rng.below(6) {
                0 => flow.exchange.change_owner(region),
                1 => flow.cut_off = flow.rng.one_in(2).then_some(region),
                _ if (flow.exchange.decided.get(index)).is_some_and(Decided::is_admitted) => {
                    flow.exchange
                        .refund(index, flow.exchange.decided[index].charge.hits);
                }
                _ => {}
            }
        }
        flow.run_for(2 * SECOND);
        assert_eq!(flow.first_excess(), None, "seed {seed}");
        assert_eq!(flow.exchange.waiting(), 0, "seed {seed}");
    }
}

#[test]
fn a_reply_adds_no_more_than_was_asked_for_and_a_refund_counts_once() {
    let mut exchange = linked(&HALVES, daily(1_000));
    exchange.request(US, 450);
    exchange.deliver_notices();
    let [
        call @ Envelope {
            letter:
                Letter::Call(Call {
                    purpose: Purpose::Ask(_, demand),
                    ..
                }),
            ..
        },
    ] = exchange.sent[..]
    else {
        panic!("expected one request for a loan: {:?}", exchange.sent);
    };
    exchange.sent.clear();
    exchange.deliver(call);
    let mut reply = exchange.sent.remove(0);
    let Letter::Reply(
        weir_gate_core::Reply {
            grant: Some(Grant { block, left, .. }),
            ..
        },
        _,
    ) = &mut reply.letter
    else {
        panic!("expected a grant: {reply:?}");
    };
    (block.tokens, *left) = (u32::MAX, i64::MAX);
    (0..3).for_each(|_| exchange.deliver(reply));
    assert_eq!(exchange.tokens(US), 50 + u64::from(demand.wanted));
    assert_eq!(drain(&mut exchange, US), 550);

    // The last request was refused, and the other region has counted the one before.
    let index = exchange.decided.len() - 2;
    exchange.refund(index, 1);
    let refund = exchange.sent.remove(0);
    (0..3).for_each(|_| exchange.deliver(refund));
    assert_eq!(exchange.tokens(EU), 1);
}

#[test]
fn a_call_can_only_take_tokens_of_its_own_world() {
    type Forgery = fn(&mut weir_gate_core::Charge);
    let forgeries: [Forgery; 6] = [
        |charge| charge.hits = -5,
        |charge| charge.hits = i64::MAX,
        |charge| charge.clearing = Some(Clearing::Reset),
        |charge| charge.sharing = Sharing::None,
        |charge| {
            charge.sharing = Sharing::World {
                whole: 10,
                seed_check: 2,
                family: charge.family(),
            }
        },
        |charge| charge.limit = Limit::Slots { slots: 10 },
    ];
    for (number, forge) in forgeries.into_iter().enumerate() {
        let mut exchange = linked(&HALVES, daily(10));
        exchange.request(EU, 1);
        exchange.request(US, 5);
        exchange.deliver_notices();
        let mut envelope = exchange.sent.remove(0);
        let Letter::Call(Call {
            purpose: Purpose::Ask(charge, _),
            ..
        }) = &mut envelope.letter
        else {
            panic!("expected a request for a loan: {envelope:?}");
        };
        forge(charge);
        exchange.deliver(envelope);
        exchange.deliver_all();
        assert_eq!(
            [US, EU].map(|region| exchange.tokens(region)),
            [0, 4],
            "forgery {number}"
        );
    }
}

#[test]
fn estimates_and_open_calls_are_bounded() {
    let mut exchange = linked(&HALVES, daily(2));
    exchange.charge.key = Exchange::key(u64::from(u32::MAX));
    ask(&mut exchange, US, 1);
    for key in 0..MAX_ESTIMATES as u64 + 100 {
        exchange.charge.key = Exchange::key(key);
        (0..2).for_each(|_| exchange.request(US, 1));
    }
    assert_eq!(exchange.sent.len(), MAX_OPEN_CALLS);
    assert_eq!(exchange.waiting(), MAX_OPEN_CALLS);
    let estimates = exchange.owner(US).statistics(exchange.time(US)).estimates;
    assert_eq!(estimates, MAX_ESTIMATES as u64);
    exchange.deliver_all();
    assert_eq!(exchange.waiting(), 0);
    exchange
        .engines()
        .for_each(weir_gate_core::Engine::check_invariants);
    assert!(ask(&mut exchange, US, 1).is_admitted());
}

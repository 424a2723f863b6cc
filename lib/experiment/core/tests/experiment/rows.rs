//! The rows of users: windows, caps and bounds, and copies that exchange them over a bad network.

use fastrand::Rng;
use weir_experiment::rows::{
    Batch, Cursor, Event, Losses, MAX_UNMATCHED, MAX_USERS, Moment, Rows, Step, Sums, Unsent,
};
use weir_model::experiment::{OwnMetric, mix};

use crate::support::shop;

const FULL: u32 = OwnMetric::FULL;

fn empty(origin: u32) -> Rows {
    Rows::new(&shop(&[1, 1]).experiment, origin)
}

const fn exposure(user: u64, second: u32) -> Event {
    Event {
        user,
        arm: 1,
        at: Moment(second * 10),
        values: None,
    }
}

/// Returns a purchase of a quarter of the cap.
const fn purchase(user: u64, second: u32) -> Event {
    Event {
        values: Some([FULL, FULL / 4, 0, 0]),
        ..exposure(user, second)
    }
}

fn batch(id: u64, events: impl IntoIterator<Item = Event>) -> Step {
    Step::Take(Batch {
        id,
        events: events.into_iter().collect(),
        dropped: 0,
    })
}

/// Returns the users, buyers and caps of revenue in the new arm.
fn counts(rows: &Rows) -> (u64, f64, f64) {
    let sums = rows.sums(Moment::MAX);
    (
        sums.users().compared[1],
        sums.values(1, 0).iter().sum(),
        sums.values(1, 1).iter().sum(),
    )
}

fn losses(rows: &Rows) -> Losses {
    rows.sums(Moment::MAX).users().losses
}

/// Sends what a new stream would, and returns the number of exposures in it.
fn send(from: &mut Rows, to: &mut Rows) -> usize {
    let mut cursor = from.cursor_of(&to.digests());
    let mut sent = 0;
    loop {
        let (changes, has_more) = from.changes(&mut cursor);
        sent += changes.exposures.len();
        to.apply(&Step::Merge(changes));
        if !has_more {
            return sent;
        }
    }
}

#[test]
fn a_user_counts_once_within_the_window_and_up_to_the_cap() {
    for (later, expected, [late, never_exposed]) in [
        (vec![exposure(1, 200)], (1, 0.0, 0.0), [0, 0]),
        (
            vec![purchase(1, 100), purchase(1, 460)],
            (1, 1.0, 0.5),
            [0, 0],
        ),
        (vec![purchase(1, 100); 9], (1, 1.0, 1.0), [0, 0]),
        (
            vec![
                Event {
                    values: Some([u32::MAX; 4]),
                    arm: 0,
                    ..purchase(1, 100)
                };
                2
            ],
            (1, 1.0, 1.0),
            [0, 0],
        ),
        (
            vec![exposure(1, 400), purchase(1, 461)],
            (1, 0.0, 0.0),
            [1, 0],
        ),
        (
            vec![purchase(1, 70), purchase(1, 69)],
            (1, 1.0, 0.25),
            [0, 1],
        ),
        (
            vec![Event {
                arm: 2,
                ..exposure(2, 0)
            }],
            (1, 0.0, 0.0),
            [0, 0],
        ),
    ] {
        let mut rows = empty(1);
        rows.apply(&batch(1, [exposure(1, 100)]));
        let step = batch(2, later);
        assert!(rows.apply(&step) && !rows.apply(&step));
        assert_eq!(
            (counts(&rows), losses(&rows)),
            (
                expected,
                Losses {
                    late,
                    never_exposed,
                    dropped: 0
                }
            ),
            "{step:?}"
        );
        let in_window = |second: u32| rows.sums(Moment(second * 10)).users().in_window;
        assert_eq!(
            [in_window(0), in_window(460), in_window(463)],
            [[0, 1], [0, 1], [0, 0]]
        );
    }
}

#[test]
fn an_outcome_waits_30_seconds_for_an_exposure_from_another_host() {
    for (seconds, buyers, never_exposed) in [(30, 1.0, 0), (31, 0.0, 1)] {
        let [mut one, mut other] = [1, 2].map(empty);
        one.apply(&batch(1, [exposure(1, 0)]));
        other.apply(&batch(1, [purchase(1, 1)]));
        assert!((0..seconds).all(|_| other.apply(&Step::Wait)));
        send(&mut one, &mut other);
        send(&mut other, &mut one);
        assert_eq!(
            (counts(&one).1, losses(&one).never_exposed),
            (buyers, never_exposed)
        );
    }
}

#[test]
fn a_copy_that_has_lost_its_last_steps_counts_nothing_twice() {
    let [mut one, mut other] = [1, 2].map(empty);
    one.apply(&batch(1, [exposure(1, 0)]));
    other.apply(&batch(1, [purchase(1, 1)]));
    for mut run in [other.clone(), other] {
        send(&mut one, &mut run);
        send(&mut run, &mut one);
        assert_eq!(counts(&one), (1, 1.0, 0.25));
    }
}

#[test]
fn copies_agree_after_lost_and_repeated_messages() {
    for seed in 0..100 {
        let mut random = Rng::with_seed(seed);
        let mut copies = [1, 2, 3].map(empty);
        let mut expected = Sums::new(2);
        let mut events = Vec::new();
        for user in (0..40).map(|user| user << 10) {
            let purchases = random.u32(..7);
            expected.add(
                1,
                user,
                [FULL * purchases.min(1), FULL / 4 * purchases.min(4), 0, 0],
            );
            events.extend([exposure(user, 0), exposure(user, 20)]);
            events.extend((0..purchases).map(|second| purchase(user, second)));
        }
        random.shuffle(&mut events);
        let mut cursors: [[Cursor; 3]; 3] = Default::default();
        let mut earlier = Vec::new();
        for (id, events) in (0..).zip(events.chunks(5)) {
            let [from, to] = [random.usize(..3), random.usize(..3)];
            earlier.push((from, batch(id, events.to_vec())));
            copies[from].apply(&batch(id, events.to_vec()));
            let merge = Step::Merge(copies[from].changes(&mut cursors[from][to]).0);
            if random.bool() {
                copies[to].apply(&merge);
            } else {
                let digests = copies[to].digests();
                cursors[from][to] = copies[from].cursor_of(&digests);
            }
            earlier.push((to, merge));
            let (receiver, repeated) = random.choice(&earlier).unwrap();
            copies[*receiver].apply(repeated);
        }
        for [from, to] in [[1, 0], [2, 0], [0, 1], [0, 2]].repeat(2) {
            let (changes, _) = copies[from].changes(&mut cursors[from][to]);
            copies[to].apply(&Step::Merge(changes));
        }
        assert!(
            copies.iter().all(|copy| copy.sums(Moment::MAX) == expected),
            "seed {seed}"
        );
        let [one, other, _] = &mut copies;
        assert_eq!(
            send(one, other),
            0,
            "seed {seed}: a new leader gets only what it lacks"
        );
    }
}

#[test]
fn beyond_a_million_the_users_with_the_smallest_hashes_stay() {
    let million = MAX_USERS as u64;
    let buyers = |users: std::ops::Range<u64>| {
        batch(
            users.start,
            users
                .map(mix)
                .flat_map(|user| [exposure(user, 0), purchase(user, 0)]),
        )
    };
    let [mut one, mut other] = [1, 2].map(empty);
    one.apply(&buyers(0..million));
    assert_eq!(counts(&one), (million, 1e6, 25e4));
    other.apply(&buyers(million..million * 5 / 4));
    send(&mut other, &mut one);
    send(&mut one, &mut other);
    let share = one.sums(Moment::MAX).users().sampled_share;
    let kept = (0..million * 5 / 4)
        .filter(|&user| mix(user) as f64 <= share * u64::MAX as f64)
        .count();
    assert!((980_000..=MAX_USERS).contains(&kept), "{kept}");
    for copy in [&one, &other] {
        assert_eq!(counts(copy), (kept as u64, kept as f64, kept as f64 / 4.0));
    }
}

#[test]
fn surplus_events_with_the_largest_hashes_are_dropped_and_reported() {
    let all = MAX_UNMATCHED as u64 + 10;
    let events = || (0..all).rev().map(|user| purchase(user, 0));
    let [mut unmatched, mut behind_gate] = [1, 2].map(empty);
    unmatched.apply(&batch(1, events()));
    let mut unsent = Unsent::default();
    events().for_each(|event| unsent.push(event));
    for (batch, _) in (0..).map_while(|id| unsent.take(id)) {
        behind_gate.apply(&Step::Take(batch));
    }
    for rows in [unmatched, behind_gate] {
        let kept = rows
            .intake()
            .waiting
            .into_iter()
            .map(|(event, _)| event.user);
        assert!(losses(&rows).dropped >= 10 && kept.eq(0..all - losses(&rows).dropped));
    }
}

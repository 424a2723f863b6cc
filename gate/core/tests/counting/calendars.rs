//! Quotas with boundaries of their own, and changes of them.

use std::num::NonZeroU64;

use weir_gate_core::{Boundaries, Limit};

use super::{DAY_S, START, at_ms, decide, hit, single};

const DAY: NonZeroU64 = NonZeroU64::new(DAY_S).unwrap();

/// Returns a quota with boundaries in hours from the start of the tests, which is 4 October.
pub(super) fn quota(seconds: NonZeroU64, hours: Option<[i64; 3]>) -> Limit {
    let time = |hour| START.as_secs().saturating_add_signed(hour * 3_600);
    Limit::Quota {
        seconds,
        quota: 1_000,
        boundaries: hours.and_then(|hours| Boundaries::new(hours.map(time))),
    }
}

/// Charges one key. Each step has its hour and its limit, the count after it, and the hour at which its window ends.
fn check(steps: &[(u64, Limit, u64, u64)]) {
    let mut engine = single(10);
    for step @ &(hour, limit, count, end) in steps {
        let outcome = decide(&mut engine, hit(1, limit), at_ms(hour * 3_600_000));
        assert_eq!(
            (outcome.after, hour + outcome.reset.as_secs() / 3_600),
            (count, end),
            "{step:?}"
        );
    }
}

#[test]
fn the_clock_of_the_owner_chooses_the_window() {
    let sent = quota(DAY, Some([5, 30, 53]));
    check(&[
        (4, sent, 1, 5),
        (5, sent, 1, 30),
        (4, sent, 2, 30),
        (29, sent, 3, 30),
        (30, sent, 1, 53),
        (53, sent, 1, 77),
    ]);
}

#[test]
fn a_new_zone_lengthens_the_running_window_once_while_some_gates_lack_it() {
    let utc = quota(DAY, None);
    for (hours, end) in [([-2, 22, 46], 46), ([4, 28, 52], 28)] {
        let local = quota(DAY, Some(hours));
        check(&[
            (9, utc, 1, 24),
            (9, local, 2, end),
            (9, utc, 3, end),
            (9, local, 4, end),
            (end - 1, local, 5, end),
            (end, local, 1, end + 24),
        ]);
    }
}

#[test]
fn a_new_first_day_ends_the_running_month_on_its_next_date() {
    let usual = quota(Limit::CALENDAR_MONTH, None);
    // These are the 17th, the 2nd and the 31st.
    for days in [[-17, 13, 44], [-2, 29, 59], [-4, 27, 57]] {
        let own = quota(Limit::CALENDAR_MONTH, Some(days.map(|day| day * 24)));
        check(&[
            (0, usual, 1, 28 * 24),
            (0, own, 2, days[1].unsigned_abs() * 24),
            (0, usual, 3, 28 * 24),
        ]);
    }
}

#[test]
fn a_ticket_with_an_old_calendar_moves_no_window() {
    let mut engine = single(10);
    let now = at_ms(9 * 3_600_000);
    let [old, new] = [[-2, 22, 46], [4, 28, 52]].map(|hours| hit(1, quota(DAY, Some(hours))));
    let ticket = decide(&mut engine, old, now);
    let moved = decide(&mut engine, new, now);
    engine.refund(old, ticket.receipt, now);
    engine.charge_afterwards(old, now);
    assert_eq!(decide(&mut engine, new, now).reset, moved.reset);
}

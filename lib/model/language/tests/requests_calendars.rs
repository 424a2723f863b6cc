//! `time_zone`, `reset`, and the windows of a calendar.

use weir_language::{
    calendar::Calendar,
    requests::{Scope, check, parse},
};
use weir_model::requests::Window;

/// 1 November 2026, 00:00 UTC.
const FIRST_S: i64 = 1_793_491_200;
/// The lengths of the months from then until February 2028.
const MONTHS: [i64; 16] = [
    30, 31, 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31, 31, 29,
];

fn file(keys: &str) -> String {
    format!(
        "version = 2\n[[action]]\nname = 'send'\n[[limit]]\nname = 'own'\nper = 'customer'\nactions = 'send'\n{}",
        keys.replace("; ", "\n")
    )
}

fn calendar(zone: &str) -> Calendar {
    let text = file(&format!("quota = '1 requests/day'; time_zone = '{zone}'"));
    Calendar::of(&parse(&text, Scope::Fleet).unwrap().limits[0])
}

/// Returns the days from [`FIRST_S`] to a date of 2027. Month 0 is the December before it.
fn day(month: usize, day: i64) -> i64 {
    MONTHS[..=month].iter().sum::<i64>() + day.min(MONTHS[month + 1]) - 1
}

#[test]
fn days_and_months_follow_the_published_changes_of_the_clocks() {
    // Each zone has its offset in January and in July, in minutes, and the days on which its clocks change.
    for (zone, january, july, first_change, second_change) in [
        ("Europe/Berlin", 60, 120, day(3, 28), day(10, 31)),
        ("America/New_York", -300, -240, day(3, 14), day(11, 7)),
        ("Asia/Kolkata", 330, 330, 0, 0),
        ("Pacific/Auckland", 780, 720, day(4, 4), day(9, 26)),
        ("UTC", 0, 0, 0, 0),
    ] {
        let calendar = calendar(zone);
        let midnight = |day| {
            let offset = if first_change < day && day <= second_change {
                july
            } else {
                january
            };
            (FIRST_S + day * 86_400 - offset * 60).unsigned_abs()
        };
        let days = (day(1, 1)..=day(13, 2)).map(midnight).collect();
        let months = (1..=31).map(|first: u8| {
            let starts = Vec::from_iter((0..=14).map(|month| midnight(day(month, first.into()))));
            (Window::CalendarMonth, Some(first), starts)
        });
        for (window, first, starts) in months.chain([(Window::DAY, None, days)]) {
            for &expected @ [start, end, _] in starts.array_windows() {
                for time in (start..end).step_by(40_000).chain([end - 1]) {
                    assert_eq!(
                        calendar.boundaries(window, first, time),
                        Some(expected),
                        "{zone} {first:?} {time}"
                    );
                }
            }
        }
    }
}

#[test]
fn windows_have_no_gaps_where_the_clocks_change_at_midnight() {
    for calendar in [
        "America/Santiago",
        "America/Havana",
        "Asia/Beirut",
        "America/Nuuk",
    ]
    .map(calendar)
    {
        let at = |time| calendar.boundaries(Window::DAY, None, time).unwrap();
        for time in (FIRST_S.unsigned_abs()..).step_by(3_000).take(11_000) {
            let [start, end, next_end] = at(time);
            assert!(
                (start..end).contains(&time) && at(end)[..2] == [end, next_end],
                "{calendar:?} {time}"
            );
        }
    }
}

#[test]
fn mistakes_are_named() {
    for (keys, expected) in [
        (
            "quota = '1 requests/day'; time_zone = 'Europe/Berln'",
            "did you mean \"Europe/Berlin\"",
        ),
        (
            "quota = '1 requests/day'; time_zone = 'New York'",
            "did you mean \"America/New_York\"",
        ),
        ("quota = '1 requests/day'; time_zone = '+01:00'", "IANA"),
        ("quota = '1 requests/day'; time_zone = 'CEST'", "IANA"),
        (
            "quota = '1 requests/h'; time_zone = 'UTC'",
            "per day or month",
        ),
        (
            "rate = '1 requests/day'; time_zone = 'UTC'",
            "per day or month",
        ),
        ("concurrent = '1 requests'; reset = true", "can be reset"),
        (
            "rate = '1 requests/day'; plans = { gold = '9 requests/day' }; promise = 'strict'",
            "write \"quota\"",
        ),
    ] {
        let problems = check(&file(keys), Scope::Fleet).problems;
        let texts = Vec::from_iter(problems.iter().map(|one| {
            format!(
                "{} {}",
                one.message,
                one.suggestion.as_deref().unwrap_or_default()
            )
        }));
        assert!(
            matches!(&texts[..], [only] if only.contains(expected)),
            "{keys}: {texts:?}"
        );
    }
    let without_actions =
        file("quota = '1 requests/day'; reset = true").replace("actions = 'send'", "");
    assert!(
        format!("{:?}", parse(&without_actions, Scope::Fleet).unwrap_err())
            .contains("needs `actions`")
    );
}

#[test]
fn a_monthly_plan_allows_both_keys() {
    for key in ["reset = true", "time_zone = ' europe/berlin'"] {
        let text = file(&format!(
            "quota = '1 requests/h'; plans = {{ gold = '9 requests/month' }}; {key}"
        ));
        let outcome = check(&text, Scope::Fleet);
        assert!(outcome.value.is_some(), "{key}");
    }
}

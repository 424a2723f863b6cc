//! The content of the page about all requests.

use serde_json::{Value, json};
use weir_traffic::figures::{Action, Count, Figures, Gate, Route};

use super::{Subject, View};
use crate::{frame::Host, query::MAX_ROWS};

/// Returns the page for the figures that these gates have sent.
fn page(url: &str, gates: &[Value]) -> String {
    let mut sum = Figures::default();
    for gate in gates {
        sum.add(serde_json::from_value(gate.clone()).unwrap());
        sum.gates.push(Gate::default());
    }
    let figures = Ok(sum);
    View::new(&url.parse().unwrap(), Host::Gate, &figures)
        .content(&Subject::All, &figures)
        .into_string()
}

fn with_successes(total: u64, rate: f64) -> Value {
    let count = json!({"total": total, "rate": rate});
    json!({
        "routes": {"shop": {"forwarded": count, "statuses": {"2xx": count}}},
        "limits": {"all": {"admitted": count}},
        "actions": {"login": {}},
        "services": {"shop": {}},
    })
}

#[test]
fn a_page_opens_with_totals_if_there_is_little_traffic() {
    for (url, total, rate, headline) in [
        ("/", 3, 0.0, ">3</b>"),
        ("/", 3, 1.5, ">3</b>"),
        ("/", 5_000, 0.5, ">5,000</b>"),
        ("/", 5_000, 7.0, ">7<i>/s"),
        ("/?show=rates", 3, 0.5, ">0.50<i>/s"),
        ("/?show=totals", 5_000, 7.0, ">5,000</b>"),
    ] {
        let page = page(url, &[with_successes(total, rate)]);
        assert!(page.contains(headline), "{headline} in {page}");
        let period = if headline.ends_with("/s") {
            "Means of the last 10 s"
        } else {
            "Counts since the start"
        };
        assert!(page.contains(period), "{period} in {page}");
    }
}

#[test]
fn routes_precede_clients_which_are_near_a_rate_from_half_of_its_burst() {
    let near = |key: &str, used: u32| json!({"key": key, "used": used, "capacity": 8});
    let limits = json!({"limits": {
        "rate": {"is_rate": true, "top": {"nearest": [near("hasty", 4), near("calm", 3)]}},
        "quota": {"top": {"nearest": [near("steady", 2)]}},
    }});
    let page = page("/", &[with_successes(3, 0.0), limits]);
    assert!(page.find("<h2>Routes").unwrap() < page.find("<h2>Most refused").unwrap());
    assert_eq!(
        ["hasty", "calm", "steady"].map(|key| page.contains(key)),
        [true, false, true]
    );
}

#[test]
fn a_column_appears_with_its_first_count_and_stays_at_a_rate_of_zero() {
    let once = json!({"total": 1});
    let troubled = json!({
        "routes": {"shop": {"refused": {"timeout": once, "over_limit": once}}},
        "limits": {"all": {"undecided": once, "refused_elsewhere": once, "would_refuse": once}},
        "actions": {"login": {"invalid": once}},
        "services": {"shop": {"throttle": {}}},
    });
    let before = page("/", &[with_successes(500, 5.0)]);
    let after = page("/", &[with_successes(500, 5.0), troubled]);
    for title in [
        "Errors",
        "Failed",
        "Refused",
        "Would refuse",
        "Refused without a count",
        "Refused by other limits",
        "Invalid",
        "Slots",
    ] {
        let title = format!(">{title}</th>");
        assert!(
            !before.contains(&title) && after.contains(&title),
            "{title}"
        );
    }
    for page in [before, after] {
        assert_eq!(
            page.matches("</th>").count(),
            page.matches("</td>").count(),
            "each table has one row"
        );
        assert!(page.contains(">–</td>") && !page.contains(">0<"), "{page}");
    }
}

#[test]
fn an_endpoint_names_its_failure_and_the_gates_that_have_it() {
    let older = json!({"healthy_at": 1});
    let failing = json!({"healthy_at": 1, "failing_at": 1, "failure": "timeouts"});
    let out = json!({"unhealthy_at": 1, "failure": "timeouts"});
    for (endpoints, text) in [
        ([&failing, &failing], " is failing: timeouts, still in use<"),
        (
            [&older, &failing],
            " is failing at 1 of 2 gates: timeouts, still in use<",
        ),
        ([&failing, &out], "still in use; out at 1 of 2 gates<"),
        ([&out, &out], " is out: timeouts<"),
        ([&older, &older], "http://a</bdi></span>"),
    ] {
        let gates =
            endpoints.map(|one| json!({"services": {"shop": {"endpoints": {"http://a": one}}}}));
        let page = page("/", &gates);
        assert!(page.contains(text), "{text} in {page}");
    }
}

#[test]
fn texts_of_gates_are_escaped_and_tables_are_bounded() {
    let hostile = "<script>\u{202e}alert(1)</script>".repeat(300);
    let route = |number: usize| {
        let forwarded = Count {
            total: 1,
            rate: number as f64,
        };
        (
            format!("route-{number}"),
            Route {
                matches: hostile.clone(),
                forwarded,
                ..Route::default()
            },
        )
    };
    let figures = Ok(Figures {
        gates: vec![Gate {
            problem: Some(hostile.clone()),
            ..Gate::default()
        }],
        actions: [(hostile.clone(), Action::default())].into(),
        routes: (0..=MAX_ROWS).map(route).collect(),
        ..Figures::default()
    });
    let page = |url: &str| {
        View::new(&url.parse().unwrap(), Host::Node, &figures)
            .content(&Subject::All, &figures)
            .into_string()
    };
    let all = page("/");
    assert!(
        all.contains("&lt;script&gt;\\u{202e}")
            && !all.contains("<script")
            && !all.contains('\u{202e}')
    );
    assert!(all.contains("route-50<") && !all.contains("route-0<"));
    assert!(all.contains("50 of 51") && all.contains("Actions") && all.len() < 100_000);
    assert!(page("/?q=+Route-0").contains("route-0<"));
}

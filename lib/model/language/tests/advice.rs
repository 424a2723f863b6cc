//! The advice for values of the wrong type, spelling or place.

use weir_language::{Draft, Problem, Severity, requests};

#[track_caller]
fn assert_only(problems: &[Problem], end: &str) {
    let lines = Vec::from_iter(
        problems
            .iter()
            .filter(|problem| problem.severity != Severity::Note)
            .map(ToString::to_string),
    );
    assert!(
        matches!(&lines[..], [only] if only.ends_with(end)),
        "{lines:#?}"
    );
}

#[test]
fn packet_limits_get_one_message_with_the_right_spelling() {
    for (keys, end) in [
        ("prefer = true", r#"is a boolean, expected "known""#),
        (
            "per = { source_v4 = 32 }\nban_for = 00:05:00",
            r#"write "5min""#,
        ),
        (
            "per = { source_v4 = 32 }\nban_for = '01:00:30'",
            r#"write "3630s""#,
        ),
        (
            "prefer = 'known'\nburst = '2 packets'\n[fleet]\nmax_members = 5",
            r#"write `burst = "100 packets"`, or lower `max_members`"#,
        ),
    ] {
        let text = format!(
            "version = 2\n[[limit]]\nname = 'a'\nproto = 'udp'\nports = [53]\nrate = '1k packets/s'\n{keys}"
        );
        assert_only(&Draft::of(&text).outcome.problems, end);
    }
}

#[test]
fn requests_files_get_one_message_with_the_right_spelling() {
    const FILE: &str = "version = 2\n[[service]]\nname = 's'\nendpoints = ['http://app:9000']\n[[auth]]\nname = 'k'\napi_keys = {}\n\
        [[route]]\nname = 'r'\npath = '/'\nservice = 's'\nauth = ['k']\ntimeout = '5s'\n[[limit]]\nname = 'l'\nrate = '9 requests/s'";
    for (good, bad, end) in [
        (
            ":9000",
            ":9000/api/",
            r#"write "http://app:9000", and `add_prefix = "/api"` in its routes"#,
        ),
        (
            "'http://app:9000'",
            "9000",
            r#"write "http://127.0.0.1:9000""#,
        ),
        (
            "= 2",
            "= 2\nlisten = ':80'",
            "--listen ADDRESS`, or write `listen` in [http] of the gate file",
        ),
        ("{}", "true", "begin with `api_keys = {}`"),
        ("'/'", "['/']", "write one string, without the brackets"),
        ("'l'", "7", r#"write "7""#),
        ("'5s'", "01:00:00", r#"write "1h""#),
        (
            "9 requests",
            "1.5k reqests",
            r#"did you mean "k requests"?"#,
        ),
    ] {
        assert_only(
            &requests::check(&FILE.replace(good, bad), requests::Scope::Fleet).problems,
            end,
        );
    }
}

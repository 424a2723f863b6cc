//! Tests of `prefer` and `ban_for`.

use std::time::Duration;

use weir_language::{Problem, Scope, Severity};
use weir_model::change::{Change, changes};

const PREFER: &str = "prefer = \"known\"";
const BAN: &str = "per = {}\nban_for = \"5min\"";

/// Returns a file with a limit for each item. The first limit has its lines from line 5.
fn text(limits: &[&str]) -> String {
    let limits = ('a'..).zip(limits).map(|(name, lines)| {
        let rate = match lines.contains("rate =") || lines.contains("block =") {
            true => "",
            false => "rate = \"100k packets/s\"",
        };
        format!("[[limit]]\nname = \"{name}\"\n{rate}\n{lines}\n")
    });
    format!("version = 2\n{}", limits.collect::<String>())
}

fn messages(scope: Scope, severity: Severity, limits: &[&str]) -> Vec<String> {
    let problems = scope.check(&text(limits)).problems;
    let found = problems.iter().filter(|one| one.severity == severity);
    found.map(Problem::to_string).collect()
}

#[test]
fn both_keys_show_in_differences_and_keep_the_bucket() {
    for (without, with, field, shown) in [
        ("", PREFER, "prefer", "known"),
        ("per = {}", BAN, "ban_for", "300s"),
    ] {
        let before = weir_language::check(&text(&[without]));
        let after = weir_language::check(&text(&[with]));

        let [before, after] = [before.value, after.value].map(Option::unwrap);
        assert_eq!(before.limits[0].revision, after.limits[0].revision);
        let changed = changes(&before, &after);
        let [(_, Change::Changed(fields))] = &changed[..] else {
            panic!("{changed:?}");
        };
        let fields = fields
            .iter()
            .map(|one| (one.field, &*one.before, &*one.after));
        assert_eq!(fields.collect::<Vec<_>>(), [(field, "", shown)]);
    }
}

#[test]
fn the_bounds_of_ban_for_are_accepted() {
    for (per, time, seconds) in [
        ("source_v4 = 16, source_v6 = 32", "1s", 1),
        ("source_v4 = 32, source_v6 = 64", "24h", 86_400),
    ] {
        let lines = format!("per = {{ {per} }}\nban_for = \"{time}\"");
        let policy = weir_language::parse(&text(&[&lines])).unwrap();
        assert_eq!(policy.limits[0].ban_for, Some(Duration::from_secs(seconds)));
    }
}

#[test]
fn misplaced_keys_and_bad_values_cause_one_error() {
    let ban = |per: &str| format!("ban_for = \"5min\"\nper = {{ {per} }}");
    for (lines, expected) in [
        ("prefer = \"knwon\"", "did you mean \"known\"?"),
        ("prefer = true", "5:10: error: `prefer` is a boolean"),
        (
            "prefer = \"known\"\nper = {}",
            "5:1: error: `prefer` with `per`",
        ),
        (
            "prefer = \"known\"\nblock = true",
            "`prefer` with `block = true`",
        ),
        (
            "ban_for = \"5min\"\nblock = true",
            "`ban_for` with `block = true`",
        ),
        ("ban_for = \"5min\"", "5:1: error: `ban_for` without `per`"),
        ("ban_for = \"25h\"\nper = {}", "`ban_for` is above one day"),
        ("ban_for = \"0s\"\nper = {}", "expected at least 1s"),
        ("ban_for = 300\nper = {}", "write \"300s\" or \"300min\""),
        ("ban_for = \"1h30m\"\nper = {}", "such as \"90min\""),
        (&ban("destination_v4 = 32"), "only sources can be banned"),
        (&ban("source_v4 = 15"), "write `source_v4 = 16`"),
        (&ban("source_v6 = 31"), "write `source_v6 = 32`"),
        (&ban("source_v6 = 65"), "write `source_v6 = 64`"),
        (&ban("source_v6 = 129"), "expected 1 to 128"),
    ] {
        let found = messages(Scope::Fleet, Severity::Error, &[lines]);
        assert!(
            matches!(&found[..], [one] if one.contains(expected)),
            "{lines}: {found:?}"
        );
    }
}

#[test]
fn two_preferring_limits_must_not_share_a_packet() {
    let udp = |rest: &str| format!("proto = \"udp\"\n{rest}");
    let flag = |flag: &str| format!("proto = \"tcp\"\ntcp_flags = [\"{flag}\"]");
    let connections = "rate = \"100k connections/s\"";
    for (one, other, meet) in [
        ("", "", true),
        ("", "mode = \"shadow\"", true),
        ("", "to = [\"192.0.2.1\"]", true),
        (
            "to = [\"192.0.2.0/24\"]",
            "to = [\"10.0.0.1\", \"192.0.2.9\"]",
            true,
        ),
        ("to = [\"192.0.2.0/24\"]", "to = [\"192.0.3.0/24\"]", false),
        ("to_file = \"/a\"", "to = [\"192.0.3.0/24\"]", true),
        ("to_file = \"/a\"", "to_file = \"/b\"", true),
        (&udp(""), "", true),
        (&udp(""), "proto = \"tcp\"", false),
        (&udp(""), &format!("{connections}\nquic = true"), true),
        (&udp("ports = [53]"), &udp("ports = [\"1-53\"]"), true),
        (&udp("ports = [53]"), &udp("ports = [123]"), false),
        (&udp("ports = [53]"), &udp("source_ports = [123]"), true),
        (
            &udp("source_ports = [53]"),
            &udp("source_ports = [123]"),
            false,
        ),
        (&flag("syn"), &flag("!syn"), false),
        (&flag("syn"), &flag("!ack"), true),
        ("length = \"20-100\"", "length = \"100-200\"", true),
        ("length = \"20-99\"", "length = \"100-200\"", false),
        ("from = [\"10.0.0.0/8\"]", "from = [\"10.1.0.0/16\"]", true),
        ("from = [\"10.0.0.0/8\"]", "from = [\"11.0.0.0/8\"]", false),
        ("from = [\"10.0.0.0/8\"]", "from_file = \"/a\"", true),
        (
            "from = [\"10.0.0.0/8\"]",
            "except = [\"10.0.0.0/8\"]",
            false,
        ),
        ("from = [\"10.0.0.0/8\"]", "except = [\"10.0.0.0/9\"]", true),
        ("from_file = \"/a\"", "except_file = \"/a\"", false),
        ("from_file = \"/a\"", "except_file = \"/b\"", true),
    ] {
        let [one, other] = [one, other].map(|lines| format!("{PREFER}\n{lines}"));
        for pair in [[&*one, &*other], [&*other, &*one]] {
            let found = messages(Scope::Fleet, Severity::Error, &pair);
            assert_eq!(found.len(), usize::from(meet), "{pair:?}: {found:?}");
            let expected = "\"a\" on line 3 also has `prefer`";
            assert!(found.iter().all(|one| one.contains(expected)), "{found:?}");
        }
    }
}

#[test]
fn the_number_of_limits_with_prefer_is_bounded() {
    for (count, errors) in [(1_024, 0), (1_025, 1)] {
        let limits = (1..=count).map(|number| {
            format!(
                "[[limit]]\nname = \"p{number}\"\nto = [\"2001:db8::{number}\"]\npromise = \"local\"\n\
                 rate = \"1k packets/s\"\n{PREFER}\n"
            )
        });
        let problems =
            weir_language::check(&format!("version = 2\n{}", limits.collect::<String>())).problems;
        let found = problems
            .iter()
            .filter(|one| one.severity == Severity::Error);
        let found = Vec::from_iter(found.map(Problem::to_string));
        assert_eq!(found.len(), errors, "{found:?}");
        assert!(
            found.iter().all(|one| one.contains("at most 1024")),
            "{found:?}"
        );
    }
}

#[test]
fn a_small_burst_for_each_host_causes_a_warning() {
    for (scope, lines, advice) in [
        (
            Scope::Fleet,
            "burst = \"1279 packets\"",
            Some("\"1280 packets\"`, or lower"),
        ),
        (Scope::Fleet, "burst = \"1280 packets\"", None),
        (
            Scope::Fleet,
            "burst = \"20 packets\"\npromise = \"local\"",
            None,
        ),
        (
            Scope::OneHost,
            "burst = \"19 packets\"",
            Some("\"20 packets\"`"),
        ),
        (Scope::OneHost, "burst = \"20 packets\"", None),
        (
            Scope::OneHost,
            "rate = \"500 kbit/s\"",
            Some("less than 20 packets, and"),
        ),
    ] {
        let found = messages(scope, Severity::Warning, &[&format!("{PREFER}\n{lines}")]);
        match (advice, &found[..]) {
            (None, []) => {}
            (Some(advice), [one]) if one.contains(advice) => {}
            _ => panic!("{lines}: {found:?}"),
        }
    }
}

#[test]
fn a_note_suggests_prefer_once_beside_a_limit_by_source() {
    let keyed = "per = {}\nrate = \"100 packets/s\"\nproto = \"udp\"";
    let cases: [(&[&str], _); 7] = [
        (
            &["", keyed],
            Some("3:8: note: a flood from many sources passes \"b\""),
        ),
        (
            &[keyed, "", "rate = \"1 Gbit/s\""],
            Some("9:8: note: a flood"),
        ),
        (&[PREFER, keyed], None),
        (&["proto = \"tcp\"", keyed], None),
        (&["block = true", keyed], None),
        (&["", "per = { destination_v4 = 32 }"], None),
        (&[keyed], None),
    ];
    for (limits, expected) in cases {
        let mut notes = messages(Scope::Fleet, Severity::Note, limits);
        notes.retain(|note| note.contains("`prefer"));
        match (expected, &notes[..]) {
            (None, []) => {}
            (Some(expected), [one]) if one.starts_with(expected) => {}
            _ => panic!("{limits:?}: {notes:?}"),
        }
    }
}

#[test]
fn a_limit_that_bans_or_prefers_is_not_superfluous_beside_an_equal_one() {
    let lower = "rate = \"50k packets/s\"";
    for (limits, idle) in [
        (["per = {}", BAN], "3:8: "),
        (["", PREFER], "3:8: "),
        ([lower, PREFER], "7:8: "),
    ] {
        let mut found = messages(Scope::Fleet, Severity::Warning, &limits);
        found.retain(|warning| warning.contains("changes nothing"));
        assert!(
            matches!(&found[..], [one] if one.starts_with(idle)),
            "{limits:?}: {found:?}"
        );
    }
}

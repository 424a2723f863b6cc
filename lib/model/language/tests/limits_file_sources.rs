//! Tests of the source filters of a limit, and of the messages about them.

use weir_language::Problem;
use weir_model::{
    Policy,
    change::{Change, changes},
};

/// Returns a file with one limit that has `lines` from line 5.
fn text(lines: &str) -> String {
    format!("version = 1\n[[limit]]\nname = \"a\"\nrate = \"10k packets/s\"\n{lines}\n")
}

fn read(lines: &str) -> Policy {
    weir_language::parse(&text(lines)).unwrap_or_else(|problems| panic!("{problems:#?}"))
}

/// Returns the errors and warnings, without notes.
fn messages(lines: &str) -> Vec<String> {
    let problems = weir_language::check(&text(lines)).problems;
    let loud = problems
        .iter()
        .filter(|one| one.severity != weir_language::Severity::Note);
    loud.map(Problem::to_string).collect()
}

#[test]
fn exceptions_are_excluded() {
    let policy = read("except = [\"192.0.2.10\", \"2001:db8::/48\"]");
    let expected = ["192.0.2.10/32", "2001:db8::/48"].map(|prefix| prefix.parse().unwrap());
    assert_eq!(policy.limits[0].matches.except, expected);
    let before = read("");
    let found = changes(&before, &policy);
    let [(_, Change::Changed(fields))] = &found[..] else {
        panic!("{found:?}");
    };
    assert_eq!(fields.len(), 1);
    assert_eq!(
        (fields[0].field, fields[0].after.as_str()),
        ("except", "192.0.2.10/32, 2001:db8::/48")
    );
    assert_eq!(read("except = []"), before, "it excludes nothing");
}

#[test]
fn exceptions_without_effect_cause_a_warning() {
    for (lines, expected) in [
        (
            "from = [\"10.0.0.0/8\"]\nexcept = [\"10.1.0.0/16\", \"192.0.2.1\"]",
            Some("6:26: warning: 192.0.2.1/32 is not in `from`, so it excludes nothing; remove it"),
        ),
        (
            "from = [\"10.0.0.0/8\"]\nexcept = [\"10.0.0.0/7\"]",
            Some(
                "6:1: error: `except` excludes every source: no packet could match; write narrower prefixes",
            ),
        ),
        ("from = [\"10.0.0.0/8\"]\nexcept = [\"10.1.0.0/16\"]", None),
        ("except = [\"0.0.0.0/0\"]", None),
    ] {
        assert_eq!(messages(lines), Vec::from_iter(expected), "{lines}");
    }
}

#[test]
fn source_ports_are_written_like_ports() {
    let policy = read("proto = \"udp\"\nsource_ports = [53, \"1900-1902\", 123, 1903]");
    let ports = &policy.limits[0].matches.source_ports;
    let ranges: Vec<_> = ports
        .iter()
        .map(|range| (range.first, range.last))
        .collect();
    assert_eq!(ranges, [(53, 53), (123, 123), (1900, 1903)]);
    let found = changes(&read("proto = \"udp\""), &policy);
    let [(_, Change::Changed(fields))] = &found[..] else {
        panic!("{found:?}");
    };
    assert_eq!(
        (fields[0].field, fields[0].after.as_str()),
        ("source_ports", "53, 123, 1900-1903")
    );
    for (lines, expected) in [
        (
            "source_ports = [53]",
            "5:1: error: `source_ports` with proto \"any\", which includes protocols without ports; write `proto = \"udp\"` or `proto = \"tcp\"`",
        ),
        (
            &format!(
                "proto = \"udp\"\nsource_ports = {:?}",
                Vec::from_iter((1..=65).step_by(2))
            ),
            "6:16: error: `source_ports` has 33 separate ranges, expected at most 32; use wider ranges, or several limits",
        ),
    ] {
        assert_eq!(messages(lines), [expected]);
    }
}

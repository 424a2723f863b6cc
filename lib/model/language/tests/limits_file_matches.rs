//! Tests of `block`, of the rarer keys of a match, and of version 2.

use weir_language::{Draft, Problem, Severity};
use weir_model::{
    Limit,
    change::{Change, changes},
    policy::{KeyAddress, Protocol},
};

const BLOCK: &str = "block = true";
const RATE: &str = "rate = \"10k packets/s\"";

/// Returns a file with one limit that has `amount` on line 4, and `lines` from line 5.
fn text(version: u32, amount: &str, lines: &str) -> String {
    format!("version = {version}\n[[limit]]\nname = \"a\"\n{amount}\n{lines}\n")
}

fn limit(text: &str) -> Limit {
    let policy = weir_language::parse(text).unwrap_or_else(|problems| panic!("{problems:#?}"));
    policy.limits[0].clone()
}

/// Returns the errors and warnings that the author gets.
fn messages(text: &str) -> Vec<String> {
    let problems = Draft::of(text).outcome.problems;
    let loud = problems.iter().filter(|one| one.severity != Severity::Note);
    loud.map(Problem::to_string).collect()
}

#[test]
fn a_block_needs_no_budget_lease_or_membership() {
    let block = limit(&text(1, BLOCK, ""));
    assert!(block.is_block() && !block.is_leased() && !block.needs_membership());
    assert!(!limit(&text(1, RATE, "block = false\npromise = \"local\"")).is_block());
}

#[test]
fn every_new_key_shows_in_differences_and_needs_a_new_host() {
    let many: Vec<u16> = (0..9).map(|number| 1_000 + 2 * number).collect();
    let ports = format!("proto = \"udp\"\nports = {many:?}");
    let before = weir_language::parse(&text(1, RATE, "")).unwrap();
    for (amount, lines, field, after) in [
        (BLOCK, "", "block", "true"),
        (
            RATE,
            "except_file = \"/etc/weir/home.txt\"",
            "except_file",
            "/etc/weir/home.txt",
        ),
        (RATE, "replies = \"Pass\"", "replies", "pass"),
        (
            RATE,
            "icmp_types = [\"echo-request\", \"Echo-Reply\", \"echo-request\"]",
            "icmp_types",
            "echo-reply, echo-request",
        ),
        (RATE, "icmp_types = \"echo-request\"", "proto", "icmp"),
        (RATE, "proto = \"GRE\"", "proto", "gre"),
        (RATE, "proto = 132", "proto", "sctp"),
        (RATE, "proto = \"253\"", "proto", "253"),
        (RATE, "length = \" -64\"", "length", "0-64"),
        (RATE, "length = \"1200-\"", "length", "1200-"),
        (RATE, "length = 84", "length", "84"),
        (
            RATE,
            "per = { destination_v6 = 56 }",
            "per",
            "destination_v4 32, destination_v6 56",
        ),
        (RATE, &ports, "proto", "udp"),
    ] {
        let outcome = weir_language::check(&text(1, amount, lines));
        let found = changes(&before, &outcome.into_result().unwrap());
        let [(_, Change::Changed(fields))] = &found[..] else {
            panic!("{lines}: {found:?}");
        };
        let has_field = fields
            .iter()
            .any(|one| (one.field, &*one.after) == (field, after));
        assert!(has_field, "{lines}: {fields:?}");
    }
}

#[test]
fn the_number_of_a_common_protocol_is_stored_as_its_name() {
    let numbered = Draft::of(&text(1, RATE, "proto = 17\nports = [53]")).document;
    assert!(numbered.contains("proto = \"udp\"\n"), "{numbered}");
    let quoted = Draft::of(&text(1, RATE, "proto = \"6\"")).document;
    assert_eq!(limit(&quoted).matches.protocol, Protocol::Tcp);
}

#[test]
fn keys_by_destination_have_buckets_of_their_own() {
    let by_source = limit(&text(1, RATE, "per = { source_v4 = 32, source_v6 = 128 }"));
    let by_destination = limit(&text(1, RATE, "per = { destination_v4 = 32 }"));
    let key = by_destination.per.unwrap();
    assert_eq!(
        (key.address, key.length_v4, key.length_v6),
        (KeyAddress::Destination, 32, 128)
    );
    assert_ne!(by_source.revision, by_destination.revision);
}

#[test]
fn wrong_values_and_combinations_name_their_cause() {
    for (amount, lines, expected) in [
        (BLOCK, RATE, "5:1: error: `rate` with `block = true`"),
        (BLOCK, "per = {}", "5:1: error: `per` with `block = true`"),
        ("block = false", "", "error: [[limit]] has no `rate`"),
        (
            "block = \"yes\"",
            "",
            "4:9: error: `block` is a string, expected true or false",
        ),
        (BLOCK, "except_file = \"home.txt\"", "not an absolute path"),
        (BLOCK, "replies = true", "`replies` is a boolean"),
        (
            BLOCK,
            "replies = \"pass\"\nproto = \"icmp\"",
            "warning: `replies` has no effect",
        ),
        (BLOCK, "proto = 0", "`proto` is 0, expected 1 to 255"),
        (BLOCK, "proto = 256", "`proto` is 256, expected 1 to 255"),
        (BLOCK, "proto = true", "`proto` is a boolean"),
        (
            BLOCK,
            "proto = 44",
            "warning: in IPv6, 44 is an extension header",
        ),
        (
            BLOCK,
            "proto = \"sctp\"\nports = [80]",
            "`ports` with proto \"sctp\"",
        ),
        (BLOCK, "icmp_types = [8]", "did you mean \"echo-request\"?"),
        (
            BLOCK,
            "icmp_types = [\"echo_request\"]",
            "did you mean \"echo-request\"?",
        ),
        (
            BLOCK,
            "icmp_types = []",
            "an empty list would match every message",
        ),
        (
            BLOCK,
            "icmp_types = [\"redirect\"]\nproto = \"udp\"",
            "5:1: error: `icmp_types` with proto \"udp\"",
        ),
        (BLOCK, "length = \"64-0\"", "did you mean \"0-64\"?"),
        (
            BLOCK,
            "length = \"0-19\"",
            "no IP packet is shorter than 20 bytes",
        ),
        (BLOCK, "length = \">1200\"", "like \"0-64\" or \"1200-\""),
        (BLOCK, "length = \"0-70000\"", "up to 65535"),
        (
            RATE,
            "per = { source_v4 = 32, destination_v4 = 32 }",
            "both sources and destinations",
        ),
        (
            RATE,
            "per = { destination_v4 = 33 }",
            "`destination_v4` is 33, expected 1 to 32",
        ),
    ] {
        let found = messages(&text(2, amount, lines));
        assert!(
            matches!(&found[..], [one] if one.contains(expected)),
            "{amount}, {lines}: {found:?}"
        );
    }
}

#[test]
fn a_block_makes_the_limits_idle_whose_packets_it_drops() {
    for (block, other, is_idle) in [
        ("", "per = {}", true),
        ("length = \"0-64\"", "length = \"40-64\"", true),
        ("length = \"0-64\"", "length = \"40-65\"", false),
        ("length = \"0-64\"", "", false),
        ("icmp_types = [\"echo-request\"]", "proto = \"icmp\"", false),
        ("replies = \"pass\"", "", false),
        ("except_file = \"/home.txt\"", "", false),
        ("mode = \"shadow\"", "", false),
    ] {
        let file = text(
            2,
            BLOCK,
            &format!("{block}\n[[limit]]\nname = \"b\"\n{RATE}\n{other}"),
        );
        let found = messages(&file);
        assert_eq!(
            found.len(),
            usize::from(is_idle),
            "{block}, {other}: {found:?}"
        );
    }
}

#[test]
fn version_2_has_a_default_burst_of_at_least_ten_packets() {
    let burst = |version, rate: &str, lines| {
        let draft = Draft::of(&text(version, &format!("rate = \"{rate}\""), lines));
        let limit = limit(&draft.document);
        limit.scale.tokens(limit.budget.burst)
    };
    for (rate, lines, of_1, of_2) in [
        ("10 packets/s", "", 1.0, 10.0),
        ("10 packets/s", "per = {}", 1.0, 10.0),
        ("10 packets/s", "burst = \"2 packets\"", 2.0, 2.0),
        ("500 packets/s", "", 50.0, 50.0),
        ("1 packets/day", "", 1.0, 10.0),
        // A key must repay its burst within 19.5 hours.
        ("1 packets/4h", "per = {}", 1.0, 4.0),
        ("1 connections/s", "proto = \"tcp\"", 10.0, 10.0),
    ] {
        assert_eq!(
            (burst(1, rate, lines), burst(2, rate, lines)),
            (of_1, of_2),
            "{rate}, {lines}"
        );
        let warnings = |version| messages(&text(version, &format!("rate = \"{rate}\""), lines));
        assert_eq!(warnings(2), [""; 0], "{rate}, {lines}");
        let of_burst = warnings(1)
            .iter()
            .any(|one| one.contains("the default burst is only 1 packet"));
        assert_eq!(of_burst, of_1 < of_2, "{rate}, {lines}");
    }
}

#[test]
fn a_file_may_have_only_exceptions_from_bans() {
    let file = "version = 1\n[bans]\nexcept = [\"203.0.113.0/24\", \"2001:db8::53\"]\n";
    assert_eq!(messages(file), [""; 0]);
    let expected = ["203.0.113.0/24", "2001:db8::53"].map(|text| text.parse().unwrap());
    assert_eq!(
        weir_language::parse(file).unwrap().fleet.never_banned,
        expected
    );
    let found = messages("version = 1\n[bans]\nexcpet = [\"203.0.113.0/24\"]\n");
    assert!(found[0].contains("did you mean `except`?"), "{found:?}");
}

#[test]
fn bans_can_let_replies_pass() {
    let file = "version = 2\n[bans]\nreplies = \"pass\"\n";
    assert!(
        weir_language::parse(file).unwrap().fleet.ban_replies == weir_model::policy::Replies::Pass
    );
    assert!(messages("version = 2\n[bans]\nreplies = true\n")[0].contains("replies"));
}

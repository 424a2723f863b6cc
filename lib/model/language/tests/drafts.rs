//! Tests of limits files in the spellings of people and templates, and of the documents that `weir
//! apply` stores.

use weir_language::{Draft, Scope, Severity};

const KEEP: &str = "on_expiry = \"keep\"";

/// Returns a file with one limit that has these lines, starting at line 4.
fn limit(lines: &str) -> String {
    format!("version = 1\n[[limit]]\nname = \"a\"\n{lines}\n")
}

/// Returns the stored lines, starting at line 4 and without the default `on_expiry`, and checks that they have the same meaning.
fn stored(lines: &str) -> String {
    let draft = Draft::of(&limit(lines));
    let problems = &draft.outcome.problems;
    let policy = draft
        .outcome
        .value
        .unwrap_or_else(|| panic!("{lines}: {problems:?}"));
    assert_eq!(
        weir_language::parse(&draft.document).as_ref(),
        Ok(&policy),
        "{lines}"
    );
    let lines = draft.document.lines().skip(3);
    Vec::from_iter(lines.filter(|line| line.trim() != KEEP)).join("\n")
}

/// Returns the problems of a limit with this severity.
fn messages(severity: Severity, lines: &str) -> Vec<String> {
    let problems = Draft::of(&limit(lines)).outcome.problems;
    let problems = problems
        .into_iter()
        .filter(|problem| problem.severity == severity);
    problems.map(|problem| problem.to_string()).collect()
}

#[test]
fn stored_documents_have_plain_spellings() {
    const RATE: &str = "rate = \"1k packets/s\"";
    for (line, expected) in [
        ("proto = \"UDP\"", "proto = \"udp\""),
        (
            "mode = \" Shadow\" # for now",
            "mode = \"shadow\" # for now",
        ),
        ("to = \"192.0.2.1\"", "to = [\"192.0.2.1\"]"),
        (
            "to = '198.51.100.0/255.255.255.0'",
            "to = [\"198.51.100.0/24\"]",
        ),
        (
            "to = [\" 192.0.2.1\", '[::2]']",
            "to = [\"192.0.2.1/32\", \"::2/128\"]",
        ),
        ("proto = 'udp'\nports = 53", "proto = 'udp'\nports = [53]"),
        (
            "proto = 'udp'\nports = [5.3e+01, '7000:7010']",
            "proto = 'udp'\nports = [53, \"7000-7010\"]",
        ),
        (
            "proto = 'tcp'\ntcp_flags = [\"SYN\", \"!Ack\"]",
            "proto = 'tcp'\ntcp_flags = [\"syn\", \"!ack\"]",
        ),
        ("floor = \"5e-1 percent\"", "floor = \"0.5%\""),
        ("per = { source_v4 = '24' }", "per = { source_v4 = 24 }"),
        ("burst = \"2 000 packets\"", "burst = \"2000 packets\""),
    ] {
        assert_eq!(
            stored(&format!("{RATE}\n{line}")),
            format!("{RATE}\n{expected}")
        );
    }
    assert_eq!(
        stored("rate = \"6 connections/10s\" # a guess\nproto = \"tcp\"\nburst = \"9 conns\""),
        "rate = \"36 connections/min\" # a guess\nproto = \"tcp\"\nburst = \"9 connections\""
    );
    let quoted = Draft::of("version = \"1\"\n[[limit]]\nname = \"a\"\nrate = \"1k packets/s\"\n");
    assert!(quoted.document.starts_with("version = 1\n"));
}

/// In a stored document of format 1, the default burst is a tenth of a second.
#[test]
fn the_default_burst_of_format_1_is_stored() {
    assert_eq!(
        stored("proto = \"tcp\"\n  rate = \"48 connections/min\"   # each\nports = [443]"),
        "proto = \"tcp\"\n  burst = \"10 connections\"\n  rate = \"48 connections/min\"   # each\nports = [443]"
    );
    for same in [
        "rate = \"48 packets/min\"",
        "proto = \"tcp\"\nrate = \"200 connections/s\"",
        "proto = \"tcp\"\nburst = \"1 connection\"\nrate = \"1 connection/s\"",
    ] {
        assert_eq!(stored(same), same);
    }
    let inline =
        "version = 1\nlimit = [{ name = \"a\", rate = \"1 connection/s\", proto = \"tcp\" }]\n";
    let draft = Draft::of(inline);
    let burst = "burst = \"10 connections\", on_expiry = \"keep\", rate = ";
    assert_eq!(draft.document, inline.replace("rate = ", burst));
    assert!(weir_language::parse(&draft.document).is_ok());
    // The text without it keeps its meaning.
    let [old, new] = [
        weir_language::parse(inline),
        weir_language::parse(&draft.document),
    ]
    .map(|policy| {
        let limit = policy.unwrap().limits[0].clone();
        limit.scale.tokens(limit.budget.burst)
    });
    assert_eq!((old, new), (1.0, 10.0));
}

#[test]
fn keep_is_stored_for_a_shared_limit_that_has_not_chosen() {
    for (lines, is_default) in [
        ("", true),
        ("promise = \"elastic\"", true),
        ("per = {}", true),
        ("mode = \"shadow\"\nburst = \"2 packets\"", true),
        ("promise = \" Strict\"", false),
        ("per = {}\npromise = \"strict\"", false),
        ("promise = \"local\"", false),
        ("on_expiry = \"floor\"", false),
        ("floor = \"1%\"", false),
    ] {
        for version in ["version = 1", "version = 2"] {
            let text = limit(&format!("rate = \"9k packets/s\"\n{lines}"));
            let text = text.replace("version = 1", version);
            let draft = Scope::Fleet.draft(&text);
            let [old, new] = [&text, &draft.document]
                .map(|stored| weir_language::parse(stored).unwrap().limits[0].clone());

            assert_eq!(new, draft.outcome.value.unwrap().limits[0], "{lines}");
            assert_eq!(new.is_kept(), is_default, "{lines}");
            assert_eq!(new.is_exact, lines.contains("trict"), "{lines}");
            assert!(!old.is_kept() && !new.lacks_default_keep, "{lines}");
            assert_eq!(old.lacks_default_keep, is_default, "{lines}");
            assert_eq!(Scope::Fleet.draft(&draft.document).document, draft.document);
        }
    }
}

#[test]
fn only_a_default_burst_grows_with_the_members() {
    for (lines, expected) in [
        ("rate = \"200 packets/s\"", [20.0, 157.0]),
        (
            "rate = \"200 packets/s\"\npromise = \"strict\"",
            [20.0, 157.0],
        ),
        ("rate = \"9k packets/s\"", [900.0, 900.0]),
        ("rate = \"2 connections/s\"\nproto = \"tcp\"", [16.0, 157.0]),
        ("rate = \"1 Mbit/s\"", [250_000.0, 157.0 * 1_518.0 * 8.0]),
        (
            "rate = \"200 packets/s\"\nburst = \"20 packets\"",
            [20.0, 20.0],
        ),
        ("rate = \"200 packets/s\"\nper = {}", [20.0, 20.0]),
        (
            "rate = \"200 packets/s\"\npromise = \"local\"",
            [20.0, 20.0],
        ),
    ] {
        for version in ["version = 1", "version = 2"] {
            let draft = Scope::Fleet.draft(&limit(lines).replace("version = 1", version));
            let limit = &weir_language::parse(&draft.document).unwrap().limits[0];
            let bursts = [3, 50].map(|members| limit.scale.tokens(limit.budget_for(members).burst));

            assert_eq!(bursts, expected, "{version}: {lines}");
        }
    }
}

#[test]
fn lines_of_the_stored_document_map_to_the_file() {
    let limit = "[[limit]]\nname = \"X\"\nproto = \"tcp\"\nrate = \"1 connection/s\"\n";
    let text = format!(
        "version = 1\n{}{}",
        limit.replace('X', "a"),
        limit.replace('X', "b")
    );
    let draft = Draft::of(&text);
    let file: Vec<&str> = text.lines().collect();
    for (line, stored) in (1..).zip(draft.document.lines()) {
        let found = file[draft.line_in_file(line) as usize - 1];
        assert!(
            found == stored || stored.starts_with("burst") || stored == KEEP,
            "{stored} {found}"
        );
    }
}

#[test]
fn a_rate_without_a_plain_spelling_is_stored_as_written() {
    let day = limit("rate = \"500 packets/day\"");
    let draft = Scope::Fleet.draft(&day);
    assert!(draft.outcome.value.is_some() && draft.document.contains("\"500 packets/day\""));
    let hour = limit("rate = \"48 packets/day\"");
    assert!(
        Scope::Fleet
            .draft(&hour)
            .document
            .contains("\"2 packets/h\"")
    );
}

#[test]
fn a_keys_default_burst_can_be_repaid() {
    // Ten connections would take a day.
    let lines = "proto = \"tcp\"\nper = {}\nrate = \"10 connections/day\"";
    let policy = Draft::of(&limit(lines)).outcome.value.expect("a policy");
    let limit = &policy.limits[0];
    assert_eq!(limit.scale.tokens(limit.budget.burst), 8.0);
}

#[test]
fn common_mistakes_have_a_suggestion() {
    const UDP: &str = "rate = \"1k packets/s\"\nproto = \"udp\"\n";
    for (line, expected) in [
        ("ports = [7000-7010]", "write `ports = [\"7000-7010\"]`"),
        ("ports = [\"80,443\"]", "write a list: [80, 443]"),
        ("ports = [\"https\"]", "write 443"),
        (
            "to = [u'198.51.100.0/24']",
            "write `to = ['198.51.100.0/24']`",
        ),
        (
            "to = [198.51.100.0/24]",
            "write `to = [\"198.51.100.0/24\"]`",
        ),
        (
            "to = ['192.0.2.1 192.0.2.2']",
            "write a list: [\"192.0.2.1\", \"192.0.2.2\"]",
        ),
        ("to = ['192.0.2.0/0.0.0.255']", "write \"192.0.2.0/24\""),
        (
            "to = ['192.0.2.1:53']",
            "write \"192.0.2.1\", and the port in `ports`",
        ),
        ("to = ['any']", "remove the key to match any address"),
        ("quic = True", "write `quic = true`"),
        ("per = \"source\"", "expected a table, like { … }"),
        ("burst = “5 packets”", "write `burst = \"5 packets\"`"),
        ("burst = 5 packets", "write `burst = \"5 packets\"`"),
        ("burst: \"5 packets\"", "write `burst = \"5 packets\"`"),
        ("burst = \"5 packets", "add a quotation mark at its end"),
        ("burst =", "`burst` has no value"),
        ("burst = 5", "\"5\" has no unit"),
        ("floor = None", "remove the key"),
        ("; burst", "write #"),
        ("rate = \"1 packet/s\"", "it already appears on line 4"),
    ] {
        let messages = messages(Severity::Error, &format!("{UDP}{line}"));
        assert!(
            matches!(&messages[..], [one] if one.contains(expected)),
            "{line}: {messages:?}"
        );
    }
    for (line, expected) in [
        ("rate = 1000", "write \"1000 packets/s\""),
        (
            "rate = \"1k packets/s\"\nproto = \"tcp/udp\"",
            "and a limit for each",
        ),
        (
            "rate = \"1k packets/s\"\nproto = \"icmpv6\"",
            "did you mean \"icmp\"?",
        ),
    ] {
        let messages = messages(Severity::Error, line);
        assert!(
            matches!(&messages[..], [one] if one.contains(expected)),
            "{line}: {messages:?}"
        );
    }
}

#[test]
fn addresses_that_no_packet_has_cause_a_warning() {
    for (line, expected) in [
        ("to = [\"0.0.0.0\"]", "remove `to` to match any address"),
        ("from = [\"::\"]", "remove `from` to match any address"),
        (
            "from = [\"::ffff:192.0.2.0/120\"]",
            "write \"192.0.2.0/24\"",
        ),
        ("to = [\"127.0.0.1\"]", "a loopback address"),
        ("from = [\"ff02::1\"]", "write it in `to`"),
        (
            "from = [\"0.0.0.0/0\"]",
            "IPv6 is not limited; add \"::/0\", or remove `from`",
        ),
        (
            "to = [\"::/0\", \"2001:db8::/32\"]",
            "IPv4 is not limited; add \"0.0.0.0/0\", or remove `to`",
        ),
        (
            "to = [\"192.0.2.1\"]\nfrom = [\"2001:db8::/32\"]",
            "no packet can match",
        ),
    ] {
        let messages = messages(
            Severity::Warning,
            &format!("rate = \"1k packets/s\"\n{line}"),
        );
        let found = messages.iter().any(|messages| messages.contains(expected));
        assert!(found, "{line}: {messages:?}");
    }
    for line in [
        "to = [\"224.0.0.1\"]",
        "from = [\"0.0.0.0/0\", \"::/0\"]",
        "to = [\"192.0.2.1\"]\nfrom = [\"0.0.0.0/0\"]",
        "from = [\"0.0.0.0/1\"]",
    ] {
        assert_eq!(
            messages(
                Severity::Warning,
                &format!("rate = \"1k packets/s\"\n{line}")
            ),
            [""; 0],
            "{line}"
        );
    }
}

#[test]
fn only_a_stored_mark_makes_limits_apply_to_the_default_management() {
    let applies = |text: &str| {
        weir_language::parse(text)
            .unwrap()
            .fleet
            .limits_default_management
    };
    for (lines, is_named) in [
        ("proto = \"tcp\"\nports = [22]", true),
        ("proto = \"udp\"\nports = [\"3000-4000\"]", true),
        ("proto = \"tcp\"\nports = [7946]", true),
        ("proto = \"esp\"", true),
        ("proto = \"tcp\"\nports = [443]", false),
        ("proto = \"tcp\"\nsource_ports = [22]", false),
        ("proto = \"tcp\"", false),
    ] {
        let text = limit(&format!("block = true\n{lines}"));
        let text = text.trim_end();
        assert!(!applies(text), "an earlier release has stored {lines}");
        let draft = Scope::Fleet.draft(text);
        assert_eq!(applies(&draft.document), is_named, "{lines}");
        assert_eq!(
            weir_language::parse(&draft.document).ok(),
            draft.outcome.value
        );
        assert_eq!(Scope::Fleet.draft(&draft.document).document, draft.document);
        // Release 0.8.0 reads the addition as a comment.
        let added = draft.document.strip_prefix(text).unwrap().trim();
        assert!(added.lines().all(|line| line.starts_with('#')), "{added}");
    }
    let draft = Scope::Fleet.draft(&limit("block = true\nproto = \"tcp\"\nports = [12181]"));
    assert!(!applies(&draft.clone().for_fleet_ports(&[2181]).document));
    assert!(applies(&draft.for_fleet_ports(&[12_181]).document));
}

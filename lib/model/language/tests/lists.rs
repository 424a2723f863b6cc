//! Tests of prefix lists in their published forms, and of the advice about prefixes.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use proptest::prelude::*;
use weir_language::{MAX_LIST_PREFIXES, Severity, host, prefix_list};
use weir_model::prefix::Prefix;

const BOTH: &str = "192.0.2.0/24 2001:db8::/32";
const HOSTS: &str = "192.0.2.7/32 198.51.100.9/32";

/// Lists in the forms of their publishers, each with its prefixes.
const FORMS: [(&str, &str); 20] = [
    (
        "# für alle\n\n 192.0.2.0/24 # a site\n[2001:db8::]/32\n192.0.2.7\n192.0.2.0/255.255.255.0#again\n",
        BOTH,
    ),
    ("[2001:db8::]/32\n192.0.2.0/24", BOTH),
    (
        "; A list © its authors\n; Expires: never\n192.0.2.0/24 ; SBL1\n2001:db8::/32 ; 198.51.100.9\n; EOF\n",
        BOTH,
    ),
    ("# IP\tlists\n#\n192.0.2.7\t10\n198.51.100.9\t3\n", HOSTS),
    (
        "192.0.2.7 - scanner\n198.51.100.9 // seen 12:30:01\n",
        HOSTS,
    ),
    (
        "192.0.2.0/24,DE,DE-BY,München,\n,,,,\n2001:db8::/32,,,,\n",
        BOTH,
    ),
    ("\"192.0.2.0/24\",\"DE\"\n2001:db8::/32;DE;Köln\n", BOTH),
    (
        "// ipfilter.dat\n192.000.002.000 - 192.000.002.255 , 000 , A site, #2\n\
         198.051.100.009 - 198.051.100.017 , 100 , Hosts\n203.000.113.000 - 203.000.113.255 , 200 , Allowed\n",
        "192.0.2.0/24 198.51.100.9/32 198.51.100.10/31 198.51.100.12/30 198.51.100.16/31",
    ),
    (
        "0.0.0.0-255.255.255.255\n::-ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff\n",
        "0.0.0.0/0 ::/0",
    ),
    (
        "create four hash:net family inet hashsize 1024 maxelem 65536 timeout 600 counters comment\n\
         add four 192.0.2.0/24 timeout 17 packets 3 bytes 180 comment \"a nomatch b; #1 für\"\n\
         create all list:set size 8\nadd all four\n\
         create six-1 hash:net family inet6\nadd six-1 2001:db8::/32\n",
        BOTH,
    ),
    (
        "create a hash:net\nadd a 192.0.2.128/25 timeout 9 nomatch\nadd a 192.0.2.0/24\nadd a 192.0.2.200\n\
         add a 203.0.113.0/24 comment \"x\" nomatch\ncreate b hash:ip netmask 30\nadd b 192.0.2.252\n",
        "192.0.2.0/25 192.0.2.200/32 192.0.2.252/30",
    ),
    (
        "@type tordnsel 1.0\nDownloaded 2026-01-02 03:04:05\nExitNode 00AA\nPublished 2026-01-01 10:00:00\n\
         LastStatus 2026-01-01 11:00:00\nExitAddress 192.0.2.7 2026-01-01 11:05:00\n\
         ExitAddress 198.51.100.9 2026-01-01 11:06:00\n",
        HOSTS,
    ),
    (
        "{\"cidr\":\"192.0.2.0/24\",\"sblid\":\"SBL1\"}\n{\"type\":\"metadata\",\"records\":1,\"copyright\":\"© A\"}\n\
         {\"cidr\":\"2001:db8::\\/32\",\"seen_by\":[\"198.51.100.9\"]}\n{\"type\":\"metadata\"}\n",
        BOTH,
    ),
    ("{\"cidr\":\"192.0.2.0/24\"}\n", "192.0.2.0/24"),
    (
        r#"{
  "syncToken": "1767225600", "createDate": "2026-01-01-00-00-00",
  "prefixes": [
    { "ip_prefix": "192.0.2.0/24", "region": "af-south-1", "service": "EC2" },
    { "ip_prefix": "192.0.2.0/24", "region": "af-south-1", "service": "AMAZON" }
  ],
  "ipv6_prefixes": [{ "ipv6_prefix": "2001:db8::/32", "region": "ca-central-1" }]
}"#,
        BOTH,
    ),
    (
        r#"{"creationTime": "2026-01-01T00:00:00.5", "prefixes": [{"ipv4Prefix": "192.0.2.0/24"}, {"ipv6Prefix": "2001:db8::/32"}]}"#,
        BOTH,
    ),
    (
        r#"{"result":{"ipv4_cidrs":["192.0.2.0/24"],"ipv6_cidrs":["2001:db8::/32"],"etag":"38f7"},"success":true,"errors":[],"next":null}"#,
        BOTH,
    ),
    (
        r#"{"client": "198.51.100.9", "ssh_keys": ["ssh-ed25519 AAAA/b"], "hooks": ["192.0.2.0/24", "2001:db8::/32"],
            "domains": {"website": ["*.example.org", "cafe.de"]}, "sizes": [1, -2, 0.5]}"#,
        BOTH,
    ),
    (
        "{\"addresses\":[\"192.0.2.0/24\"]}\n{\"ipv6_addresses\":[\"2001:db8::/32\"]}",
        BOTH,
    ),
    ("[\"198.51.100.9\",\n\"192.0.2.7\"]\n", HOSTS),
];

fn read(file: impl Into<Vec<u8>>) -> Result<String, Vec<String>> {
    let problems = |problems: Vec<_>| Vec::from_iter(problems.iter().map(ToString::to_string));
    let prefixes = prefix_list(file.into()).map_err(problems)?;
    Ok(Vec::from_iter(prefixes.iter().map(Prefix::to_string)).join(" "))
}

/// Returns the text as editors and shells save it.
fn saved(text: &str) -> [Vec<u8>; 8] {
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let latin1 = |text: &str| text.chars().map(|letter| letter as u8).collect();
    [
        text.into(),
        marked.clone().into(),
        text.replace('\n', "\r").into(),
        text.replace(' ', "\u{a0}").into(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        latin1(text),
        latin1(&text.replace(' ', "\u{a0}")),
    ]
}

#[test]
fn every_form_is_read_however_it_was_saved() {
    for (text, expected) in FORMS {
        for (way, bytes) in saved(text).into_iter().enumerate() {
            assert_eq!(read(bytes).as_deref(), Ok(expected), "way {way}: {text}");
        }
    }
}

#[test]
fn utf_16_without_its_mark_is_refused_with_the_cause() {
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let bytes = "192.0.2.1\n".encode_utf16().flat_map(unit).collect();
        let problems = weir_language::prefix_list(bytes).unwrap_err();
        assert!(
            problems[0]
                .message
                .contains("UTF-16 without a byte order mark")
        );
    }
}

#[test]
fn an_empty_list_needs_a_comment_or_an_empty_set() {
    for text in ["\n# none\n", "; none", "create a hash:ip family inet\n"] {
        assert_eq!(read(text).as_deref(), Ok(""));
    }
}

#[test]
fn a_damaged_byte_does_not_widen_a_prefix() {
    let damaged = b"198.51.100.0/24\n192.0.0.0/2\xb4\n";
    let problems = read(*damaged).unwrap_err();
    assert!(problems[0].contains("192.0.0.0/2?"), "{problems:?}");
}

#[test]
fn a_file_that_is_no_list_has_one_problem() {
    let page = format!("<!DOCTYPE html>\n{}", "<p>Try later</p>\n".repeat(500));
    for (bytes, expected) in [
        (&b""[..], "the list has no prefix"),
        (b"\xef\xbb\xbf\n \n", "the list has no prefix"),
        (b"ExitNode 00AA\n", "the list has no prefix"),
        (page.as_bytes(), "the file is a web page"),
        (b"404: Not Found", "it begins with \"404: Not Found\""),
        (
            b"429 Too Many\nRequests\n",
            "it begins with \"429 Too Many\"",
        ),
        (b"\x1b[2J\n", "it begins with \"\\u{1b}[2J\""),
        (b"\x1f\x8b\x08\0\0\n\xff\n", "the file is compressed"),
        (b"[]", "JSON without a list"),
        (
            br#"{"message":"slow down","ip":"192.0.2.7"}"#,
            "JSON without a list",
        ),
        (
            br#"{"errors":[{"client":"192.0.2.7"}]}"#,
            "JSON without a list",
        ),
        (br#"["192.0.2.7"]<html>"#, "not valid JSON"),
        (&[b'['; 100_000], "not valid JSON"),
        (br#"["192.0.2.7/24"]"#, "did you mean \"192.0.2.0/24\"?"),
        (br#"["192.0.2.0/24","192.0.300.0/24"]"#, "is not a prefix"),
        (
            b"{\"ip\":\"192.0.2.7\"}\n{\"first\":\"192.0.2.1\",\"last\":\"192.0.2.9\"}\n",
            "2:1: error: this record has several addresses",
        ),
    ] {
        let problems = read(bytes).unwrap_err();
        assert!(
            matches!(&problems[..], [one] if one.contains(expected)),
            "{problems:?}"
        );
    }
}

#[test]
fn a_truncated_document_is_refused() {
    let (document, _) = FORMS
        .iter()
        .find(|form| form.0.contains("syncToken"))
        .unwrap();
    for end in 1..document.len() {
        let problems = read(&document[..end]).unwrap_err();
        assert!(problems[0].contains("ends in the middle"), "{problems:?}");
    }
}

#[test]
fn lines_that_could_be_misread_are_refused() {
    let long = "1".repeat(1_000_000);
    for (line, expected) in [
        ("10.0.0.1, 10.0.0.2", "write one prefix on each line"),
        ("10.0.0.0\t10.0.0.255\t24", "or a range as FIRST-LAST"),
        ("10.0.0.0;10.0.0.255", "the second column is \"10.0.0.255\""),
        ("\"10.0.0.0\",\"::/8\"", "the second column is \"::/8\""),
        ("10.0.0.0-10.0.0.9 10.0.1.1", "the second column"),
        ("10.0.0.0 255.0.0.0", "with a slash"),
        ("10.0.0.0 /8", "with a slash"),
        ("10.0.0.9-10.0.0.1", "the lower one first"),
        ("10.0.0.1 - ::1", "is not a range"),
        ("10.0.0.1 - 10.0.", "is not a range"),
        ("10.0.0.1 – 10.0.0.9", "write a range as FIRST-LAST"),
        ("10.0.0.1 to 10.0.0.9", "write a range as FIRST-LAST"),
        ("10.0.0.1 -", "is not a range"),
        ("010.0.0.1", "write \"10.0.0.1\""),
        ("10.0.0.*", "write \"10.0.0.0/24\""),
        ("10.0.0.1/8", "did you mean \"10.0.0.0/8\"?"),
        ("10.0.0.1:80", "write one prefix on each line"),
        ("0.0.0.0 example.org", "hosts file"),
        (",US,10.0.0.1", "does not begin with a prefix"),
        ("network,country", "`#` before other text"),
        ("create a hash:ip,port", "hash:net"),
        ("create a hash:ip bitmask 255.0.255.0", "`bitmask`"),
        ("add a 10.0.0.1,tcp:80", "hash:net"),
        (&long, "1000000 bytes are not a prefix"),
    ] {
        let problems = read(format!("192.0.2.7\n{line}\n")).unwrap_err();
        let is_expected = |one: &str| one.starts_with("2:1:") && one.contains(expected);
        assert!(
            matches!(&problems[..], [one] if is_expected(one)),
            "{line:.40}: {problems:?}"
        );
    }
}

#[test]
fn the_first_invalid_lines_are_reported() {
    let text = "10.0.0.0/8\nnonsense\n# 1\n10.0.0.1/8\n\n300.1.2.3\n";
    let problems = prefix_list(text.into()).unwrap_err();
    let lines: Vec<u32> = problems.iter().map(|problem| problem.line).collect();
    assert_eq!(lines, [2, 4, 6]);
    for (problem, text) in problems.iter().zip(["nonsense", "10.0.0.1/8", "300.1.2.3"]) {
        assert!(problem.message.contains(text), "{problem}");
    }
    let problems = read(text.repeat(1_000)).unwrap_err();
    assert_eq!(problems.len(), 6);
    assert!(problems[5].ends_with("the rest of the list was not read"));
}

#[test]
fn single_entries_have_their_lines() {
    let entries = |text: &str| {
        let mut entries = Vec::new();
        let visited = weir_language::list_entries(text.into(), |line, entry| {
            entries.push((line, entry.ok().map(Prefix::length)));
        });
        visited.ok().map(|()| entries)
    };
    let text = "add a ::1\n10.0.0.0/8\n\nnonsense\n10.0.0.1-10.0.0.3\n";
    let of_lines = [(2, Some(8)), (4, None), (5, Some(32)), (5, Some(31))];
    let mut expected = Vec::from(of_lines.map(|(line, length)| (Some(line), length)));
    expected.push((None, Some(128)));
    assert_eq!(entries(text), Some(expected));
    assert_eq!(entries("[\"10.0.0.0/8\"]"), Some(vec![(None, Some(8))]));
    assert_eq!(entries("<html>\n10.0.0.0/8"), None);
}

#[test]
fn long_lists_are_refused() {
    // The range and the set with its hole each consist of more than 100 prefixes.
    let holes = (0..10_000).map(|set| format!("add {set} ::/0\nadd {set} ::1 nomatch\n"));
    for text in [
        "::\n".repeat(MAX_LIST_PREFIXES + 1),
        format!("[{}0]", "\"::\",".repeat(MAX_LIST_PREFIXES + 1)),
        "::1-ffff::\n".repeat(10_000),
        holes.collect(),
    ] {
        let problems = read(text).unwrap_err();
        assert!(
            problems[0].contains("more than 1000000 prefixes"),
            "{problems:?}"
        );
    }
}

/// Returns the warnings about a limit with these keys, whose lists are all `list`.
fn list_warnings(keys: &str, list: &str) -> Vec<String> {
    let text = format!("version = 1\n[[limit]]\nname = \"listed\"\n{keys}\n");
    let outcome = weir_language::check(&text).with_lists(Severity::Error, |_| Ok(list.into()));
    assert!(outcome.value.is_some(), "{:?}", outcome.problems);
    let problems = outcome.problems.iter().map(ToString::to_string);
    problems.filter(|one| one.contains("the list")).collect()
}

#[test]
fn a_malformed_address_in_a_json_array_is_refused() {
    let problems = read(r#"["192.0.2.1", "192.0.2.300"]"#).unwrap_err();
    assert!(problems[0].contains("192.0.2.300"), "{problems:?}");
    assert!(read(r#"{"version": "1.2.3.400", "list": ["192.0.2.1"]}"#).is_ok());
}

#[test]
fn an_empty_list_of_exceptions_from_a_block_causes_a_warning() {
    let found = list_warnings("except_file = \"/a\"\nblock = true", "# none");
    assert!(found[0].contains("blocks every source"), "{found:?}");
    assert_eq!(
        list_warnings("from_file = \"/a\"\nblock = true", "# none"),
        [""; 0]
    );
}

#[test]
fn a_list_that_blocks_local_addresses_causes_a_warning() {
    const BLOCKS: &str = "from_file = \"/a\"\nblock = true";
    let list = "10.0.0.0/8\n169.254.1.0/24\n192.0.2.0/24\n192.168.0.0/15\n";
    assert_eq!(
        list_warnings(BLOCKS, list),
        [
            "4:13: warning: the list /a has private or link-local addresses, so \"listed\" may block your own \
             network; add them to `except`: [\"10.0.0.0/8\", \"169.254.0.0/16\", \"192.168.0.0/16\"]"
        ]
    );
    let by_rate = list_warnings("from_file = \"/a\"\nrate = \"1 packets/day\"", list);
    assert_eq!(by_rate, list_warnings(BLOCKS, list));
    let except =
        "except = [\"10.0.0.0/9\", \"10.128.0.0/9\", \"169.254.1.0/24\", \"192.168.0.0/17\"]";
    let partly = list_warnings(&format!("{BLOCKS}\n{except}"), list);
    assert!(partly[0].ends_with(": [\"192.168.0.0/16\"]"), "{partly:?}");
    for (keys, list) in [
        (BLOCKS, "192.0.2.0/24"),
        (&format!("{BLOCKS}\nexcept_file = \"/b\""), list),
        (&format!("{BLOCKS}\nexcept = [\"fe80::/10\"]"), "fe80::/64"),
        ("from_file = \"/a\"\nrate = \"1 packets/s\"", list),
        ("to_file = \"/a\"\nrate = \"1 packets/day\"", list),
    ] {
        assert_eq!(list_warnings(keys, list), [""; 0], "{keys}");
    }
}

#[test]
fn prefixes_in_other_notations_get_their_own_advice() {
    for (text, expected) in [
        (
            "192.0.2.0-192.0.2.127",
            "write this range as \"192.0.2.0/25\"",
        ),
        (
            "192.0.2.8 – 192.0.2.16",
            "as \"192.0.2.8/29\", \"192.0.2.16/32\"",
        ),
        ("192.0.2.4-7", "as \"192.0.2.4/30\""),
        ("2001:db8::-2001:db8::ff", "as \"2001:db8::/120\""),
        (
            "192.0.2.1-192.0.2.254",
            "14 prefixes: write the wider \"192.0.2.0/24\"",
        ),
        ("192.0.2.*", "write \"192.0.2.0/24\""),
        ("10.x.x.x", "write \"10.0.0.0/8\""),
        ("192.168.", "write \"192.168.0.0/16\""),
        ("172.16/12", "write \"172.16.0.0/12\""),
        ("192.000.002.010", "write \"192.0.2.10\": some programs"),
        ("192.0.02.0/24", "write \"192.0.2.0/24\": some programs"),
        ("fe80::1%eth0", "write \"fe80::1\", without the zone"),
        ("fe80::%br-0/64", "write \"fe80::/64\", without the zone"),
        ("192.*.2.1", "write it like"),
    ] {
        let advice = host::prefix(text).unwrap_err().suggestion.unwrap();
        assert!(advice.contains(expected), "{text}: {advice}");
    }
}

fn contains(prefixes: &[Prefix], address: IpAddr) -> bool {
    let around = |prefix: &Prefix| Prefix::containing(address, prefix.length()) == Some(*prefix);
    prefixes.iter().any(around)
}

proptest! {
    #[test]
    fn a_range_has_exactly_its_addresses(ends: [u128; 2], shift in 0..128_u32) {
        let [first, last] = [ends[0].min(ends[1]) >> shift, ends[0].max(ends[1]) >> shift];
        let (width, address): (u32, fn(u128) -> IpAddr) = match shift {
            ..96 => (128, |bits| Ipv6Addr::from_bits(bits).into()),
            _ => (32, |bits| Ipv4Addr::from_bits(bits as u32).into()),
        };
        let text = format!("{}-{}", address(first), address(last));
        let mut next = first;
        for prefix in prefix_list(text.into()).unwrap() {
            prop_assert_eq!(prefix.address(), address(next));
            next += 1 << (width - u32::from(prefix.length()));
        }
        prop_assert_eq!(next - 1, last);
    }

    #[test]
    fn the_narrowest_member_of_a_set_decides(
        members in prop::collection::vec((any::<u8>(), 24..=32_u8, any::<bool>()), 1..12),
    ) {
        let address = |octet| IpAddr::from([192, 0, 2, octet]);
        let members: std::collections::BTreeMap<Prefix, bool> = members
            .into_iter()
            .map(|(octet, length, matches)| (Prefix::containing(address(octet), length).unwrap(), matches))
            .collect();
        let line = |(prefix, matches): (&Prefix, &bool)| {
            format!("add a {prefix}{}\n", if *matches { "" } else { " nomatch" })
        };
        let prefixes = prefix_list(String::from_iter(members.iter().rev().map(line)).into()).unwrap();
        for address in (0..=255).map(address) {
            let around = members.iter().filter(|(prefix, _)| contains(&[**prefix], address));
            let narrowest = around.max_by_key(|(prefix, _)| prefix.length());
            prop_assert_eq!(contains(&prefixes, address), narrowest.is_some_and(|(_, matches)| *matches));
        }
    }

    #[test]
    fn damaged_files_give_a_sorted_list_or_a_few_printable_problems(
        form in prop::sample::select(&FORMS[..]),
        way in 0..8_usize,
        changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..8),
    ) {
        let mut bytes = saved(form.0)[way].clone();
        for (index, byte) in changes {
            *index.get_mut(&mut bytes) = byte;
        }
        match prefix_list(bytes) {
            Ok(prefixes) => prop_assert!(prefixes.is_sorted_by(|one, next| one < next && !one.contains(*next))),
            Err(problems) => {
                prop_assert!((1..=6).contains(&problems.len()));
                prop_assert!(problems.iter().all(|problem| !problem.to_string().contains(char::is_control)));
            }
        }
    }

    #[test]
    fn advice_names_only_valid_prefixes(text in "([0-9]{1,3}|[.]|[.]|[-*x%/: ]|::|fe80){1,12}") {
        let advice = host::prefix(&text).err().and_then(|diagnostic| diagnostic.suggestion);
        for quoted in advice.unwrap_or_default().split('"').skip(1).step_by(2) {
            prop_assert!(host::prefix(quoted).is_ok(), "{quoted}");
        }
    }
}

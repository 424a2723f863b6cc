//! The kinds of file.

use proptest::{prelude::*, test_runner::RngSeed};
use weir_language::FileKind;

const SAMPLES: [(&str, FileKind); 27] = [
    (include_str!("fixtures/regions.toml"), FileKind::Regions),
    ("[[regions]]", FileKind::Regions),
    ("region = 'eu'\nfleet = 'eu'", FileKind::Node),
    (include_str!("fixtures/fleet.toml"), FileKind::Packets),
    (
        "[[limit]]\nproto = 'udp'\nrate = '9 requests/s'",
        FileKind::Packets,
    ),
    (include_str!("fixtures/edge.toml"), FileKind::Requests),
    ("[[limit]]\nrate = '9 requests/s'", FileKind::Requests),
    ("[[limit]]\nrate = '9r/s'", FileKind::Requests),
    ("limit = [{ quota = '9 tokens/day' }]", FileKind::Requests),
    ("[[route]]\n[http]\n[zookeeper]", FileKind::Requests),
    ("[experiment]\nname = 'a", FileKind::Experiment),
    (
        include_str!("../../../../deploy/examples/node.toml"),
        FileKind::Node,
    ),
    ("fleet = 'edge'\n[http]", FileKind::Node),
    ("interfaces = [\n'eth0']", FileKind::Node),
    (
        include_str!("../../../../deploy/examples/gate.toml"),
        FileKind::Gate,
    ),
    ("[http]\nlisten = '192.0.2.1:80'", FileKind::Gate),
    ("node.socket = '/run/a'", FileKind::Gate),
    ("--- # edge\n\"domain\": edge", FileKind::Descriptors),
    (
        r#"{"time": 1, "hooks": ["192.0.2.0/24"]}"#,
        FileKind::PrefixList,
    ),
    (r#"{"sha256": "00", "customer": "time"}"#, FileKind::Keys),
    ("---\ndomain: edge", FileKind::Descriptors),
    ("192.0.2.0/24 ; id=7", FileKind::PrefixList),
    ("network,country\n2001:db8::/32,SE", FileKind::PrefixList),
    (
        r#"{"prefixes": [{"ip_prefix": "192.0.2.0/24"}]}"#,
        FileKind::PrefixList,
    ),
    (r#"{"sha256": "00", "customer": "a"}"#, FileKind::Keys),
    (r#"{"customer": "a", "plan": "gold"}"#, FileKind::Overrides),
    (
        r#"{"format": "weir backup", "sha256": "00"}"#,
        FileKind::Backup,
    ),
];

#[test]
fn each_sample_has_its_kind_also_behind_a_long_comment() {
    let comment = "# ü\n".repeat(FileKind::START_BYTES);
    for (text, kind) in SAMPLES {
        assert_eq!(FileKind::of_start(text.as_bytes()), Some(kind), "{text}");
        assert_eq!(
            FileKind::of(&format!("{comment}{text}")),
            Some(kind),
            "{text}"
        );
    }
    for text in [
        "",
        "version = 2",
        "[[limit]]\nrate = 'fast'",
        "hello",
        "version = 2\nfleet = 'a'",
        r#"{"time":1,"status":200,"customer":"descriptors"}"#,
    ] {
        assert_eq!(FileKind::of(text), None, "{text}");
    }
}

#[test]
fn a_stray_table_is_left_to_the_reader() {
    assert_eq!(
        FileKind::mismatch("[https]\n[[route]]", &[FileKind::Gate]),
        None
    );
    assert_eq!(FileKind::mismatch("[http]", &[FileKind::Node]), None);
    assert!(FileKind::mismatch("[[route]]", &[FileKind::Gate]).is_some());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn comments_and_encodings_do_not_change_the_kind(own in 0..SAMPLES.len(), other in 0..SAMPLES.len(), is_windows: bool) {
        let (text, kind) = SAMPLES[own];
        // JSON has no comments.
        let comments = SAMPLES[other].0.lines().filter(|_| !text.starts_with('{'));
        let text = String::from_iter(comments.map(|line| format!("# {line}\n"))) + text;
        let bytes = match is_windows {
            true => format!("\u{feff}{text}").replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            false => text.into_bytes(),
        };
        prop_assert_eq!(FileKind::of_start(&bytes), Some(kind));
    }
}

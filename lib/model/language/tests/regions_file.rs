//! The regions file.

use std::collections::BTreeSet;

use proptest::{
    prelude::*,
    sample::{Index, select},
    test_runner::RngSeed,
};
use weir_language::regions::check;
use weir_model::regions::{
    MAX_ADDRESS_BYTES, MAX_NODES, MAX_REGIONS, MIN_REGIONS, RegionEntry, RegionsFile,
    is_region_name,
};

const FILE: &str = include_str!("fixtures/regions.toml");
const LAST_NODE: &str = "ap.edge.example.net:7946";

#[track_caller]
fn assert_only_error(text: &str, line: u32, expected: &str) {
    let errors = check(text).into_result().expect_err(expected);
    assert!(
        matches!(&errors[..], [only] if only.line == line && only.to_string().contains(expected)),
        "{expected}: {errors:?}"
    );
}

fn world(percents: &[u32]) -> RegionsFile {
    let entries = percents
        .iter()
        .enumerate()
        .map(|(index, &percent)| RegionEntry {
            name: format!("r-{index}"),
            percent,
            nodes: Vec::from_iter((0..=index).map(|node| format!("n{node}.r{index}:7946"))),
        });
    RegionsFile {
        source: "r-0".to_owned(),
        regions: entries.collect(),
    }
}

fn text_of(file: &RegionsFile) -> String {
    let tables = file.regions.iter().map(|one| {
        format!(
            "[[region]]\nname = {:?}\nportion = '{}%'\nnodes = {:?}\n",
            one.name, one.percent, one.nodes
        )
    });
    format!("version = 1\nsource = {:?}\n", file.source) + &String::from_iter(tables)
}

#[test]
fn common_spellings_have_the_same_meaning() {
    let plain = check(FILE);
    assert_eq!(plain.problems, []);
    for (from, to) in [
        ("40%", " 40.0 % "),
        ("40%", "40 percent"),
        ("version = 1", "version = '1'"),
        (
            "[\"us.edge.example.net:7946\"]",
            "' US.edge.example.net:7946'",
        ),
        ("db8::22", "0DB8:0::22"),
        ("\n", "\r\n"),
    ] {
        assert_eq!(check(&FILE.replace(from, to)), plain, "{to}");
    }
}

#[test]
fn each_mistake_has_one_error_with_its_line() {
    for (from, to, line, expected) in [
        ("version = 1", "version = 2", 1, "is 2, expected 1"),
        ("version = 1", "", 1, "add `version = 1`"),
        ("source = \"us\"", "", 1, "has no `source`"),
        ("\"us\"", "'mars'", 2, "the regions are us, eu, ap"),
        ("\"eu\"", "'us'", 10, "already used on line 5"),
        ("\"eu\"", "'EU_West'", 10, "write \"eu-west\""),
        ("\"40%\"", "40", 6, "write \"40%\""),
        ("\"40%\"", "0.4", 6, "write \"40%\""),
        ("\"40%\"", "40%", 6, "needs quotation marks"),
        ("40%", "40", 6, "write \"40%\""),
        ("40%", "0%", 6, "without a portion"),
        ("40%", "100%", 6, "at least 1%"),
        ("40%", "33.3%", 6, "a whole percentage"),
        ("40%", "-40%", 6, "from 1% to 99%"),
        ("40%", "39%", 16, "add up to 99%"),
        ("40%", "45%", 16, "lower them by 5%"),
        ("portion", "portoin", 6, "did you mean `portion`?"),
        ("\"us.edge.example.net:7946\"", "", 7, "`nodes` is empty"),
        ("[2001:db8::22]", "198.51.100.21", 12, "used on line 12"),
        ("\"25%\"", "'25%'\nsource = 'ap'", 17, "above the first"),
    ] {
        assert_only_error(&FILE.replacen(from, to, 1), line, expected);
    }
}

#[test]
fn a_wrong_address_gets_a_correction() {
    for (address, expected) in [
        ("ap.example.net", "no port; write \"ap.example.net:7946\""),
        ("2001:db8::1", "no port; write \"[2001:db8::1]:7946\""),
        ("2001:db8::1:7946", "write \"[2001:db8::1]:7946\""),
        (
            "https://ap:9000/",
            "is a URL, expected a host and port; write \"ap:9000\"",
        ),
        ("https://me:secret@ap", "the address has a user name"),
        ("a:7946, b:7946", "a string of its own"),
        ("0.0.0.0:7946", "stands for every address"),
        ("US.edge.example.net:7946", "used on line 7"),
        ("[2001:db8:0::22]:7946", "used on line 12"),
        (&"a".repeat(261), "at most 260"),
    ] {
        assert_only_error(&FILE.replace(LAST_NODE, address), 17, expected);
    }
    for address in [
        "",
        ":7946",
        "7946",
        "ap:0",
        "ap:+1",
        "ap:65536",
        "192.0.2.256:1",
        "a..b:1",
        "ü:1",
    ] {
        assert_only_error(
            &FILE.replace(LAST_NODE, address),
            17,
            "is not a host and port",
        );
    }
}

#[test]
fn the_numbers_of_regions_and_nodes_are_bounded() {
    for (count, line) in [(0, 1), (1, 3), (17, 67)] {
        assert_only_error(&text_of(&world(&vec![5; count])), line, "expected 2 to 16");
    }
    let mut file = world(&[50, 50]);
    file.regions[0].nodes = Vec::from_iter((1..=17).map(|port| format!("a:{port}")));
    assert_only_error(&text_of(&file), 6, "at most 16");
}

const PIECES: &[&str] = &[
    "",
    " ",
    "\n",
    "\"",
    "#",
    "0",
    "9",
    "99999999999999999",
    ".",
    ":",
    "%",
    "[",
    "]",
    "ü",
    "A",
    "\\u001b",
    "://",
    "[[region]]",
];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn a_written_world_is_read_back(mut percents in prop::collection::vec(1..=6_u32, 1..MAX_REGIONS)) {
        percents.push(100 - percents.iter().sum::<u32>());
        let file = world(&percents);
        prop_assert_eq!(check(&text_of(&file)).into_result(), Ok(file));
    }

    #[test]
    fn a_damaged_file_is_refused_or_within_the_bounds_of_a_record(
        edits in prop::collection::vec((any::<Index>(), 0..3_usize, select(PIECES)), 1..3),
    ) {
        let mut text = FILE.to_owned();
        for (index, length, piece) in edits {
            let start = text.floor_char_boundary(index.index(text.len()));
            text.replace_range(start..text.floor_char_boundary(start + length), piece);
        }
        match check(&text).into_result() {
            Ok(file) => assert_within_bounds(&file),
            Err(errors) => prop_assert!(!errors.is_empty()),
        }
    }
}

fn assert_within_bounds(file: &RegionsFile) {
    assert!((MIN_REGIONS..=MAX_REGIONS).contains(&file.regions.len()));
    assert!(file.region(&file.source).is_some());
    assert_eq!(file.regions.iter().map(|one| one.percent).sum::<u32>(), 100);
    let mut seen = BTreeSet::new();
    for region in &file.regions {
        assert!(is_region_name(&region.name) && seen.insert(&region.name));
        assert!(region.percent > 0 && (1..=MAX_NODES).contains(&region.nodes.len()));
        for node in &region.nodes {
            assert!(node.len() <= MAX_ADDRESS_BYTES && seen.insert(node));
            assert!(node.bytes().all(|byte| byte.is_ascii_graphic()));
        }
    }
}

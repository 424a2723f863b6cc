//! The keys of a regions file.

use std::collections::BTreeMap;

use weir_model::regions::{
    MAX_NAME_BYTES, MAX_NODES, MAX_REGIONS, MIN_REGIONS, Places, RegionEntry, RegionsFile,
};

use super::address;
use crate::{
    Diagnostic, Document, Outcome, Table, Value, closest, quantity,
    reading::{ParsedValue, Reading},
    syntax,
};

/// The only value of `version`.
const VERSION: u64 = 1;

// Regions are named as limits are.
const _: () = assert!(MAX_NAME_BYTES == syntax::MAX_NAME_BYTES);

/// The valid values of one `[[region]]`.
struct RegionText<'d> {
    name: Option<ParsedValue<'d, String>>,
    percent: Option<ParsedValue<'d, u32>>,
    nodes: Vec<ParsedValue<'d, String>>,
}

/// Parses a regions file, and returns all its problems.
#[must_use]
pub fn check(text: &str) -> Outcome<RegionsFile> {
    let document = Document::parse(text);
    let file = read(document.root());
    document.finish(file)
}

fn read(mut root: Table<'_>) -> Option<RegionsFile> {
    if let Some(version) = root.required("version", &VERSION.to_string()) {
        let _ = version.integer(VERSION..=VERSION);
    }
    let source = root
        .required("source", "\"NAME\"")
        .and_then(|value| parsed(value, syntax::name));
    let tables = root.tables("region");
    // Without all regions, errors about their sum or the source would be guesses.
    let has_all = tables
        .as_ref()
        .is_some_and(|tables| root.is_whole() && check_count(&root, tables));
    root.misplaced(&["name", "portion", "nodes"].map(|key| (key, "[[region]]")));
    root.finish();
    let regions = Vec::from_iter(tables?.into_iter().take(MAX_REGIONS).map(region));
    check_distinct(
        regions.iter().flat_map(|region| &region.name),
        "name",
        "each region has the `fleet` of its node files as its name",
    );
    check_distinct(
        regions.iter().flat_map(|region| &region.nodes),
        "address",
        "list each node once, in its own region",
    );
    if has_all {
        check_sum(&regions);
        check_source(source.as_ref()?, &regions);
    }
    let entries = regions.into_iter().map(|region| {
        Some(RegionEntry {
            name: region.name?.meaning,
            percent: region.percent?.meaning,
            nodes: region.nodes.into_iter().map(|node| node.meaning).collect(),
        })
    });
    Some(RegionsFile {
        source: source?.meaning,
        regions: entries.collect::<Option<_>>()?,
    })
}

fn region(mut table: Table<'_>) -> RegionText<'_> {
    let name = table.required("name", "\"eu\"");
    let portion = table.required("portion", "\"50%\"");
    let list = table.required("nodes", "[\"eu.example.net:7946\"]");
    table
        .misplaced(&["version", "source"].map(|key| (key, "the lines above the first [[region]]")));
    table.finish();
    RegionText {
        name: name.and_then(|value| parsed(value, syntax::name)),
        percent: portion.and_then(|value| {
            let meaning = value.amount(|text| percent(text).map(Reading::plain))?;
            Some(ParsedValue { meaning, value })
        }),
        nodes: list.map(|list| nodes(&list)).unwrap_or_default(),
    }
}

fn parsed(
    value: Value<'_>,
    read: fn(&str) -> Result<String, Diagnostic>,
) -> Option<ParsedValue<'_, String>> {
    let meaning = value.parsed(read)?;
    Some(ParsedValue { meaning, value })
}

fn nodes<'d>(list: &Value<'d>) -> Vec<ParsedValue<'d, String>> {
    if list.is_empty_list() {
        list.error(
            Diagnostic::new("`nodes` is empty")
                .suggest("list some nodes of the region, like \"eu.example.net:7946\""),
        );
    }
    let values = list.list(MAX_NODES).into_iter().flatten();
    values
        .filter_map(|value| parsed(value, address::read))
        .collect()
}

fn percent(text: &str) -> Result<u32, Diagnostic> {
    let text = text.trim();
    let advice =
        match whole_part(text, 100) {
            Some(0) => "a region without a portion would refuse all that a worldwide limit counts"
                .to_owned(),
            Some(Places::COUNT) => "each of the other regions needs at least 1%".to_owned(),
            Some(percent) => return Ok(percent),
            None => {
                // Both 40 and 0.4 mean 40 %.
                let with_sign = format!("{text}%");
                let meant = whole_part(&with_sign, 100).or_else(|| whole_part(&with_sign, 10_000));
                match meant.filter(|percent| (1..Places::COUNT).contains(percent)) {
                    Some(percent) => format!("write \"{percent}%\""),
                    None => "write it like \"40%\"; three equal regions have 34%, 33% and 33%"
                        .to_owned(),
                }
            }
        };
    Err(Diagnostic::new(format!(
        "`portion` is \"{}\", expected a whole percentage from 1% to 99%",
        text.escape_debug()
    ))
    .suggest(advice))
}

/// Returns the part of `total` that a percentage states, if that is a whole number.
fn whole_part(percentage: &str, total: u128) -> Option<u32> {
    let fraction = quantity::percentage(percentage).ok()?.meaning;
    let product = total * u128::from(fraction.numerator);
    let denominator = u128::from(fraction.denominator);
    u32::try_from(product / denominator)
        .ok()
        .filter(|_| product.is_multiple_of(denominator))
}

/// Returns true if a world can have this number of regions.
fn check_count(root: &Table<'_>, tables: &[Table<'_>]) -> bool {
    let found = tables.len();
    let (place, advice) = match tables.get(MAX_REGIONS) {
        Some(table) => (table, "let sites that are near each other form one fleet"),
        None if found >= MIN_REGIONS => return true,
        None => (
            tables.first().unwrap_or(root),
            "write one for each fleet; a single fleet needs no regions file, and leaves its world by applying the former one with `--force --leave`",
        ),
    };
    place.error(
        Diagnostic::new(format!(
            "the file has {found} [[region]], expected {MIN_REGIONS} to {MAX_REGIONS}"
        ))
        .suggest(advice),
    );
    false
}

fn check_distinct<'t, 'd: 't>(
    texts: impl Iterator<Item = &'t ParsedValue<'d, String>>,
    what: &str,
    advice: &str,
) {
    let mut lines = BTreeMap::new();
    for ParsedValue { meaning, value } in texts {
        if let Some(line) = lines.insert(meaning, value.line()) {
            value.error(
                Diagnostic::new(format!(
                    "the {what} \"{meaning}\" is already used on line {line}"
                ))
                .suggest(advice),
            );
        }
    }
}

fn check_sum(regions: &[RegionText<'_>]) {
    let portions = Vec::from_iter(regions.iter().flat_map(|region| &region.percent));
    let sum: u32 = portions.iter().map(|percent| percent.meaning).sum();
    if let Some(last) = portions.last()
        && portions.len() == regions.len()
        && sum != Places::COUNT
    {
        let change = if sum < Places::COUNT {
            "raise"
        } else {
            "lower"
        };
        last.value.error(
            Diagnostic::new(format!("the portions add up to {sum}%, expected 100%")).suggest(
                format!("{change} them by {}% in all", sum.abs_diff(Places::COUNT)),
            ),
        );
    }
}

fn check_source(source: &ParsedValue<'_, String>, regions: &[RegionText<'_>]) {
    let names = regions.iter().flat_map(|region| &region.name);
    let names = Vec::from_iter(names.map(|name| name.meaning.as_str()));
    let found = source.meaning.as_str();
    if names.len() == regions.len() && !names.contains(&found) {
        let advice = match closest(found, names.iter().copied()) {
            Some(meant) => format!("did you mean \"{meant}\"?"),
            None => format!("the regions are {}", names.join(", ")),
        };
        source.value.error(
            Diagnostic::new(format!(
                "`source` is \"{found}\", expected the name of a region"
            ))
            .suggest(advice),
        );
    }
}

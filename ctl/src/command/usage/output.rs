//! The sums as a table, as JSON and as CSV.

use serde::Serialize;
use weir_model::usage::Sums;

use super::totals::{Account, Lines, Totals};
use crate::{
    number::grouped,
    table::{Align, Cell, Table, output_has_colour, printable},
};

/// Maximum number of gaps that are listed. The others are only counted.
const MAX_LISTED_GAPS: usize = 1_000;

const TEXT_COLUMNS: [&str; 3] = ["CUSTOMER", "PLAN", "ROUTE"];
const NUMBER_COLUMNS: [&str; 6] = [
    "REQUESTS",
    "FAILED",
    "REFUSED",
    "COST",
    "TOKENS",
    "ESTIMATED TOKENS",
];

/// The output of `--json`.
#[derive(Serialize)]
pub(super) struct Report<'t> {
    ok: bool,
    month: Option<String>,
    rows: Vec<Row<'t>>,
    #[serde(flatten)]
    lines: Lines,
    /// The number of ids in all gaps.
    missing_lines: u64,
    gaps: Vec<Gap<'t>>,
}

#[derive(Serialize)]
struct Row<'t> {
    #[serde(flatten)]
    account: &'t Account,
    #[serde(flatten)]
    sums: &'t Sums,
}

/// Ids that are missing between two lines of a source.
#[derive(Serialize)]
struct Gap<'t> {
    source: &'t str,
    first: u64,
    last: u64,
}

impl<'t> Report<'t> {
    pub(super) fn new(totals: &'t Totals) -> Self {
        let mut rows = Vec::from_iter(
            totals
                .accounts
                .iter()
                .map(|(account, sums)| Row { account, sums }),
        );
        rows.sort_unstable_by_key(|row| row.account);
        let gaps = || {
            totals.sources.iter().flat_map(|(source, ids)| {
                ids.gaps().map(|gap| Gap {
                    source,
                    first: *gap.start(),
                    last: *gap.end(),
                })
            })
        };
        Self {
            ok: true,
            month: totals.month.map(|month| month.to_string()),
            rows,
            lines: totals.lines,
            missing_lines: gaps().fold(0, |sum, gap| sum.saturating_add(gap.last - gap.first + 1)),
            gaps: gaps().take(MAX_LISTED_GAPS).collect(),
        }
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let gaps = self.gaps.iter().map(
            |Gap {
                 source,
                 first,
                 last,
             }| match first == last {
                true => format!("{} has a gap: the id {first} is missing", printable(source)),
                false => format!(
                    "{} has a gap: the ids {first} to {last} are missing",
                    printable(source)
                ),
            },
        );
        let Lines {
            repeated_lines: repeated,
            broken_lines: broken,
            ..
        } = self.lines;
        let missing = self.missing_lines;
        let has_faults = [repeated, broken, missing] != [0; 3];
        gaps.chain(has_faults.then(|| format!("lines that are not in the sums: {repeated} repeated, {broken} broken, {missing} missing")))
    }

    pub(super) fn table(&self) -> String {
        if self.rows.is_empty() {
            return match self.lines.lines_of_other_months {
                0 => "no usage records; a gate writes them every 10 s\n".to_owned(),
                _ => "no usage in this month; all records are of other months\n".to_owned(),
            };
        }
        let columns = [
            &TEXT_COLUMNS.map(|name| (name, Align::Left))[..],
            &NUMBER_COLUMNS.map(|name| (name, Align::Right)),
        ]
        .concat();
        let mut table = Table::new(&columns, output_has_colour());
        for row in &self.rows {
            let texts = row.texts().map(printable).into_iter();
            table.row(
                texts
                    .chain(row.numbers().map(grouped))
                    .map(Cell::or_missing),
            );
        }
        table.to_string()
    }

    pub(super) fn csv(&self) -> String {
        let names = [&TEXT_COLUMNS[..], &NUMBER_COLUMNS].concat().join(",");
        let lines = self.rows.iter().map(|row| {
            let numbers = row.numbers().map(|number| number.to_string());
            format!(
                "{},{}\n",
                row.texts().map(csv_text).join(","),
                numbers.join(",")
            )
        });
        names.to_lowercase().replace(' ', "_") + "\n" + &String::from_iter(lines)
    }
}

impl Row<'_> {
    fn texts(&self) -> [&str; 3] {
        let Account {
            customer,
            plan,
            route,
        } = self.account;
        [customer, plan.as_deref().unwrap_or_default(), route]
    }

    const fn numbers(&self) -> [u64; 6] {
        let Sums {
            requests,
            failed,
            refused,
            cost,
            tokens,
            estimated_tokens,
        } = *self.sums;
        [requests, failed, refused, cost, tokens, estimated_tokens]
    }
}

/// Returns a field that a spreadsheet reads as text. An apostrophe keeps it from seeing a formula, a number or a date,
/// also after a semicolon, at which some spreadsheets divide lines.
fn csv_text(text: &str) -> String {
    let guarded = |piece: &str| {
        let mut guarded = String::from(if could_be_value(piece) { "'" } else { "" });
        for letter in piece.chars() {
            match letter {
                '"' => guarded.push_str("\"\""),
                _ if weir_model::names::is_deceptive(letter) => {
                    guarded.extend(letter.escape_debug())
                }
                _ => guarded.push(letter),
            }
        }
        guarded
    };
    format!(
        "\"{}\"",
        Vec::from_iter(text.split(';').map(guarded)).join(";")
    )
}

/// Returns true unless a text begins with a word that is neither a truth value nor the month of a date.
fn could_be_value(text: &str) -> bool {
    const MONTHS: &str =
        "january february march april may june july august september october november december";
    let text = text.to_lowercase();
    let (word, rest) = text.split_at(
        text.find(|letter: char| !letter.is_alphabetic())
            .unwrap_or(text.len()),
    );
    let is_month = word.len() >= 3 && MONTHS.split(' ').any(|month| month.starts_with(word));
    match rest {
        "" => matches!(word, "true" | "false"),
        _ => word.is_empty() || is_month && !rest.contains(char::is_alphabetic),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_a_spreadsheet() {
        for (name, field) in [
            ("partners/=acme", r#""partners/=acme""#),
            ("Zoë, \"Z\"", r#""Zoë, ""Z""""#),
            ("", r#""""#),
            ("=1+1", r#""'=1+1""#),
            ("@SUM(A1)", r#""'@SUM(A1)""#),
            (" -1", r#""' -1""#),
            ("007", r#""'007""#),
            ("SEPT2", r#""'SEPT2""#),
            ("True", r#""'True""#),
            ("'a", r#""''a""#),
            ("a;=1", r#""a;'=1""#),
            ("a\t=1\n=2", r#""a\t=1\n=2""#),
        ] {
            assert_eq!(csv_text(name), field);
        }
    }
}

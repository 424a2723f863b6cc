//! The sums as a table, as JSON and as CSV.

use serde::Serialize;

use super::{
    csv_text::csv_text,
    period::Moment,
    sources::Coverage,
    totals::{Account, Lines, Total, Totals},
};
use crate::{
    number::grouped,
    table::{Align, Cell, Table, output_has_colour, printable},
};

/// Maximum number of gaps that are listed. The others are only counted.
const MAX_LISTED_GAPS: usize = 1_000;
/// Maximum number of incomplete sources with a warning. `--json` has all.
const MAX_WARNED_SOURCES: usize = 1_000;

const TEXT_COLUMNS: [&str; 3] = ["CUSTOMER", "PLAN", "ROUTE"];
const NUMBER_COLUMNS: [&str; 8] = [
    "REQUESTS",
    "FAILED",
    "REFUSED",
    "COST",
    "TOKENS",
    "ESTIMATED TOKENS",
    "SUCCEEDED",
    "ABANDONED",
];

/// The output of `--json`.
#[derive(Serialize)]
pub(super) struct Report<'t> {
    pub(super) ok: bool,
    month: Option<String>,
    from: Option<String>,
    to: Option<String>,
    time_zone: &'t str,
    #[serde(skip)]
    is_by_day: bool,
    rows: Vec<Row<'t>>,
    #[serde(flatten)]
    lines: Lines,
    /// The number of ids in all gaps.
    missing_lines: u64,
    gaps: Vec<Gap<'t>>,
    complete: bool,
    #[serde(flatten)]
    sources: Sources<'t>,
}

/// The sources of the period that are not known to be complete.
#[derive(Default, Serialize)]
struct Sources<'t> {
    incomplete_sources: Vec<&'t str>,
    open_sources: Vec<&'t str>,
    unknown_sources: Vec<&'t str>,
    #[serde(skip)]
    warnings: Vec<String>,
    /// True if the lines of any source reach into the period.
    #[serde(skip)]
    is_any_in_period: bool,
}

#[derive(Serialize)]
struct Row<'t> {
    #[serde(skip_serializing_if = "Option::is_none")]
    day: Option<String>,
    #[serde(flatten)]
    account: &'t Account,
    requests: u64,
    failed: u64,
    refused: u64,
    cost: u64,
    tokens: u64,
    estimated_tokens: u64,
    succeeded: Option<u64>,
    abandoned: Option<u64>,
}

/// Ids that are missing between two lines of a source.
#[derive(Serialize)]
struct Gap<'t> {
    source: &'t str,
    first: u64,
    last: u64,
}

impl<'t> Report<'t> {
    pub(super) fn new(totals: &'t Totals<'_>, now: Moment, is_strict: bool) -> Self {
        let mut rows = Vec::from_iter(totals.accounts.iter().map(Row::new));
        rows.sort_unstable_by_key(|row| row.account);
        let gaps = || {
            totals.sources.iter().flat_map(|(source, lines)| {
                lines.ids.gaps().map(|gap| Gap {
                    source,
                    first: *gap.start(),
                    last: *gap.end(),
                })
            })
        };
        let period = &totals.period;
        let sources = Sources::new(totals, now);
        let complete = sources.incomplete_sources.is_empty() && totals.lines.broken_lines == 0;
        Self {
            ok: complete || !is_strict,
            month: period.month.map(|month| month.to_string()),
            from: period.from.map(|day| day.to_string()),
            to: period.to.map(|day| day.to_string()),
            time_zone: period.zone_name(),
            is_by_day: period.is_by_day,
            rows,
            lines: totals.lines,
            missing_lines: gaps().fold(0, |sum, gap| sum.saturating_add(gap.last - gap.first + 1)),
            gaps: gaps().take(MAX_LISTED_GAPS).collect(),
            complete,
            sources,
        }
    }

    /// Returns the warnings about losses that `--strict` cannot rule out.
    pub(super) fn doubts(&self) -> impl Iterator<Item = String> {
        let kinds = [
            (
                "of an older release, whose last lines may be missing",
                self.sources.unknown_sources.len(),
            ),
            (
                "that still run, or were killed in the last 15 minutes",
                self.sources.open_sources.len(),
            ),
        ];
        let found = kinds.into_iter().filter(|(_, count)| *count > 0);
        let silence = (!self.sources.is_any_in_period).then(|| "no source has a line in the period; if gates served customers then, their files are missing".to_owned());
        found
            .map(|(kind, count)| format!("sources {kind}: {count}"))
            .chain(silence)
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
        let summary = has_faults.then(|| format!("lines that are not in the sums: {repeated} repeated, {broken} broken, {missing} missing"));
        gaps.chain(summary)
            .chain(self.sources.warnings.iter().cloned())
    }

    fn text_columns(&self) -> impl Iterator<Item = &'static str> {
        self.is_by_day
            .then_some("DAY")
            .into_iter()
            .chain(TEXT_COLUMNS)
    }

    pub(super) fn table(&self) -> String {
        if self.rows.is_empty() {
            return String::from(match (self.lines.lines_of_other_months, &self.month) {
                (0, _) => "no usage records; a gate writes them every 10 s\n",
                (_, Some(_)) => "no usage in this month; all records are of other months\n",
                (_, None) => "no usage in this period; all records are of other days\n",
            });
        }
        let texts = self.text_columns().map(|name| (name, Align::Left));
        let columns = Vec::from_iter(texts.chain(NUMBER_COLUMNS.map(|name| (name, Align::Right))));
        let mut table = Table::new(&columns, output_has_colour());
        for row in &self.rows {
            table.row(row.fields(printable, grouped).map(Cell::or_missing));
        }
        table.to_string()
    }

    pub(super) fn csv(&self) -> String {
        let names = Vec::from_iter(self.text_columns().chain(NUMBER_COLUMNS)).join(",");
        let lines = self.rows.iter().map(|row| {
            Vec::from_iter(row.fields(csv_text, |number| number.to_string())).join(",") + "\n"
        });
        names.to_lowercase().replace(' ', "_") + "\n" + &String::from_iter(lines)
    }
}

impl<'t> Sources<'t> {
    fn new(totals: &'t Totals<'_>, now: Moment) -> Self {
        let mut all = Self::default();
        for (source, lines) in &totals.sources {
            match lines.coverage(&totals.period, now) {
                None => continue,
                Some(Coverage::Complete | Coverage::Unknown) => {}
                Some(Coverage::Open) => all.open_sources.push(source),
                Some(Coverage::Incomplete(reason)) => {
                    all.incomplete_sources.push(source);
                    if all.warnings.len() < MAX_WARNED_SOURCES {
                        all.warnings
                            .push(format!("{} is incomplete: {reason}", printable(source)));
                    }
                }
            }
            all.is_any_in_period = true;
            if !lines.writes_marks() {
                all.unknown_sources.push(source);
            }
        }
        all
    }
}

impl<'t> Row<'t> {
    fn new((account, total): (&'t Account, &Total)) -> Self {
        let sums = total.sums;
        let outcome = |sum| (!total.lacks_outcomes).then_some(sum);
        Self {
            day: account.day.map(|day| day.to_string()),
            account,
            requests: sums.requests,
            failed: sums.failed,
            refused: sums.refused,
            cost: sums.cost,
            tokens: sums.tokens,
            estimated_tokens: sums.estimated_tokens,
            succeeded: outcome(sums.succeeded),
            abandoned: outcome(sums.abandoned),
        }
    }

    /// Returns the text of each column. That of an unknown sum is empty.
    fn fields(
        &self,
        name: fn(&str) -> String,
        number: fn(u64) -> String,
    ) -> impl Iterator<Item = String> {
        let plan = self.account.plan.as_deref().unwrap_or_default();
        let names = [&*self.account.customer, plan, &self.account.route];
        let sums = [
            self.requests,
            self.failed,
            self.refused,
            self.cost,
            self.tokens,
            self.estimated_tokens,
        ];
        let outcomes = [self.succeeded, self.abandoned];
        let day = self.day.clone().into_iter();
        day.chain(names.map(name))
            .chain(sums.map(number))
            .chain(outcomes.map(|sum| sum.map(number).unwrap_or_default()))
    }
}

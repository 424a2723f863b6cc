//! The page about experiments: advice and a table, with charts and further metrics folded away.

mod chart;

use maud::{Markup, html};
use weir_experiment::{
    Report,
    report::{ArmReport, Role, Row},
    results::{Advice, Bar, Line, Results, Table, Tone},
};
use weir_model::experiment::{End, Phase, Record, Summary};

use self::chart::chart;

/// Returns the content of the page.
pub(crate) fn content(experiments: Result<Vec<(Record, Option<Report>)>, String>) -> Markup {
    html! {
        main #figures {
            h1 { "Experiments" }
            @match &experiments {
                Err(reason) => p.notice { (reason) },
                Ok(all) if all.is_empty() => p.quiet {
                    "No experiment has been started. Try " code { "weir experiment start FILE" } " or "
                    code { "weir apply FILE --to 10%" } "."
                },
                Ok(all) => @for (record, report) in all { (experiment(record, report.as_ref())) },
            }
        }
    }
}

fn experiment(record: &Record, report: Option<&Report>) -> Markup {
    let summary = Summary::of(record);
    let results = Results::new(&summary, report);
    let (state, tone) = state(record);
    let percent = (summary.share * 1e4).round() / 100.0;
    let is_warning = matches!(results.advice, Advice::Keep | Advice::DoNotTrust);
    html! {
        section.experiment {
            h2 {
                (summary.name) " " span class={ "tag " (tone) } { (state) }
                span.quiet { (percent) " % of units, by " (summary.unit) }
            }
            p.advice {
                b.good[results.advice == Advice::Adopt].bad[is_warning] { (results.headline) "." } " " (results.reason)
            }
            // One element, so that the details keep their place in an update, and stay open.
            div {
                @for line in &results.state { p.quiet { (line) } }
                (tables(&results.tables, &summary.name))
                @if let Some(next) = &results.next { p { "Next: " code { (next) } } }
            }
            @if let Some(report) = report {
                details {
                    summary { "Charts and details" }
                    div.charts {
                        @for arm in &report.arms {
                            @for figure in arm.rows.iter().filter_map(|row| figure(arm, row)) { (figure) }
                        }
                    }
                    (tables(&results.details, "Further metrics"))
                    @for line in &results.remarks { p.quiet { (line) } }
                }
            }
        }
    }
}

/// Returns the state in words, and its class.
fn state(record: &Record) -> (String, &'static str) {
    match record.phase {
        Phase::Ended(End::Guard { metric, .. }) => (
            format!(
                "ended by the guard on {}",
                record.experiment.name_of(metric)
            ),
            "bad",
        ),
        phase if phase.is_live() => (phase.name().to_owned(), "accent"),
        phase => (phase.name().to_owned(), "quiet"),
    }
}

/// Returns one table for several metrics, so that their columns line up.
fn tables(tables: &[Table], label: &str) -> Markup {
    html! {
        @if !tables.is_empty() {
            div.scroll {
                table.plain aria-label=(label) {
                    @for table in tables {
                        tbody {
                            (heading(table))
                            @for one in &table.lines { (line(one)) }
                        }
                    }
                }
            }
        }
    }
}

fn heading(table: &Table) -> Markup {
    html! {
        tr {
            th.metric title="The metric by which the arms below are compared." { (table.metric) }
            th.number title="The users whose window has closed." { @if table.has_users { "Users" } }
            th.number title="The value of the metric in the arm." { "Value" }
            th.number title="The difference from the first arm, as a part of that arm's value." { "Change" }
            th colspan="3" title="The true differences that fit the counts so far. The upright line is zero." {
                "Plausible range"
            }
        }
    }
}

fn line(line: &Line) -> Markup {
    let tone = match line.tone {
        Tone::Good => "good",
        Tone::Bad => "bad",
        Tone::Plain => "quiet",
    };
    html! {
        tr {
            td.name { (line.arm) }
            @if line.value.is_empty() {
                td class=(tone) colspan="6" { (line.remark) }
            } @else {
                td.number { (line.users) }
                td.number { (line.value) }
                td class={ "number " (tone) } { (line.change) }
                td { (line.range) }
                td class=(tone) { @if let Some(one) = line.bar { (bar(one)) } }
                td class=(tone) { (line.remark) }
            }
        }
    }
}

fn bar(Bar { zero, effect }: Bar) -> Markup {
    let [zero, low, value, high] = [zero, effect.low, effect.value, effect.high]
        .map(|position| format!("{:.1}", position * 110.0));
    html! {
        svg.range viewBox="-5 0 120 16" aria-hidden="true" {
            path.zero d={ "M" (zero) ",0V16" } {}
            path d={ "M" (low) ",8H" (high) } {}
            circle cx=(value) cy="8" r="4" {}
        }
    }
}

fn figure(arm: &ArmReport, row: &Row) -> Option<Markup> {
    let (kind, legend, marks) = match row.role {
        Role::Decides { least } => (
            "least",
            format!("matters beyond {}", row.size(least)),
            vec![-least, least],
        ),
        Role::Guard { worse_by } => (
            "guard",
            format!("guard: worse by {}", row.size(worse_by)),
            vec![row.harm(worse_by)],
        ),
        Role::Shown => return None,
    };
    let chart = chart(row, &marks, kind)?;
    let unit = row.cap.map_or("in points", |_| "for each user");
    Some(html! {
        figure {
            figcaption {
                (arm.name) ": " (row.metric)
                span.quiet { "difference " (unit) ", with its range" }
                span.legend { span class=(kind) { (legend) } }
            }
            (chart)
        }
    })
}

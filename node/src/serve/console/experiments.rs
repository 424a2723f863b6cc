//! The page about experiments: verdicts, effects over time, and guards. The script reloads its content.

use std::time::Duration;

use maud::{Markup, html};
use weir_console::span;
use weir_experiment::{
    Report, Verdict,
    report::{ArmReport, Measure, Role, Row},
    text::points,
};
use weir_model::experiment::{End, Phase, Record, Summary};

use super::effect_chart::chart;
use crate::serve::request::ExperimentsReply;

/// Returns the content of the page.
pub(super) fn content(experiments: &ExperimentsReply) -> Markup {
    html! {
        main #figures {
            h1 { "Experiments" }
            @match experiments {
                Err(reason) => p.notice { (reason) },
                Ok(all) if all.is_empty() => p.quiet {
                    "No experiment has been started. Try " code { "weir apply FILE --to 10%" } "."
                },
                Ok(all) => @for (record, report) in all { (experiment(record, report.as_ref())) },
            }
        }
    }
}

fn experiment(record: &Record, report: Option<&Report>) -> Markup {
    let time = |seconds| span(Duration::from_secs(seconds));
    let (state, tone) = state(record);
    let percent = (Summary::of(record).share * 1e4).round() / 100.0;
    html! {
        section.experiment {
            h2 {
                (record.experiment.name) " " span class={ "tag " (tone) } { (state) }
                span.quiet {
                    (percent) " % of units, by " (record.experiment.unit)
                    @if let Some(report) = report {
                        " · " (time(report.elapsed_s)) " of " (time(report.planned_s))
                    }
                }
            }
            @if let Some(report) = report {
                @for one in &report.arms { (arm(record, report, one)) }
                p {
                    @for (is_passed, check) in report.checks() {
                        span.tag.bad[!is_passed] { @if is_passed { "✓ " } @else { "✗ " } (check) }
                    }
                }
            } @else {
                p.quiet { "The leader has not looked at it yet." }
            }
        }
    }
}

/// Returns the state in words, and its class.
fn state(record: &Record) -> (String, &'static str) {
    match record.phase {
        Phase::Ended(End::Guard { metric, .. }) => {
            (format!("ended by the guard on {metric}"), "bad")
        }
        phase if phase.is_live() => (phase.name().to_owned(), "accent"),
        phase => (phase.name().to_owned(), "quiet"),
    }
}

fn arm(record: &Record, report: &Report, arm: &ArmReport) -> Markup {
    let first = &record.experiment.arms[0].name;
    let tone = match arm.verdict {
        Verdict::Better => "good",
        Verdict::Worse | Verdict::NotValid => "bad",
        Verdict::NotKnownYet | Verdict::NoDifference => "",
    };
    html! {
        div.numbers { div { b class=(tone) { (arm.verdict) } small { (arm.name) " against " (first) } } }
        div.charts { @for figure in arm.rows.iter().filter_map(figure) { (figure) } }
        div.scroll {
            table.plain aria-label=(arm.name) {
                thead { tr {
                    th title="The measure by which the arms are compared." { "Metric" }
                    th title="Its value in the first arm, and in this one." { (first) " → " (arm.name) }
                    th.number title="The difference between the two values." { "Effect" }
                    th title="The range of true effects that fit the data so far." { "Interval" }
                    th title="The meaning of the interval for the verdict." { "Remark" }
                } }
                tbody {
                    @for row in &arm.rows {
                        @let [name, values, effect, interval, remark] = report.cells(arm, row);
                        @let has_fired = row.is_clear && matches!(row.role, Role::Guard { .. });
                        tr {
                            td.name { (name) } td { (values) } td.number { (effect) } td { (interval) }
                            td.bad[has_fired].quiet[!has_fired] { (remark) }
                        }
                    }
                }
            }
        }
    }
}

fn figure(row: &Row) -> Option<Markup> {
    let (kind, legend, marks) = match (row.role, row.metric) {
        (Role::Decides { least }, _) => (
            "least",
            format!("matters beyond {}", points(least)),
            vec![-least, least],
        ),
        (Role::Guard { worse_by }, Measure::Share(metric)) => {
            let mark = if metric.is_higher_better() {
                -worse_by
            } else {
                worse_by
            };
            (
                "guard",
                format!("guard: worse by {}", points(worse_by)),
                vec![mark],
            )
        }
        _ => return None,
    };
    let chart = chart(
        &format!("Effect on {} over time", row.metric),
        &row.history,
        &marks,
        kind,
    )?;
    Some(html! {
        figure {
            figcaption {
                (row.metric) span.quiet { "difference in points, with its interval" }
                span.legend { span class=(kind) { (legend) } }
            }
            (chart)
        }
    })
}

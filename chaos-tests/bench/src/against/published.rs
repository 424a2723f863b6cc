//! The part of a comparison that the manual shows.

use std::fmt;

use super::{Comparison, Difference, plan::BOTH_LIMITS};
use crate::laboratory::Verdict;

const INTRODUCTION: &str = "\
These packets come from many sources, and pass a limit for each source. They are measured in another run than
[dropped packets and single sources](data-plane.md), so compare times only within a page.";

const RATIOS: &str = "\
A ratio divides the other limiter's time by Weir's, window by window, so Weir is faster above 1. A range is *noisy* if a limiter seemed
faster than the empty program in some window. Such a ratio is only a rough guide.";

impl Comparison {
    /// Returns Markdown with this build's figures for packets of many sources that pass their keyed limit.
    pub(crate) fn published(&self) -> impl fmt::Display {
        fmt::from_fn(move |text| {
            let windows = self.against.first().map_or(0, |row| row.rounds);
            writeln!(
                text,
                "{INTRODUCTION}\n\nTimes are nanoseconds a packet above an empty program, as medians of \
                 {windows} windows."
            )?;
            writeln!(text, "\n## Beside other limiters\n\n{RATIOS}\n")?;
            write_rivals(text, &self.rivals)?;
            writeln!(text, "\n## With an aggregate limit behind the keyed one\n")?;
            write_both_limits(text, &self.against)?;
            writeln!(text, "\n## Machine\n\n{}", self.environment)
        })
    }
}

fn write_rivals(text: &mut fmt::Formatter<'_>, rows: &[Difference]) -> fmt::Result {
    writeln!(
        text,
        "| limiter | sources | method | other | Weir | ratio | range |\n\
         | --- | ---: | --- | ---: | ---: | ---: | ---: |"
    )?;
    let is_shown = |row: &&Difference| row.keys > 1 && row.verdict == Verdict::Pass;
    for row in rows.iter().filter(is_shown) {
        let range = match row.ratio_range {
            [least, most] if least > 0.0 => format!("{least:.2} to {most:.2}"),
            _ => "noisy".to_owned(),
        };
        writeln!(
            text,
            "| {} | {} | {} | {:.0} | {:.0} | {:.2} | {range} |",
            row.variant,
            row.keys,
            row.method.name(),
            row.above_empty_ns,
            row.against_above_empty_ns,
            row.ratio,
        )?;
    }
    Ok(())
}

fn write_both_limits(text: &mut fmt::Formatter<'_>, rows: &[Difference]) -> fmt::Result {
    writeln!(
        text,
        "| verdict of the aggregate limit | sources | method | Weir |\n| --- | ---: | --- | ---: |"
    )?;
    let is_shown = |row: &&Difference| row.keys > 1 && row.variant == BOTH_LIMITS;
    for row in rows.iter().filter(is_shown) {
        writeln!(
            text,
            "| {} | {} | {} | {:.0} |",
            row.verdict.name(),
            row.keys,
            row.method.name(),
            row.above_empty_ns,
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use weir_chaos::environment::Environment;

    use super::*;
    use crate::{against::Verified, row::Method};

    #[test]
    fn published_figures_omit_the_other_build_and_the_cases_of_a_report() {
        let row = |variant: &str, verdict, keys, least| Difference {
            variant: variant.to_owned(),
            verdict,
            keys,
            method: Method::Softirq,
            above_empty_ns: 300.0,
            against_above_empty_ns: 200.0,
            ratio: 1.5,
            ratio_range: [least, 2.0],
            rounds: 3,
        };
        let comparison = Comparison {
            commit: "0123abcd".to_owned(),
            against: vec![
                row("keyed", Verdict::Drop, 9, 1.0),
                row(BOTH_LIMITS, Verdict::Drop, 1, 1.0),
                row(BOTH_LIMITS, Verdict::Drop, 9, 1.0),
            ],
            rivals: vec![
                row("nft", Verdict::Pass, 1, 1.0),
                row("nft", Verdict::Drop, 9, 1.0),
                row("nft", Verdict::Pass, 9, 1.0),
                row("hashlimit", Verdict::Pass, 9, -20.0),
            ],
            instructions: Vec::new(),
            verified_insns: Verified::default(),
            environment: Environment::here(),
        };
        let text = comparison.published().to_string();
        assert!(!text.contains(&comparison.commit), "{text}");
        let rows = text.lines().filter(|line| line.contains("| softirq |"));
        let expected = [
            "| nft | 9 | softirq | 300 | 200 | 1.50 | 1.00 to 2.00 |",
            "| hashlimit | 9 | softirq | 300 | 200 | 1.50 | noisy |",
            "| drop | 9 | softirq | 300 |",
        ];
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    }
}

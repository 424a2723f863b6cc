//! The words and numbers of a report, for the command and the console alike.

use alloc::{
    format,
    string::{String, ToString as _},
    vec::Vec,
};
use core::fmt;

use crate::{
    recent::WINDOW,
    report::{ArmReport, Effect, Measure, Report, Role, Row, Verdict},
    track::harm,
};

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Better => "better",
            Self::NotKnownYet => "not known yet",
            Self::NoDifference => "no difference that matters",
            Self::Worse => "worse",
            Self::NotValid => "not valid",
        })
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Share(metric) => metric.name(),
            Self::LatencyP50 => "latency p50",
            Self::LatencyP99 => "latency p99",
            Self::Volume => "volume",
        })
    }
}

/// Formats the lines below the heading of an experiment.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for arm in &self.arms {
            if self.arms.len() > 1 {
                writeln!(f, "  {}: {}", arm.name, arm.verdict)?;
            }
            let lines: Vec<_> = arm.rows.iter().map(|row| self.cells(arm, row)).collect();
            let width = |column: usize| {
                let cells = lines.iter().map(|cells| cells[column].chars().count());
                cells.max().unwrap_or(0)
            };
            for cells in &lines {
                let filled = (0..cells.len()).filter(|&column| width(column) > 0);
                let padded = filled.map(|column| format!("  {:1$}", cells[column], width(column)));
                writeln!(f, "{}", padded.collect::<String>().trim_end())?;
            }
        }
        for (is_passed, check) in self.checks() {
            writeln!(f, "  {} {check}", if is_passed { '✓' } else { '✗' })?;
        }
        Ok(())
    }
}

impl Report {
    /// Returns a row as text: its name, values, effect, interval and a remark.
    #[must_use]
    pub fn cells(&self, arm: &ArmReport, row: &Row) -> [String; 5] {
        let values = row.values.map(|values| match row.metric {
            Measure::Share(_) => values.map(percent).join(" → "),
            Measure::Volume => "for each unit".into(),
            Measure::LatencyP50 | Measure::LatencyP99 => values.map(milliseconds).join(" → "),
        });
        let (effect, interval) = (row.effect)
            .map(|Effect { value, low, high }| {
                let [value, low, high] = [value, low, high].map(signed);
                match row.metric {
                    Measure::Share(_) => (format!("{value} points"), format!("[{low}, {high}]")),
                    _ => (format!("{value} %"), format!("[{low} %, {high} %]")),
                }
            })
            .unwrap_or_default();
        let values = values.unwrap_or_else(|| "no counts".into());
        [
            row.metric.to_string(),
            values,
            effect,
            interval,
            self.remark(arm, row),
        ]
    }

    /// Returns the checks of the experiment itself, each with true if it has passed.
    #[must_use]
    pub fn checks(&self) -> Vec<(bool, String)> {
        let units: Vec<_> = self.sampled_units.iter().map(u64::to_string).collect();
        let split = match self.is_split_as_planned {
            true => "split as planned",
            false => "the arms do not have their planned sizes",
        };
        let split = format!("{split} ({} sampled units)", units.join(" and "));
        let alike = self.were_alike.map(|were_alike| match were_alike {
            true => (true, "the arms were alike before it began".into()),
            false => (false, "the arms differed before it began".into()),
        });
        [(self.is_split_as_planned, split)]
            .into_iter()
            .chain(alike)
            .collect()
    }

    fn remark(&self, arm: &ArmReport, row: &Row) -> String {
        let is_thin = row.values.is_some() && row.effect.is_none() && !self.is_warm_up;
        match (row.role, row.metric, row.effect) {
            (Role::Decides { .. }, ..) if is_thin => "decides; too few units so far".into(),
            (Role::Decides { .. }, ..) => self.outlook(arm),
            (Role::Guard { worse_by }, ..) if row.is_recent => format!(
                "guard: surely worse by more than {} in the last {} s",
                points(worse_by),
                WINDOW.as_secs()
            ),
            (Role::Guard { worse_by }, ..) if row.is_clear => {
                format!("guard: surely worse by more than {}", points(worse_by))
            }
            (Role::Guard { .. }, Measure::Share(metric), Some(effect)) => {
                match harm(metric, effect.low).max(harm(metric, effect.high)) {
                    ..=0.0 => "guard: surely not worse".into(),
                    most => format!("guard: surely not worse by more than {}", points(most)),
                }
            }
            (Role::Guard { .. }, ..) if is_thin => "guard: too few units so far".into(),
            (Role::Guard { .. }, ..) => "guard".into(),
            (Role::Shown, ..) if row.is_clear => "stands out".into(),
            (Role::Shown, ..) => String::new(),
        }
    }

    fn outlook(&self, arm: &ArmReport) -> String {
        let mut text = String::from("decides");
        let is_over = !self.is_warm_up && self.elapsed_s >= self.planned_s;
        if let (Verdict::NotKnownYet, false, Some(found)) = (arm.verdict, is_over, arm.detectable) {
            text += &format!(" at the end; {} would be found by then", points(found));
        }
        if let Some(likely) = arm.likely_better {
            text += &format!("; {:.0} % likely better", (likely * 100.0).clamp(1.0, 99.0));
        }
        text
    }
}

/// Formats a share: `92.41 %`.
#[must_use]
pub fn percent(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

/// Formats the size of a difference between shares: `0.20 points`.
#[must_use]
pub fn points(difference: f64) -> String {
    let decimals = if difference < 0.000_1 { 4 } else { 2 };
    format!("{:.decimals$} points", difference * 100.0)
}

/// Formats a difference in hundredths, with its sign: `−0.31`.
#[must_use]
pub fn signed(difference: f64) -> String {
    format!("{:+.2}", difference * 100.0).replace('-', "−")
}

fn milliseconds(seconds: f64) -> String {
    let decimals = usize::from(seconds < 0.01);
    format!("{:.decimals$} ms", seconds * 1e3)
}

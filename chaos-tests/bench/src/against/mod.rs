//! Comparison of two builds of the XDP program and of other limiters, which get the same packets in
//! alternation.

mod plan;
mod published;

use std::{fmt, path::Path, thread, time::Duration};

use anyhow::{Context as _, Result};
use serde::Serialize;
use weir_chaos::{environment::Environment, progress};

use self::plan::{Group, Pair};
pub(crate) use self::plan::{POOLS, QUICK_POOLS};
use crate::{
    frame::Family,
    laboratory::{Laboratory, Subject, Verdict},
    row::{Conditions, Method, median, rounded},
    variant::Variant,
};

/// Time in which a key with the highest rate regains the tokens of a test run.
const REFILLED: Duration = Duration::from_secs(1);

/// Number of windows for each variant after it was set up.
const WINDOWS_PER_ROUND: usize = 2;

/// Comparison of two builds and of other limiters.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Comparison {
    /// Commit of the other build.
    pub commit: String,
    /// This build against the other one, for each kind of packet.
    pub against: Vec<Difference>,
    /// Other limiters against a keyed limit of this build.
    pub rivals: Vec<Difference>,
    /// The same kinds of packets from one source, by the instructions that they execute.
    pub instructions: Vec<Executed>,
    /// Sizes of both programs.
    pub verified_insns: Verified,
    pub environment: Environment,
}

/// Instructions that one kind of packet executes.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Executed {
    /// The limits in force.
    pub variant: String,
    pub verdict: Verdict,
    /// In this build.
    pub this: f64,
    /// In the other one.
    pub against: f64,
}

/// Instructions that the kernel's verifier followed; `None` before Linux 5.16.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Verified {
    /// In this build.
    pub this: Option<u32>,
    /// In the other one.
    pub against: Option<u32>,
}

/// Cost of one kind of packet in two variants.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Difference {
    /// The limits in force, or the other limiter.
    pub variant: String,
    pub verdict: Verdict,
    pub keys: u32,
    pub method: Method,
    /// Median cost in nanoseconds a packet, without that of the empty program in the same round.
    pub above_empty_ns: f64,
    /// Median cost of the variant that it is compared with.
    pub against_above_empty_ns: f64,
    /// Median of the ratio of both in each round. Above 1, the first is slower.
    pub ratio: f64,
    /// Lowest and highest ratio.
    pub ratio_range: [f64; 2],
    pub rounds: usize,
}

/// The costs of one variant by one method, in nanoseconds a packet for each window.
struct Series {
    variant: Variant,
    method: Method,
    costs: Vec<f64>,
}

impl Comparison {
    /// Measures the daemon of this build and that of another commit, with these numbers of sources.
    pub(crate) fn measure(
        laboratory: &Laboratory,
        commit: String,
        builds: [&Path; 2],
        pools: &[u32],
    ) -> Result<Self> {
        let mut comparison = Self {
            commit,
            against: Vec::new(),
            rivals: Vec::new(),
            instructions: Vec::new(),
            verified_insns: Verified::default(),
            environment: Environment::here(),
        };
        for &keys in pools {
            for verdict in [Verdict::Pass, Verdict::Drop] {
                comparison.add(laboratory, &Group::new(verdict, keys, builds))?;
            }
        }
        Ok(comparison)
    }

    fn add(&mut self, laboratory: &Laboratory, group: &Group) -> Result<()> {
        let series = group.measurements().into_iter();
        let series = series.map(|(variant, method)| Series {
            variant,
            method,
            costs: Vec::new(),
        });
        let mut series: Vec<Series> = series.collect();
        let (verdict, keys, rounds) = (group.verdict.name(), group.keys, laboratory.rounds);
        for number in 1..=rounds {
            let name = format!("{verdict}, {keys} sources: {number} of {rounds}");
            self.verified_insns = progress::step(&name, || {
                let mut round = Round::set_up(laboratory, group, &series)?;
                if keys == 1 && number == 1 {
                    self.instructions.extend(round.executed()?);
                }
                round.sample(&mut series)?;
                round.verified()
            })?;
        }
        let difference = |pair| Difference::new(group, pair, &series);
        self.against.extend(group.builds.iter().map(difference));
        self.rivals.extend(group.rivals.iter().map(difference));
        Ok(())
    }
}

/// The variants of a group, set up for one round. The speed of a program also depends on the location of its
/// code and tables in memory, which differs each time.
struct Round<'a> {
    laboratory: &'a Laboratory,
    group: &'a Group,
    subjects: Vec<(Variant, Subject)>,
}

impl<'a> Round<'a> {
    fn set_up(laboratory: &'a Laboratory, group: &'a Group, series: &[Series]) -> Result<Self> {
        let mut subjects = Vec::new();
        for Series { variant, .. } in series {
            if subjects.iter().all(|(known, _)| known != variant) {
                let mut subject =
                    laboratory.set_up(variant, Family::V4, group.keys, group.verdict)?;
                subject.fill_table()?;
                subjects.push((variant.clone(), subject));
            }
        }
        Ok(Self {
            laboratory,
            group,
            subjects,
        })
    }

    fn subject(&mut self, variant: &Variant) -> Result<&mut Subject> {
        let found = self.subjects.iter_mut().find(|(known, _)| known == variant);
        let (_, subject) = found.with_context(|| format!("{} is not set up", variant.name()))?;
        Ok(subject)
    }

    /// Appends [`WINDOWS_PER_ROUND`] costs to every series.
    fn sample(&mut self, series: &mut [Series]) -> Result<()> {
        for number in 1..=WINDOWS_PER_ROUND {
            for method in [Method::TestRun, Method::BpfStats, Method::Softirq] {
                self.sample_by(method, series)?;
            }
            // Reverse the order, so that no variant always comes first.
            self.subjects.reverse();
            if self.group.keys == 1 && number < WINDOWS_PER_ROUND {
                thread::sleep(REFILLED);
            }
        }
        Ok(())
    }

    /// Appends a cost to each series of one method.
    fn sample_by(&mut self, method: Method, series: &mut [Series]) -> Result<()> {
        let conditions = Conditions {
            keys: self.group.keys,
            method,
            family: Family::V4.version(),
            cold: false,
        };
        let measured = self.subjects.iter_mut().filter_map(|(variant, subject)| {
            let is_own = |one: &Series| one.variant == *variant && one.method == method;
            Some((series.iter().position(is_own)?, subject))
        });
        let (positions, mut subjects): (Vec<_>, Vec<_>) = measured.unzip();
        let samples = self.laboratory.sample(&mut subjects, conditions)?;
        for (position, sample) in positions.into_iter().zip(samples) {
            series[position].costs.push(sample.ns_per_packet);
        }
        Ok(())
    }

    fn executed(&mut self) -> Result<Vec<Executed>> {
        let group = self.group;
        let mut count = |variant| {
            self.subject(variant)?
                .instructions(variant)?
                .context("it is not Weir")
        };
        let rows = group.builds.iter().map(|pair| {
            let [this, other] = &pair.variants;
            Ok(Executed {
                variant: this.name(),
                verdict: group.verdict,
                this: count(this)?,
                against: count(other)?,
            })
        });
        rows.collect()
    }

    /// Returns the sizes of both programs, which are the same for all limits.
    fn verified(&mut self) -> Result<Verified> {
        let [this, other] = &self.group.builds[0].variants;
        Ok(Verified {
            this: self.subject(this)?.verified_instructions()?,
            against: self.subject(other)?.verified_instructions()?,
        })
    }
}

impl Difference {
    /// Compares the costs of two variants window by window.
    fn new(group: &Group, pair: &Pair, series: &[Series]) -> Self {
        let costs = |variant: &Variant| {
            let mut series = series.iter();
            let found = series.find(|one| one.variant == *variant && one.method == pair.method);
            found.into_iter().flat_map(|one| &one.costs)
        };
        let above = pair.variants.each_ref().map(|variant| {
            let windows = costs(variant).zip(costs(&group.floor(variant)));
            windows
                .map(|(cost, empty)| cost - empty)
                .collect::<Vec<_>>()
        });
        let windows = above[0].iter().zip(&above[1]);
        let ratios: Vec<_> = windows.map(|(first, second)| first / second).collect();
        let [above_empty_ns, against_above_empty_ns] = above.map(|costs| rounded(median(costs)));
        Self {
            variant: pair.variants[0].name(),
            verdict: group.verdict,
            keys: group.keys,
            method: pair.method,
            above_empty_ns,
            against_above_empty_ns,
            ratio_range: [
                rounded(ratios.iter().copied().fold(f64::INFINITY, f64::min)),
                rounded(ratios.iter().copied().fold(f64::NEG_INFINITY, f64::max)),
            ],
            rounds: ratios.len(),
            ratio: rounded(median(ratios)),
        }
    }
}

impl fmt::Display for Comparison {
    /// Writes Markdown.
    fn fmt(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        let commit = &self.commit;
        let windows = self.against.first().map_or(0, |row| row.rounds);
        writeln!(
            text,
            "Nanoseconds a packet above an empty program: medians of {windows} windows. A ratio divides \
             the first figure by the second, window by window.\n"
        )?;
        writeln!(text, "## This build against {commit}\n")?;
        write_differences(text, ["limits", "this build", commit], &self.against)?;
        write_executed(text, commit, &self.instructions)?;
        let [this, other] = [self.verified_insns.this, self.verified_insns.against]
            .map(|count| count.map_or_else(|| "unknown".to_owned(), |count| count.to_string()));
        writeln!(
            text,
            "\nInstructions that the verifier followed: {this} in this build, {other} in {commit}."
        )?;
        writeln!(text, "\n## Other limiters against a keyed limit\n")?;
        write_differences(text, ["limiter", "other", "this build"], &self.rivals)?;
        writeln!(text, "\n## Machine\n\n{}", self.environment)
    }
}

fn write_executed(text: &mut fmt::Formatter<'_>, commit: &str, rows: &[Executed]) -> fmt::Result {
    if rows.is_empty() {
        return Ok(());
    }
    writeln!(text, "\nInstructions that a packet executes:\n")?;
    writeln!(text, "| limits | packets | this build | {commit} | ratio |")?;
    writeln!(text, "| --- | --- | ---: | ---: | ---: |")?;
    rows.iter().try_for_each(|row| {
        let ratio = row.this / row.against;
        writeln!(
            text,
            "| {} | {} | {} | {} | {ratio:.2} |",
            row.variant,
            row.verdict.name(),
            row.this,
            row.against
        )
    })
}

fn write_differences(
    text: &mut fmt::Formatter<'_>,
    [variant, first, second]: [&str; 3],
    rows: &[Difference],
) -> fmt::Result {
    writeln!(
        text,
        "| {variant} | packets | sources | method | {first} | {second} | ratio | (least to most) |\n\
         | --- | --- | ---: | --- | ---: | ---: | ---: | ---: |"
    )?;
    for row in rows {
        let [least, most] = row.ratio_range;
        writeln!(
            text,
            "| {} | {} | {} | {} | {:.0} | {:.0} | {:.2} | {least:.2} to {most:.2} |",
            row.variant,
            row.verdict.name(),
            row.keys,
            row.method.name(),
            row.above_empty_ns,
            row.against_above_empty_ns,
            row.ratio,
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group() -> Group {
        Group::new(Verdict::Drop, 100_000, ["this", "other"].map(Path::new))
    }

    /// Compares a pair, given the costs of its variants and of their empty programs.
    fn difference(pair: &Pair, costs: [&[f64]; 2], empty: [&[f64]; 2]) -> Difference {
        let group = group();
        let floors = pair.variants.each_ref().map(|variant| group.floor(variant));
        let variants = pair.variants.iter().chain(&floors);
        let series = variants.zip(costs.iter().chain(&empty));
        let series = series.map(|(variant, costs)| Series {
            variant: variant.clone(),
            method: pair.method,
            costs: costs.to_vec(),
        });
        Difference::new(&group, pair, &series.collect::<Vec<_>>())
    }

    #[test]
    fn ratios_are_taken_round_by_round() {
        // All variants were slow in the last round.
        let (this, other, empty) = ([60.0, 64.0, 250.0], [50.0, 50.0, 210.0], [10.0, 10.0, 50.0]);
        let row = difference(&group().builds[0], [&this, &other], [&empty; 2]);
        assert_eq!(row.above_empty_ns, 54.0);
        assert_eq!(row.against_above_empty_ns, 40.0);
        assert_eq!(row.ratio, 1.25);
        assert_eq!(row.ratio_range, [1.25, 1.35]);
        assert_eq!((row.keys, row.rounds), (100_000, 3));
    }

    #[test]
    fn reports_have_both_figures_and_their_ratio() {
        let Group { builds, rivals, .. } = group();
        let comparison = Comparison {
            commit: "v1".to_owned(),
            against: vec![difference(&builds[0], [&[70.0], &[60.0]], [&[20.0]; 2])],
            rivals: vec![difference(
                &rivals[1],
                [&[900.0], &[700.0]],
                [&[600.0], &[500.0]],
            )],
            instructions: vec![Executed {
                variant: "keyed".to_owned(),
                verdict: Verdict::Drop,
                this: 100.0,
                against: 400.0,
            }],
            verified_insns: Verified {
                this: Some(123_456),
                against: None,
            },
            environment: Environment::here(),
        };
        let json: serde_json::Value =
            serde_json::from_str(&serde_json::to_string(&comparison).unwrap()).unwrap();
        let expected = serde_json::json!({
            "variant": "keyed", "verdict": "drop", "keys": 100_000, "method": "bpf-stats",
            "above_empty_ns": 50.0, "against_above_empty_ns": 40.0,
            "ratio": 1.25, "ratio_range": [1.25, 1.25], "rounds": 1,
        });
        assert_eq!(json["against"][0], expected);
        assert_eq!(json["verified_insns"]["this"], 123_456);
        let text = comparison.to_string();
        for part in [
            "| keyed | drop | 100000 | bpf-stats | 50 | 40 | 1.25 | 1.25 to 1.25 |",
            "| nft | drop | 100000 | softirq | 300 | 200 | 1.50 | 1.50 to 1.50 |",
            "| keyed | drop | 100 | 400 | 0.25 |",
            "123456 in this build, unknown in v1",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }
}

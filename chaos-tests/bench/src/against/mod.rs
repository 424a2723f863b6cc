//! Comparison of two builds of the XDP program, with the same limits and packets for both in alternation.

use std::{
    fmt,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use serde::Serialize;
use weir_chaos::{environment::Environment, progress};

use crate::{
    frame::Family,
    laboratory::{Laboratory, Subject, Verdict, statistics},
    row::{Conditions, Method, median, rounded},
    variant::{Bucket, Variant, Weir},
};

/// Numbers of sources. Only limits with `per` depend on them.
const POOLS: [u32; 3] = [1, 100_000, 1_000_000];
/// Numbers of sources in the short form.
const QUICK_POOLS: [u32; 2] = [1, 100_000];
/// Time in which a key with [`Bucket::Wide`] regains the tokens of a test run.
const REFILLED: Duration = Duration::from_secs(1);

/// Comparison of two builds.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Comparison {
    /// Commit of the other build.
    pub commit: String,
    /// One row for each kind of packet.
    pub against: Vec<Difference>,
    /// Sizes of both programs.
    pub verified_insns: Verified,
    pub environment: Environment,
}

/// Instructions that the kernel's verifier followed; `None` before Linux 5.16.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Verified {
    /// In this build.
    pub this: Option<u32>,
    /// In the other one.
    pub against: Option<u32>,
}

/// Cost of one kind of packet in both builds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Difference {
    /// The limits in force.
    pub variant: String,
    pub verdict: Verdict,
    pub keys: u32,
    pub method: Method,
    /// Median cost in nanoseconds a packet, without that of the empty program in the same round.
    pub above_empty_ns: f64,
    /// Median cost in the other build.
    pub against_above_empty_ns: f64,
    /// Median of the ratio of both in each round. Above 1, this build is slower.
    pub ratio: f64,
    /// Lowest and highest ratio.
    pub ratio_range: [f64; 2],
    pub rounds: usize,
}

/// Limits that are compared with the same packets.
#[derive(Clone, Debug)]
struct Group {
    verdict: Verdict,
    conditions: Conditions,
    limits: Vec<Weir>,
}

impl Comparison {
    /// Measures the daemon of this build and that of another commit.
    pub(crate) fn measure(
        laboratory: &Laboratory,
        commit: String,
        builds: [&Path; 2],
        quick: bool,
    ) -> Result<Self> {
        let mut comparison = Self {
            commit,
            against: Vec::new(),
            verified_insns: Verified::default(),
            environment: Environment::here(),
        };
        for group in plan(quick) {
            comparison.add(laboratory, &group, builds)?;
        }
        Ok(comparison)
    }

    fn add(&mut self, laboratory: &Laboratory, group: &Group, builds: [&Path; 2]) -> Result<()> {
        let title = format!(
            "{}, {} sources",
            group.verdict.name(),
            group.conditions.keys
        );
        let variants = group.variants(builds);
        let mut costs = vec![Vec::new(); variants.len()];
        let rounds = laboratory.rounds;
        for round in 1..=rounds {
            let name = format!(
                "{title}: {}, {round} of {rounds}",
                group.conditions.method.name()
            );
            let verified = progress::step(&name, || {
                let mut subjects = group.set_up(laboratory, &variants)?;
                group.sample(laboratory, &mut subjects, &mut costs)?;
                let mut verified = Verified::default();
                for pair in subjects[1..].chunks_exact(2) {
                    verified.this = verified.this.max(pair[0].verified_instructions()?);
                    verified.against = verified.against.max(pair[1].verified_instructions()?);
                }
                anyhow::Ok(verified)
            })?;
            let most = &mut self.verified_insns;
            most.this = most.this.max(verified.this);
            most.against = most.against.max(verified.against);
        }
        // The empty program comes first, then each limit in both builds.
        let pairs = costs[1..].chunks_exact(2).zip(&group.limits);
        let rows = pairs.map(|(pair, limits)| {
            Difference::new(limits.name, group, [&pair[0], &pair[1]], &costs[0])
        });
        self.against.extend(rows);
        Ok(())
    }
}

impl fmt::Display for Comparison {
    /// Writes Markdown.
    fn fmt(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        let commit = &self.commit;
        writeln!(text, "## This build against {commit}\n")?;
        writeln!(
            text,
            "Nanoseconds a packet, above the empty program. A ratio above 1: this build takes more time.\n"
        )?;
        writeln!(
            text,
            "| limits | packets | sources | method | this build | {commit} | ratio | (least to most) |"
        )?;
        writeln!(
            text,
            "| --- | --- | ---: | --- | ---: | ---: | ---: | ---: |"
        )?;
        for row in &self.against {
            let [least, most] = row.ratio_range;
            writeln!(
                text,
                "| {} | {} | {} | {} | {:.1} | {:.1} | {:.2} | {least:.2} to {most:.2} |",
                row.variant,
                row.verdict.name(),
                row.keys,
                row.method.name(),
                row.above_empty_ns,
                row.against_above_empty_ns,
                row.ratio,
            )?;
        }
        let count = |verified: Option<u32>| {
            verified.map_or_else(|| "unknown".to_owned(), |count| count.to_string())
        };
        writeln!(
            text,
            "\nInstructions that the verifier followed: {} in this build, {} in {commit}.",
            count(self.verified_insns.this),
            count(self.verified_insns.against),
        )?;
        writeln!(text, "\n## Machine\n\n{}", self.environment)
    }
}

impl Difference {
    /// Compares the nanoseconds of this build and the other one, round by round.
    fn new(variant: &str, group: &Group, builds: [&[f64]; 2], empty: &[f64]) -> Self {
        let above = builds.map(|costs| {
            let rounds = costs.iter().zip(empty);
            rounds.map(|(cost, empty)| cost - empty).collect::<Vec<_>>()
        });
        let rounds = above[0].iter().zip(&above[1]);
        let ratios: Vec<_> = rounds.map(|(this, other)| this / other).collect();
        let [above_empty_ns, against_above_empty_ns] = above.map(|costs| rounded(median(costs)));
        Self {
            variant: variant.to_owned(),
            verdict: group.verdict,
            keys: group.conditions.keys,
            method: group.conditions.method,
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

impl Group {
    /// Returns the empty program, then each limit in both builds.
    fn variants(&self, builds: [&Path; 2]) -> Vec<Variant> {
        let empty = match self.verdict {
            Verdict::Pass => Variant::BarePass,
            Verdict::Drop => Variant::BareDrop,
        };
        let weirs = self.limits.iter().flat_map(|limits| {
            let limits = limits.with_room_for(self.conditions.keys);
            builds.map(|weir_node| Variant::Weir(limits, weir_node.to_owned()))
        });
        std::iter::once(empty).chain(weirs).collect()
    }

    /// Sets up every variant. The speed of a program also depends on the location of its code and tables in
    /// memory, which differs each time.
    fn set_up(&self, laboratory: &Laboratory, variants: &[Variant]) -> Result<Vec<Subject>> {
        let keys = self.conditions.keys;
        let set_up = |variant| {
            let mut subject = laboratory.set_up(variant, Family::V4, keys, self.verdict)?;
            subject.fill_table(keys)?;
            Ok(subject)
        };
        variants.iter().map(set_up).collect()
    }

    /// Measures every subject twice, and appends its costs in nanoseconds.
    fn sample(
        &self,
        laboratory: &Laboratory,
        subjects: &mut [Subject],
        costs: &mut [Vec<f64>],
    ) -> Result<()> {
        let _statistics = statistics(self.conditions.method)?;
        let mut in_turn: Vec<_> = subjects.iter_mut().zip(costs).collect();
        for _ in 0..2 {
            let begun = Instant::now();
            for (subject, costs) in &mut in_turn {
                let sample = laboratory.sample(subject, self.conditions)?;
                costs.push(sample.ns_per_packet);
            }
            // Reverse the order, so that neither build always comes first.
            in_turn.reverse();
            if self.conditions.method == Method::TestRun {
                thread::sleep(REFILLED.saturating_sub(begun.elapsed()));
            }
        }
        Ok(())
    }
}

fn plan(quick: bool) -> Vec<Group> {
    let pools: &[u32] = if quick { &QUICK_POOLS } else { &POOLS };
    let group = |keys, verdict| {
        let mut limits = limits(verdict);
        limits.retain(|limits| keys == 1 || limits.keyed.is_some());
        let conditions = Conditions {
            keys,
            // A test run repeats one frame, so it has one source.
            method: match keys {
                1 => Method::TestRun,
                _ => Method::BpfStats,
            },
            family: Family::V4.version(),
            cold: false,
        };
        Group {
            verdict,
            conditions,
            limits,
        }
    };
    let verdicts = |&keys| [Verdict::Pass, Verdict::Drop].map(|verdict| group(keys, verdict));
    pools.iter().flat_map(verdicts).collect()
}

/// Returns limits that give packets this verdict.
fn limits(verdict: Verdict) -> Vec<Weir> {
    let weir = |name, keyed, aggregate| Weir {
        name,
        keyed,
        aggregate,
        ..Weir::NOTHING
    };
    let (wide, narrow) = (Some(Bucket::Wide), Some(Bucket::Narrow));
    // With two limits, the first admits the packets, so that both count.
    let last = match verdict {
        Verdict::Pass => wide,
        Verdict::Drop => narrow,
    };
    let mut limits = vec![
        weir("keyed", last, None),
        weir("aggregate", None, last),
        weir("keyed+aggregate", wide, last),
    ];
    if verdict == Verdict::Pass {
        limits.push(Weir {
            other_rules: 1,
            ..weir("no-match", None, None)
        });
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(verdict: Verdict, keys: u32) -> Group {
        let mut groups = plan(false).into_iter();
        groups
            .find(|group| group.verdict == verdict && group.conditions.keys == keys)
            .unwrap()
    }

    #[test]
    fn ratios_are_taken_round_by_round() {
        // All variants were slow in the last round.
        let (this, other, empty) = ([60.0, 64.0, 250.0], [50.0, 50.0, 210.0], [10.0, 10.0, 50.0]);
        let group = group(Verdict::Drop, 100_000);
        let row = Difference::new("keyed", &group, [&this, &other], &empty);
        assert_eq!(row.above_empty_ns, 54.0);
        assert_eq!(row.against_above_empty_ns, 40.0);
        assert_eq!(row.ratio, 1.25);
        assert_eq!(row.ratio_range, [1.25, 1.35]);
        assert_eq!((row.keys, row.rounds), (100_000, 3));
    }

    #[test]
    fn both_builds_get_the_same_limits_beside_an_empty_program() {
        let builds = [Path::new("this"), Path::new("other")];
        for group in plan(false) {
            let variants = group.variants(builds);
            assert_eq!(variants.len(), 1 + 2 * group.limits.len());
            for pair in variants[1..].chunks_exact(2) {
                let [Variant::Weir(this, first), Variant::Weir(other, second)] = pair else {
                    panic!("{pair:?}");
                };
                assert_eq!((this, first.as_path()), (other, builds[0]));
                assert_eq!(second, builds[1]);
            }
        }
    }

    #[test]
    fn only_keyed_limits_depend_on_the_number_of_sources() {
        let names = |verdict, keys| -> Vec<_> {
            let limits = group(verdict, keys).limits;
            limits.iter().map(|limits| limits.name).collect()
        };
        let all = ["keyed", "aggregate", "keyed+aggregate", "no-match"];
        assert_eq!(names(Verdict::Pass, 1), all);
        assert_eq!(names(Verdict::Drop, 1), all[..3]);
        assert_eq!(
            names(Verdict::Pass, 1_000_000),
            ["keyed", "keyed+aggregate"]
        );
        assert!(
            plan(true)
                .iter()
                .all(|group| group.conditions.keys < 1_000_000)
        );
    }

    #[test]
    fn reports_have_both_figures_and_their_ratio() {
        let row = |verdict, keys| {
            Difference::new("keyed", &group(verdict, keys), [&[70.0], &[60.0]], &[20.0])
        };
        let comparison = Comparison {
            commit: "v1".to_owned(),
            against: vec![row(Verdict::Pass, 1), row(Verdict::Drop, 100_000)],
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
        assert_eq!(json["against"][1], expected);
        assert_eq!(json["verified_insns"]["this"], 123_456);
        let text = comparison.to_string();
        for part in [
            "| keyed | pass | 1 | test-run | 50.0 | 40.0 | 1.25 | 1.25 to 1.25 |",
            "123456 in this build, unknown in v1",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }
}

//! The cost of the edge policy for each kind of traffic: times beside nftables, instructions, and writes to memory
//! that CPUs share.

use std::{collections::BTreeMap, fmt};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use weir_chaos::progress;

use crate::{
    flood::FRAMES_PER_SECOND,
    frame::Family,
    instructions::Work,
    laboratory::{Laboratory, Subject, Verdict},
    row::{Conditions, Method, Ratios, Row, Sample, rounded},
    traffic::{CLIENTS, Traffic},
    variant::{Edge, Tool, Variant},
};

/// Number of CPUs for which the maps are sized when the work of a packet is counted.
const CPUS: u32 = 128;

/// The results for all kinds of traffic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct EdgeCosts(Vec<EdgeRow>);

/// The results for one kind of traffic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct EdgeRow {
    traffic: Traffic,
    /// The verdict of nearly all packets.
    verdict: Verdict,
    /// Nanoseconds above a program or rule without a policy, by `softirq`.
    weir_ns: f64,
    weir_at_tc_ns: f64,
    nft_ns: f64,
    /// The mean work for a packet with that verdict.
    #[serde(flatten)]
    work: Work,
}

/// Returns the policy's budget for a kind of traffic, and the verdict of nearly all packets. The sender has one rate,
/// which is half of the budget for calm clients, and 200 times the budget in a flood.
const fn setting(traffic: Traffic) -> (u32, Verdict) {
    match traffic {
        Traffic::Calm => (2 * FRAMES_PER_SECOND, Verdict::Pass),
        Traffic::RandomSources => (FRAMES_PER_SECOND / 200, Verdict::Drop),
        Traffic::RandomPorts => (FRAMES_PER_SECOND / 200, Verdict::Pass),
    }
}

/// Returns the most instructions that a packet may execute. They leave up to a tenth for other versions of the compiler.
const fn max_instructions(traffic: Traffic) -> f64 {
    match traffic {
        Traffic::Calm => 550.0,
        Traffic::RandomSources => 455.0,
        Traffic::RandomPorts => 155.0,
    }
}

impl EdgeCosts {
    pub(crate) fn measure(laboratory: &Laboratory) -> Result<Self> {
        let rows = Traffic::ALL.map(|traffic| {
            let name = format!("the edge policy: {}", traffic.name());
            progress::step(&name, || EdgeRow::measure(laboratory, traffic))
        });
        rows.into_iter().collect::<Result<_>>().map(Self)
    }

    /// Returns the time of nftables divided by that of Weir, by hook and kind of traffic.
    pub(crate) fn ratios(&self) -> BTreeMap<String, Ratios> {
        let by = |weir_ns: fn(&EdgeRow) -> f64| {
            let ratio = |row: &EdgeRow| rounded(row.nft_ns / weir_ns(row));
            let ratios = (self.0.iter()).map(|row| (row.traffic.name().to_owned(), ratio(row)));
            // On a busy machine a difference may be zero or negative.
            ratios
                .filter(|(_, ratio)| ratio.is_finite() && *ratio > 0.0)
                .collect()
        };
        BTreeMap::from([
            ("edge_ratio_to_nft".to_owned(), by(|row| row.weir_ns)),
            (
                "edge_at_tc_ratio_to_nft".to_owned(),
                by(|row| row.weir_at_tc_ns),
            ),
        ])
    }

    /// Describes each count above its bound.
    pub(crate) fn misses(&self) -> Vec<String> {
        let mut misses = Vec::new();
        for row in &self.0 {
            let name = row.traffic.name();
            let (count, most) = (row.work.instructions, max_instructions(row.traffic));
            if count > most {
                misses.push(format!("{name}: {count} instructions, at most {most}"));
            }
            if row.verdict == Verdict::Drop && row.work.bucket_writes > 0.0 {
                misses.push(format!("{name}: dropped packets write shared buckets"));
            }
        }
        misses
    }

    /// Returns Markdown with the times.
    pub(crate) fn times(&self) -> impl fmt::Display {
        fmt::from_fn(move |text| {
            writeln!(
                text,
                "Nanoseconds above a program or rule without a policy, by the method `softirq`.\n\n\
                 | traffic | verdict | nftables | Weir at XDP | ratio | Weir at tc | ratio |\n\
                 | --- | --- | ---: | ---: | ---: | ---: | ---: |"
            )?;
            for row in &self.0 {
                let (traffic, verdict) = (row.traffic.name(), row.verdict.name());
                write!(text, "| {traffic} | {verdict} | {:.0} |", row.nft_ns)?;
                for weir_ns in [row.weir_ns, row.weir_at_tc_ns] {
                    write!(text, " {weir_ns:.0} | {:.1} |", row.nft_ns / weir_ns)?;
                }
                writeln!(text)?;
            }
            Ok(())
        })
    }

    /// Returns Markdown with the counts.
    pub(crate) fn counts(&self) -> impl fmt::Display {
        fmt::from_fn(move |text| {
            writeln!(
                text,
                "The edge policy with maps for {CPUS} CPUs. The last three columns are a packet's writes to memory that CPUs share.\n\n\
                 | traffic | verdict | BPF instructions | buckets and keys | notes of candidates | samples |\n\
                 | --- | --- | ---: | ---: | ---: | ---: |"
            )?;
            for EdgeRow {
                traffic,
                verdict,
                work,
                ..
            } in &self.0
            {
                writeln!(
                    text,
                    "| {} | {} | {:.0} | {} | {} | {} |",
                    traffic.name(),
                    verdict.name(),
                    work.instructions,
                    work.bucket_writes,
                    work.candidate_writes,
                    work.samples
                )?;
            }
            Ok(())
        })
    }
}

impl EdgeRow {
    fn measure(laboratory: &Laboratory, traffic: Traffic) -> Result<Self> {
        let (budget, verdict) = setting(traffic);
        let passes = verdict == Verdict::Pass;
        let edge = |tool| {
            Variant::Edge(Edge {
                tool,
                budget,
                passes,
            })
        };
        let set_up = |variant: &Variant| -> Result<Subject> {
            let mut subject = laboratory.set_up(variant, Family::V4, CLIENTS, verdict)?;
            subject.send(traffic);
            Ok(subject)
        };
        let work = set_up(&edge(Tool::WeirForCpus(CPUS)))?.work(traffic)?;

        let pairs = [Tool::Weir, Tool::WeirAtTc, Tool::Nft].map(|tool| {
            let variant = edge(tool);
            [variant.floor(), variant]
        });
        let subjects = pairs.as_flattened().iter().map(set_up);
        let mut subjects = subjects.collect::<Result<Vec<_>>>()?;
        subjects.iter_mut().try_for_each(Subject::fill_table)?;
        let conditions = Conditions {
            keys: CLIENTS,
            method: Method::Softirq,
            family: 4,
            cold: false,
        };
        let mut subjects: Vec<_> = subjects.iter_mut().collect();
        let rounds = (0..laboratory.rounds).map(|_| laboratory.sample(&mut subjects, conditions));
        let rounds = rounds.collect::<Result<Vec<_>>>()?;
        let [weir_ns, weir_at_tc_ns, nft_ns] = [0, 2, 4].map(|floor| {
            let samples =
                |index: usize| -> Vec<Sample> { rounds.iter().map(|round| round[index]).collect() };
            Row::new("", conditions, &samples(floor + 1), &samples(floor)).above_empty_ns
        });
        Ok(Self {
            traffic,
            verdict,
            weir_ns,
            weir_at_tc_ns,
            nft_ns,
            work,
        })
    }
}

impl fmt::Display for EdgeCosts {
    /// Writes Markdown.
    fn fmt(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(text, "{}\n{}", self.times(), self.counts())
    }
}

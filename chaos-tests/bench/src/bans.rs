//! Cost of bans for the packets of other sources, in Weir, `xdp-filter` and nftables.

use std::fmt;

use anyhow::Result;
use serde::Serialize;
use weir_chaos::{environment::Environment, progress};

use crate::{
    frame::Family,
    laboratory::{Laboratory, Subject, Verdict},
    row::{Conditions, Method, Row, Sample},
    variant::{Banning, Variant},
};

/// Number of banned addresses.
const BANS: u32 = 100_000;
/// Numbers of sources of the flood. With many, most lookups miss the CPU's caches.
const POOLS: [u32; 2] = [1, 100_000];
/// Each variant with bans, and the one that it is compared with.
const PAIRS: [[Variant; 2]; 4] = [
    [
        Variant::Banning(Banning::Weir(BANS)),
        Variant::Banning(Banning::Weir(0)),
    ],
    [Variant::Banning(Banning::Weir(BANS)), Variant::BarePass],
    [
        Variant::Banning(Banning::XdpFilter(BANS)),
        Variant::BarePass,
    ],
    [Variant::Banning(Banning::NftSet(BANS)), Variant::NftDrop],
];

/// The cost of a packet that passes, above that in another variant.
#[derive(Debug, Serialize)]
struct Added {
    /// The other variant, which `above_empty_ns` refers to.
    against: String,
    #[serde(flatten)]
    row: Row,
}

/// The costs of packets that pass among banned addresses.
#[derive(Debug, Serialize)]
pub(crate) struct Costs {
    rows: Vec<Added>,
    environment: Environment,
}

impl Costs {
    /// Measures all variants side by side, for each number of sources.
    pub(crate) fn measure(laboratory: &Laboratory) -> Result<Self> {
        let mut rows = Vec::new();
        for sources in POOLS {
            let name = format!("{BANS} bans, {sources} other sources");
            rows.extend(progress::step(&name, || rows_of(laboratory, sources))?);
        }
        Ok(Self {
            rows,
            environment: Environment::here(),
        })
    }
}

fn rows_of(laboratory: &Laboratory, sources: u32) -> Result<Vec<Added>> {
    let mut subjects: Vec<(&Variant, Subject)> = Vec::new();
    for variant in PAIRS.as_flattened() {
        if subjects.iter().all(|(known, _)| *known != variant) {
            let mut subject = laboratory.set_up(variant, Family::V4, sources, Verdict::Pass)?;
            subject.fill_table()?;
            subjects.push((variant, subject));
        }
    }
    let mut rows = Vec::new();
    for method in [Method::BpfStats, Method::Softirq] {
        let conditions = Conditions {
            keys: sources,
            method,
            family: 4,
            cold: false,
        };
        let suited = subjects
            .iter_mut()
            .filter(|(_, subject)| subject.supports(method));
        let (variants, mut suited): (Vec<_>, Vec<_>) =
            suited.map(|(variant, subject)| (*variant, subject)).unzip();
        let rounds = (0..laboratory.rounds).map(|_| laboratory.sample(&mut suited, conditions));
        let rounds = rounds.collect::<Result<Vec<_>>>()?;
        let samples_of = |variant: &Variant| -> Option<Vec<Sample>> {
            let index = variants.iter().position(|known| *known == variant)?;
            Some(rounds.iter().map(|round| round[index]).collect())
        };
        rows.extend(PAIRS.iter().filter_map(|[variant, other]| {
            Some(Added {
                against: other.name(),
                row: Row::new(
                    &variant.name(),
                    conditions,
                    &samples_of(variant)?,
                    &samples_of(other)?,
                ),
            })
        }));
    }
    Ok(rows)
}

impl fmt::Display for Costs {
    /// Writes Markdown.
    fn fmt(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            text,
            "Nanoseconds that a variant adds to a packet which passes.\n\n\
             | sources | method | variant | compared with | added |\n\
             | ---: | --- | --- | --- | ---: |"
        )?;
        for Added { against, row } in &self.rows {
            let Conditions { keys, method, .. } = row.conditions;
            writeln!(
                text,
                "| {keys} | {} | {} | {against} | {:.0} |",
                method.name(),
                row.variant,
                row.above_empty_ns
            )?;
        }
        writeln!(text, "\n## Machine\n\n{}", self.environment)
    }
}

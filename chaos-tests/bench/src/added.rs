//! Time that a feature adds to a packet: bans, the preference for known sources, or the tc hook.

use std::{fmt, path::Path};

use anyhow::Result;
use serde::Serialize;
use weir_chaos::{environment::Environment, progress};

use crate::{
    frame::Family,
    laboratory::{Laboratory, Subject, Verdict},
    row::{Conditions, Method, Row, Sample},
    variant::{Banning, Bucket, Variant, Weir},
};

/// Number of banned addresses.
const BANS: u32 = 100_000;
/// Numbers of sources of the flood. With many, most lookups miss the CPU's caches.
const POOLS: [u32; 2] = [1, 100_000];

/// Variants that show the cost of a feature.
pub(crate) struct Feature {
    name: String,
    methods: &'static [Method],
    /// Each variant with the feature, the one that it is compared with, and the verdict of both.
    pairs: Vec<([Variant; 2], Verdict)>,
}

impl Feature {
    /// Returns bans in Weir, `xdp-filter` and nftables, for the packets of other sources.
    pub(crate) fn bans() -> Self {
        let pairs = [
            (Banning::Weir(BANS), Variant::Banning(Banning::Weir(0))),
            (Banning::Weir(BANS), Variant::BarePass),
            (Banning::XdpFilter(BANS), Variant::BarePass),
            (Banning::NftSet(BANS), Variant::NftDrop),
        ];
        let pair = |(banning, other)| ([Variant::Banning(banning), other], Verdict::Pass);
        Self {
            name: format!("{BANS} bans"),
            methods: &[Method::BpfStats, Method::Softirq],
            pairs: pairs.map(pair).into(),
        }
    }

    /// Returns a keyed limit that drops at the tc hook, beside the same at native XDP and in nftables.
    pub(crate) fn hooks(weir_node: &Path) -> Self {
        let weir = |weir| Variant::Weir(weir, weir_node.to_owned());
        let at_tc = weir(Weir {
            name: "weir-keyed-tc",
            is_at_tc: true,
            ..Weir::KEYED
        });
        let others = [weir(Weir::KEYED), Variant::NftDrop, Variant::Nft];
        Self {
            name: "hooks".to_owned(),
            methods: &[Method::Softirq],
            pairs: others
                .map(|other| ([at_tc.clone(), other], Verdict::Drop))
                .into(),
        }
    }

    /// Returns an aggregate limit with and without `prefer`: one that admits the flood, and one that drops it.
    pub(crate) fn prefer(weir_node: &Path) -> Self {
        let pair = |names: [&'static str; 2], bucket, verdict| {
            let variant = |name, prefers_known| {
                let weir = Weir {
                    name,
                    aggregate: Some(bucket),
                    prefers_known,
                    ..Weir::NOTHING
                };
                Variant::Weir(weir, weir_node.to_owned())
            };
            ([variant(names[0], true), variant(names[1], false)], verdict)
        };
        Self {
            name: "known sources".to_owned(),
            methods: &[Method::TestRun, Method::BpfStats, Method::Softirq],
            pairs: vec![
                pair(["weir-calm", "weir-passes"], Bucket::Wide, Verdict::Pass),
                pair(
                    ["weir-pressure", "weir-drops"],
                    Bucket::Ticking,
                    Verdict::Drop,
                ),
            ],
        }
    }
}

/// The cost of a packet, above that in another variant.
#[derive(Debug, Serialize)]
struct Added {
    /// The other variant, which `above_empty_ns` refers to.
    against: String,
    #[serde(flatten)]
    row: Row,
}

/// The costs of a feature.
#[derive(Debug, Serialize)]
pub(crate) struct Costs {
    rows: Vec<Added>,
    environment: Environment,
}

impl Costs {
    /// Measures all variants side by side, for each number of sources.
    pub(crate) fn measure(laboratory: &Laboratory, feature: &Feature) -> Result<Self> {
        let mut rows = Vec::new();
        for sources in POOLS {
            let name = format!("{}, a flood from {sources} sources", feature.name);
            rows.extend(progress::step(&name, || {
                rows_of(laboratory, feature, sources)
            })?);
        }
        Ok(Self {
            rows,
            environment: Environment::here(),
        })
    }
}

fn rows_of(laboratory: &Laboratory, feature: &Feature, sources: u32) -> Result<Vec<Added>> {
    let mut subjects: Vec<(&Variant, Subject)> = Vec::new();
    let pairs = feature.pairs.iter();
    for (variant, verdict) in pairs.flat_map(|(pair, verdict)| pair.iter().zip([*verdict; 2])) {
        if subjects.iter().all(|(known, _)| *known != variant) {
            let mut subject = laboratory.set_up(variant, Family::V4, sources, verdict)?;
            subject.fill_table()?;
            subjects.push((variant, subject));
        }
    }
    let mut rows = Vec::new();
    for &method in feature.methods {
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
        rows.extend(feature.pairs.iter().filter_map(|([variant, other], _)| {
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
            "Nanoseconds that a variant adds to a packet.\n\n\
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

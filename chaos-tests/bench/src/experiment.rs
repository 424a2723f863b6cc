//! Cost of an experiment for a packet, by test runs. One policy has a destination for each case, since the place of
//! a program's code in memory changes its speed by as much as an experiment does.

use std::{fmt, path::Path};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde::Serialize;
use weir_chaos::{environment::Environment, interrupt, resources};
use weir_language::{Scope, splits::with_splits};
use weir_loader::{Dataplane, Interfaces, LoadOptions};
use weir_model::{
    Policy,
    experiment::{Assignment, Seeds},
    policy::Split,
};

use crate::{
    footprint::{DIRECTORY, Footprint},
    frame::{self, Family, PORT},
    laboratory::Verdict,
    row::{median, rounded},
};

/// Number of test runs in one turn of a case. The kernel adds a pause of some milliseconds to each turn of a
/// program without an interface.
const RUNS_PER_TURN: u32 = 20_000;
/// Number of turns of each case in a round.
const TURNS_PER_ROUND: usize = 10;

/// The situations that are compared with [`Case::Without`].
const CASES: [Case; 4] = [Case::Arm(0), Case::Arm(1), Case::NoArm, Case::OtherLimit];

/// The relation of a packet to an experiment with two arms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    /// No limit of its destination is under experiment.
    Without,
    /// Its source is in this arm.
    Arm(usize),
    /// Its source takes no part.
    NoArm,
    /// The experiment changes a limit of the same destination that it does not match.
    OtherLimit,
}

impl Case {
    /// Returns the last byte of its destination.
    const fn host(self) -> u8 {
        match self {
            Self::Without => 1,
            Self::OtherLimit => 2,
            Self::Arm(_) | Self::NoArm => 3,
        }
    }

    const fn arm(self) -> Option<usize> {
        match self {
            Self::Arm(arm) => Some(arm),
            _ => None,
        }
    }

    /// Returns a frame from a source in its arm.
    fn frame(self, family: Family) -> Result<Vec<u8>> {
        let arm_of = |source| Some(assignment().assign_address(source)?.arm);
        let mut frame = frame::template(family);
        frame::set_destination(&mut frame, frame::host(family, self.host()));
        let is_suited = |&number: &u32| {
            frame::set_source(&mut frame, family, number);
            arm_of(frame::source(&frame, family)) == self.arm()
        };
        (0..1_000).find(is_suited).context("no source in the arm")?;
        Ok(frame)
    }
}

/// The costs of one kind of packet.
#[derive(Debug, Serialize)]
struct Row {
    verdict: Verdict,
    family: u8,
    /// Median nanoseconds without an experiment.
    without_ns: f64,
    /// Median of the further nanoseconds in each turn, for each of [`CASES`].
    further_ns: [f64; CASES.len()],
}

/// The costs of packets under experiment.
#[derive(Debug, Serialize)]
pub(crate) struct Costs {
    rows: Vec<Row>,
    environment: Environment,
}

impl Costs {
    /// Measures packets that pass and that are dropped, of both families.
    pub(crate) fn measure(rounds: usize) -> Result<Self> {
        let _footprint = Footprint::claim()?;
        let bpffs = Path::new(DIRECTORY).join("experiment.bpf");
        resources::mount_bpffs(&bpffs)?;
        let rows = rows(&bpffs, rounds);
        resources::remove(&[], &bpffs)?;
        Ok(Self {
            rows: rows?,
            environment: Environment::here(),
        })
    }
}

fn rows(bpffs: &Path, rounds: usize) -> Result<Vec<Row>> {
    let mut dataplane = weir_loader::load(&LoadOptions {
        group: "experiment".to_owned(),
        ..LoadOptions::new(Interfaces::Named(Vec::new()), bpffs.to_owned())
    })?;
    let mut rows = Vec::new();
    for verdict in [Verdict::Pass, Verdict::Drop] {
        let version = dataplane.active_policy().next();
        dataplane.activate(&policy(verdict)?, version)?;
        for family in [Family::V4, Family::V6] {
            rows.push(row(
                &mut dataplane,
                verdict,
                family,
                rounds * TURNS_PER_ROUND,
            )?);
        }
    }
    Ok(rows)
}

/// Measures all cases, which take short turns.
fn row(dataplane: &mut Dataplane, verdict: Verdict, family: Family, turns: usize) -> Result<Row> {
    let mut frames = Vec::new();
    for case in [Case::Without].into_iter().chain(CASES) {
        let frame = case.frame(family)?;
        check(dataplane, &frame, verdict, case)?;
        frames.push(frame);
    }
    let turn = |_| -> Result<Vec<f64>> {
        interrupt::check()?;
        let cost = |frame: &Vec<u8>| Ok(dataplane.frame_cost_ns(frame, RUNS_PER_TURN)?.into());
        frames.iter().map(cost).collect()
    };
    let turns = (0..turns).map(turn).collect::<Result<Vec<_>>>()?;
    let further = |case: usize| turns.iter().map(move |costs| costs[case + 1] - costs[0]);
    Ok(Row {
        verdict,
        family: family.version(),
        without_ns: median(turns.iter().map(|costs| costs[0]).collect()),
        further_ns: std::array::from_fn(|case| rounded(median(further(case).collect()))),
    })
}

/// Checks that a frame gets its verdict, and is counted in its arm alone.
fn check(dataplane: &mut Dataplane, frame: &[u8], verdict: Verdict, case: Case) -> Result<()> {
    dataplane.take_split_counts()?;
    dataplane.frame_cost_ns(frame, RUNS_PER_TURN)?;
    let passes = dataplane.run_frame(frame)?;
    ensure!(
        passes == (verdict == Verdict::Pass),
        "{case:?}: wrong verdict"
    );
    let counts = dataplane.take_split_counts()?;
    let is_counted = |arm: usize| {
        let mut groups = counts.iter().flat_map(|counts| &counts.arms[arm]);
        groups.any(|group| group.packets > 0)
    };
    let is_right = (0..2).all(|arm| is_counted(arm) == (case.arm() == Some(arm)));
    ensure!(is_right, "{case:?}: counted in the wrong arm");
    Ok(())
}

/// Returns an assignment with a third of the sources in each of two arms.
fn assignment() -> Assignment {
    let seeds = Seeds {
        layer: 1,
        arm: 2,
        group: 3,
    };
    Assignment::new("bench", None, seeds, vec![0..3_333, 5_000..8_333])
}

/// Returns a policy in which each destination has a keyed limit that gives the verdict, and one for another port.
fn policy(verdict: Verdict) -> Result<Policy> {
    let (rate, burst) = match verdict {
        Verdict::Pass => ("1M packets/s", 1_000_000_000),
        Verdict::Drop => ("1 packets/h", 1),
    };
    let limit = |case: Case, port: u16, more: u32| {
        let [v4, v6] = [Family::V4, Family::V6].map(|family| frame::host(family, case.host()));
        format!(
            "[[limit]]\nname = \"{}-{}-{port}\"\nto = [\"{v4}\", \"{v6}\"]\nproto = \"udp\"\n\
             ports = [{port}]\nper = {{}}\nrate = \"{rate}\"\nburst = \"{} packets\"\n",
            verdict.name(),
            case.host(),
            burst + more
        )
    };
    let document = |more: u32| {
        let changes = [
            (Case::Without, 0, 0),
            (Case::OtherLimit, 0, more),
            (Case::NoArm, more, 0),
        ];
        let limits = changes
            .map(|(case, own, other)| limit(case, PORT, own) + &limit(case, PORT + 1, other));
        format!("version = 1\n{}", limits.concat())
    };
    let split = Split {
        experiment: "bench".to_owned(),
        id: 1,
        stage: 1,
        is_warming_up: false,
        arm_names: vec!["now".to_owned(), "new".to_owned()],
        assignment: assignment(),
    };
    let stored = with_splits(Scope::OneHost, &document(0), &[(split, vec![document(1)])]);
    let policy = Scope::OneHost.parse(&stored.map_err(anyhow::Error::msg)?);
    policy.map_err(|problems| anyhow!("{problems:?}"))
}

impl fmt::Display for Costs {
    /// Writes Markdown.
    fn fmt(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            text,
            "Nanoseconds for a packet of one source with a keyed limit, and what an experiment adds.\n\n\
             | packets | without | first arm | second arm | in no arm | on another limit |\n\
             | --- | ---: | ---: | ---: | ---: | ---: |"
        )?;
        for row in &self.rows {
            let (verdict, family) = (row.verdict.name(), row.family);
            write!(text, "| {verdict}, IPv{family} | {:.0} |", row.without_ns)?;
            for further in row.further_ns {
                write!(text, " {further:+.0} |")?;
            }
            writeln!(text)?;
        }
        writeln!(text, "\n## Machine\n\n{}", self.environment)
    }
}

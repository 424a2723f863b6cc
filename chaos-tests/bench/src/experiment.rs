//! Cost of an experiment for a packet, by test runs. One loaded program gets each policy in turn, since the
//! place of its code in memory changes its speed by as much as an experiment does.

use std::{fmt, path::Path};

use anyhow::{Result, anyhow, ensure};
use serde::Serialize;
use weir_chaos::{environment::Environment, interrupt, resources};
use weir_loader::{AttachMode, Clock, Dataplane, LoadOptions, Sizes};
use weir_model::{
    Policy,
    experiment::{Assignment, SLOTS, Seeds},
    file::{Scope, splits::with_splits},
    policy::Split,
};

use crate::{
    footprint::{DIRECTORY, Footprint},
    frame::{self, Family, PORT},
    laboratory::Verdict,
    row::{median, rounded},
};

/// Packets in one test run.
const RUNS: u32 = 5_000;
/// Test runs in one window. The fastest counts: other work on the machine only adds time.
const ATTEMPTS: usize = 20;

/// The situations that are compared with [`Case::Without`].
const CASES: [Case; 4] = [Case::Arm(0), Case::Arm(1), Case::NoArm, Case::OtherLimit];

/// The relation of a packet to an experiment with two arms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    /// There is no experiment.
    Without,
    /// Its source is in this arm.
    Arm(usize),
    /// Its source takes no part.
    NoArm,
    /// The experiment changes a limit of the same destination that it does not match.
    OtherLimit,
}

/// The costs of one kind of packet.
#[derive(Debug, Serialize)]
struct Row {
    verdict: Verdict,
    family: u8,
    /// Median nanoseconds without an experiment.
    without_ns: f64,
    /// Median of the further nanoseconds in each round, for each of [`CASES`].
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
        interfaces: Vec::new(),
        group: "experiment".to_owned(),
        bpffs: bpffs.to_owned(),
        mode: AttachMode::Native,
        management: Vec::new(),
        clock: Clock::Boot,
        sizes: Sizes::default(),
        policy: None,
    })?;
    let mut rows = Vec::new();
    for verdict in [Verdict::Pass, Verdict::Drop] {
        let mut windows = Vec::new();
        for _ in 0..rounds {
            let without = window(&mut dataplane, verdict, Case::Without)?;
            let cases = CASES.map(|case| window(&mut dataplane, verdict, case));
            windows.push((without, cases.into_iter().collect::<Result<Vec<_>>>()?));
        }
        for (index, family) in FAMILIES.into_iter().enumerate() {
            let further = |case: usize| {
                let windows = windows.iter();
                let further = windows.map(|(without, cases)| cases[case][index] - without[index]);
                rounded(median(further.collect()))
            };
            let without = windows.iter().map(|(without, _)| without[index]);
            rows.push(Row {
                verdict,
                family: family.version(),
                without_ns: median(without.collect()),
                further_ns: std::array::from_fn(further),
            });
        }
    }
    Ok(rows)
}

const FAMILIES: [Family; 2] = [Family::V4, Family::V6];

/// Activates the policy of a case, and returns the nanoseconds for a packet of each family.
fn window(dataplane: &mut Dataplane, verdict: Verdict, case: Case) -> Result<[f64; 2]> {
    interrupt::check()?;
    let version = dataplane.active_policy().next();
    dataplane.activate(&policy(verdict, case)?, version)?;
    let mut costs = [f64::INFINITY; 2];
    for (family, cost) in FAMILIES.into_iter().zip(&mut costs) {
        let mut frame = frame::template(family);
        frame::set_source(&mut frame, family, 0);
        for _ in 0..ATTEMPTS {
            *cost = cost.min(dataplane.frame_cost_ns(&frame, RUNS)?.into());
        }
        let passes = dataplane.run_frame(&frame)?;
        ensure!(
            passes == (verdict == Verdict::Pass),
            "{case:?}: wrong verdict"
        );
    }
    let counts = dataplane.take_split_counts()?;
    let is_counted = |arm: usize| {
        let mut groups = counts.iter().flat_map(|counts| &counts.arms[arm]);
        groups.any(|group| group.packets > 0)
    };
    let is_right = (0..2).all(|arm| is_counted(arm) == (case == Case::Arm(arm)));
    ensure!(is_right, "{case:?}: counted in the wrong arm");
    Ok(costs)
}

/// Returns a policy with a keyed limit that gives the verdict in both arms, and one for another port.
fn policy(verdict: Verdict, case: Case) -> Result<Policy> {
    let (rate, burst) = match verdict {
        Verdict::Pass => ("1M packets/s", 1_000_000_000),
        Verdict::Drop => ("1 packets/h", 1),
    };
    let limit = |port: u16, more: u32| {
        format!(
            "[[limit]]\nname = \"{}-{port}\"\nproto = \"udp\"\nports = [{port}]\nper = {{}}\n\
             rate = \"{rate}\"\nburst = \"{} packets\"\n",
            verdict.name(),
            burst + more
        )
    };
    let document = |[own, other]: [u32; 2]| {
        format!(
            "version = 1\n{}{}",
            limit(PORT, own),
            limit(PORT + 1, other)
        )
    };
    let mut arms = vec![0..0; 2];
    if let Case::Arm(arm) = case {
        arms[arm] = 0..SLOTS;
    }
    let seeds = Seeds {
        layer: 1,
        arm: 2,
        group: 3,
    };
    let split = Split {
        experiment: "bench".to_owned(),
        id: 1,
        stage: 1,
        is_warming_up: false,
        arm_names: vec!["now".to_owned(), "new".to_owned()],
        assignment: Assignment::new("bench", None, seeds, arms),
    };
    let splits = match case {
        Case::Without => Vec::new(),
        Case::Arm(_) | Case::NoArm => vec![(split, vec![document([1, 0])])],
        Case::OtherLimit => vec![(split, vec![document([0, 1])])],
    };
    let stored = with_splits(Scope::OneHost, &document([0, 0]), &splits);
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

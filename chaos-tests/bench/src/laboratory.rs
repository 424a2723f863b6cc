//! Measurement of a group of variants. All are set up first, and each gets one window in every round, so that
//! other work on the machine affects all of them.

use std::{
    hint::black_box,
    os::fd::OwnedFd,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use aya::sys::{Stats, enable_stats};
use serde::{Deserialize, Serialize};
use weir_chaos::{interrupt, progress};

use crate::{
    attached::{AttachedProgram, XDP_DROP, XDP_PASS},
    flood::{FULL_BURST, Flood, paced},
    footprint::Footprint,
    frame::{self, Family},
    instructions::{self, Work},
    plan::Group,
    processor::{CPU, run_with_priority},
    row::{Conditions, Method, Row, Sample, median},
    testbed::{ReceivingThreads, Site, Testbed},
    traffic::Traffic,
    variant::{Allowance, Installed, Variant, count_behind},
};

/// Maximum number of passes through all sources until a variant has an entry for each.
const MAX_PASSES: usize = 10;
/// Minimum number of bursts in a pass. With one source a single burst would be too short: a limiter may admit a
/// packet after each pause.
const MIN_BURSTS: u32 = 10;
/// Part of the packets with the expected verdict from which a variant is considered ready.
const READY_PART: f64 = 0.995;
/// Minimum part of the received packets with the expected verdict.
const MIN_JUDGED_PART: f64 = 0.98;
/// Size that exceeds the private caches of a CPU. Shared caches cannot be emptied from one CPU.
const SWEEP_BYTES: usize = 16 << 20;

/// Number of test runs in one turn of a variant, which takes less than a millisecond.
const RUNS_PER_TURN: u32 = 5_000;
/// Number of turns in one measurement by test runs.
const TURNS: usize = 200;
/// The pause between turns while daemons settle. A limit that admits packets has tokens for a few million runs.
const SETTLING_PAUSE: Duration = Duration::from_millis(2);

/// Resources for measurements.
pub(crate) struct Laboratory {
    testbed: Testbed,
    /// Length of a window.
    pub window: Duration,
    /// Number of windows for each variant.
    pub rounds: usize,
    // Dropped last.
    _footprint: Footprint,
}

/// Expected verdict of a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    /// Packets pass, and are dropped right behind the variant.
    Pass,
    Drop,
}

impl Verdict {
    /// Returns its name in reports.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Drop => "drop",
        }
    }
}

/// A variant on its own site.
pub(crate) struct Active {
    // Dropped before its site.
    pub installed: Box<dyn Installed>,
    pub site: Site,
}

/// A variant with a flood.
pub(crate) struct Subject {
    name: String,
    /// Name of the empty program at the same hook.
    floor: String,
    /// Number of sources for which the variant needs an entry.
    entries: u32,
    /// Packets per second that the variant admits of a flood that it is expected to drop.
    budget: u32,
    flood: Flood,
    threads: ReceivingThreads,
    program: Option<AttachedProgram>,
    /// Counts and drops packets that pass, if they are expected to.
    behind: Option<Box<dyn Installed>>,
    active: Active,
}

/// Counters of a subject while no packets are in flight.
struct Counts {
    offered: u64,
    received: u64,
    /// Packets with the expected verdict.
    judged: u64,
    /// CPU time by the current method, and the packets that it was spent on.
    worked: Duration,
    packets: u64,
}

impl Laboratory {
    /// Claims the machine for a benchmark, and creates the sending namespace.
    pub(crate) fn open(window: Duration, rounds: usize) -> Result<Self> {
        if !nix::unistd::geteuid().is_root() {
            bail!("network namespaces and XDP need root: run this as root, or with sudo");
        }
        if thread::available_parallelism()?.get() < 2 {
            bail!("this needs two CPUs, since limiters are tested with packets on both");
        }
        Ok(Self {
            _footprint: Footprint::claim()?,
            testbed: Testbed::prepare()?,
            window,
            rounds,
        })
    }

    /// Sets up a variant on a new site.
    pub(crate) fn install(
        &self,
        variant: &Variant,
        family: Family,
        allowance: Allowance,
    ) -> Result<Active> {
        interrupt::check()?;
        let site = self.testbed.site()?;
        let installed = variant.install(&site, family, allowance);
        let installed = installed.with_context(|| format!("cannot set up {}", variant.name()))?;
        Ok(Active { installed, site })
    }

    /// Measures a group by each method.
    pub(crate) fn measure(&self, group: &Group) -> Result<Vec<Row>> {
        let title = format!("{} sources, IPv{}", group.keys, group.family.version());
        let mut subjects = progress::step(&format!("{title}: set up"), || {
            let set_up = |variant| self.set_up(variant, group.family, group.keys, Verdict::Drop);
            group
                .variants
                .iter()
                .map(set_up)
                .collect::<Result<Vec<_>>>()
        })?;
        progress::step(&format!("{title}: warm up"), || {
            subjects.iter_mut().try_for_each(Subject::fill_table)
        })?;
        let mut rows = Vec::new();
        for conditions in group.conditions() {
            let cold = if conditions.cold { ", cold" } else { "" };
            let name = format!("{title}: {}{cold}", conditions.method.name());
            rows.extend(progress::step(&name, || {
                self.rounds(&mut subjects, conditions)
            })?);
        }
        Ok(rows)
    }

    /// Sets up a variant that limits almost everything, with a flood.
    pub(crate) fn set_up(
        &self,
        variant: &Variant,
        family: Family,
        sources: u32,
        verdict: Verdict,
    ) -> Result<Subject> {
        let active = self.install(variant, family, Allowance::NEXT_TO_NOTHING)?;
        let site = &active.site;
        let program = AttachedProgram::at(site)?;
        // Rules of netfilter come after the counter's hook, so they drop and count all packets themselves.
        let is_counted_behind =
            verdict == Verdict::Pass && (program.is_some() || variant.is_edge_at_tc());
        let behind = is_counted_behind.then(|| count_behind(site)).transpose()?;
        Ok(Subject {
            name: variant.name(),
            floor: variant.floor().name(),
            entries: if variant.is_keyed() { sources } else { 0 },
            budget: match variant {
                Variant::Edge(edge) if !edge.passes => edge.budget,
                _ => 0,
            },
            flood: Flood::open(site, family, sources)?,
            threads: site.process_in_threads()?,
            program,
            behind,
            active,
        })
    }

    /// Measures all variants that support the method.
    fn rounds(&self, subjects: &mut [Subject], conditions: Conditions) -> Result<Vec<Row>> {
        let suited = |subject: &&mut Subject| subject.supports(conditions.method);
        let mut subjects: Vec<_> = subjects.iter_mut().filter(suited).collect();
        let mut samples = vec![Vec::new(); subjects.len()];
        for _ in 0..self.rounds {
            let round = self.sample(&mut subjects, conditions)?;
            for (samples, sample) in samples.iter_mut().zip(round) {
                samples.push(sample);
            }
        }
        let rows = subjects.iter().zip(&samples).map(|(subject, own)| {
            let is_floor = |other: &&mut Subject| other.name == subject.floor;
            let floor = subjects.iter().position(is_floor);
            let floor = floor.with_context(|| format!("{} is not measured", subject.floor))?;
            Ok(Row::new(&subject.name, conditions, own, &samples[floor]))
        });
        rows.collect()
    }

    /// Measures each subject once.
    pub(crate) fn sample(
        &self,
        subjects: &mut [&mut Subject],
        conditions: Conditions,
    ) -> Result<Vec<Sample>> {
        interrupt::check()?;
        if conditions.method == Method::TestRun {
            return test_runs(subjects);
        }
        let _statistics = statistics(conditions.method)?;
        let window = |subject: &mut &mut Subject| {
            interrupt::check()?;
            let sample = subject.window(self.window, conditions);
            sample.with_context(|| subject.name.clone())
        };
        subjects.iter_mut().map(window).collect()
    }
}

/// Measures subjects by test runs. They take short turns, since other work on the machine changes its speed by half
/// within a second.
fn test_runs(subjects: &[&mut Subject]) -> Result<Vec<Sample>> {
    let programs = subjects
        .iter()
        .map(|one| one.program.as_ref().context("no XDP program"));
    let programs = programs.collect::<Result<Vec<_>>>()?;
    let settling = subjects
        .iter()
        .map(|one| one.active.installed.settling_time());
    let settled = Instant::now() + settling.max().unwrap_or_default();
    let turns: Vec<Vec<_>> = run_with_priority(CPU, || {
        let turn = || -> Result<Vec<_>> {
            programs
                .iter()
                .map(|one| one.test_run(RUNS_PER_TURN))
                .collect()
        };
        while Instant::now() < settled {
            turn()?;
            thread::sleep(SETTLING_PAUSE);
        }
        (0..TURNS).map(|_| turn()).collect()
    })?;
    let sample = |(index, subject): (usize, &&mut Subject)| {
        let expected = subject.expected_verdict();
        let wrong = turns
            .iter()
            .filter(|turn| turn[index].0 != expected)
            .count();
        ensure!(
            (TURNS - wrong) as f64 >= MIN_JUDGED_PART * TURNS as f64,
            "{}: {wrong} of {TURNS} turns ended with another verdict than {expected} (1: drop, 2: pass)",
            subject.name
        );
        let costs = turns.iter().map(|turn| turn[index].1.as_secs_f64() * 1e9);
        let ns_per_packet = median(costs.collect());
        // Runs follow each other without pause.
        let mpps = 1e3 / ns_per_packet;
        Ok(Sample {
            offered_mpps: mpps,
            mpps,
            ns_per_packet,
        })
    };
    subjects.iter().enumerate().map(sample).collect()
}

/// Enables the kernel's run-time statistics if the method needs them. Closing the result disables them, which
/// also happens if the benchmark is killed.
fn statistics(method: Method) -> Result<Option<OwnedFd>> {
    Ok(match method {
        Method::BpfStats => Some(enable_stats(Stats::RunTime)?),
        Method::TestRun | Method::Softirq => None,
    })
}

impl Subject {
    /// Returns false if the method needs an XDP program, and the variant is none.
    pub(crate) fn supports(&self, method: Method) -> bool {
        method == Method::Softirq || self.program.is_some()
    }

    /// Returns the number of instructions that the kernel's verifier followed through the program.
    pub(crate) fn verified_instructions(&self) -> Result<Option<u32>> {
        let program = self.program.as_ref().context("no XDP program")?;
        program.verified_instructions()
    }

    /// Returns the instructions that a packet of the first source executes; `None` unless the variant is Weir.
    pub(crate) fn instructions(&self, variant: &Variant) -> Result<Option<f64>> {
        let (Variant::Weir(_, daemon), Some(program)) = (variant, &self.program) else {
            return Ok(None);
        };
        let count = instructions::count(
            daemon,
            program,
            &frame::of_first_source(),
            self.expected_verdict(),
        );
        count.map(Some).with_context(|| self.name.clone())
    }

    /// Returns the work of this build's XDP program for a packet of some traffic.
    pub(crate) fn work(&self, traffic: Traffic) -> Result<Work> {
        let program = self.program.as_ref().context("no XDP program")?;
        instructions::work(program, traffic, self.expected_verdict())
    }

    /// Sends some traffic from now on, instead of the frames of its pool.
    pub(crate) const fn send(&mut self, traffic: Traffic) {
        self.flood.switch_to(traffic);
    }

    const fn expected_verdict(&self) -> u32 {
        match self.behind {
            Some(_) => XDP_PASS,
            None => XDP_DROP,
        }
    }

    /// Sends from every source until all packets get the expected verdict. The first packet of a source
    /// passes, and a growing table may admit others too. Later packets come in another order of sources.
    pub(crate) fn fill_table(&mut self) -> Result<()> {
        for _ in 0..MAX_PASSES {
            interrupt::check()?;
            let before = self.count(Method::Softirq)?;
            let begun = Instant::now();
            let bursts = self.entries.div_ceil(FULL_BURST).max(MIN_BURSTS);
            let flood = &mut self.flood;
            run_with_priority(CPU, || {
                for _ in 0..bursts {
                    flood.burst(FULL_BURST)?;
                    // Yield to the receiver.
                    thread::yield_now();
                }
                Ok(())
            })?;
            let after = self.count(Method::Softirq)?;
            let received = after.received - before.received;
            let judged = (after.judged - before.judged) as f64 + self.admitted_in(begun.elapsed());
            if received > 0 && judged >= READY_PART * received as f64 {
                self.flood.reorder();
                return Ok(());
            }
        }
        bail!(
            "{}: packets still get an unexpected verdict after {MAX_PASSES} passes through all sources",
            self.name
        )
    }

    /// Returns the most packets that its budget admits in some time, with a burst of a tenth of a second.
    fn admitted_in(&self, time: Duration) -> f64 {
        f64::from(self.budget) * (time.as_secs_f64() + 0.1)
    }

    fn count(&mut self, method: Method) -> Result<Counts> {
        let received = self.active.site.received()?;
        let (worked, packets) = match (method, &self.program) {
            (Method::BpfStats, Some(program)) => program.run_time()?,
            _ => (self.threads.cpu_time()?, received),
        };
        // This also fails if the variant has exited.
        let dropped = self.active.installed.dropped()?;
        let judged = match &mut self.behind {
            Some(behind) => behind.dropped()?,
            None => dropped,
        };
        Ok(Counts {
            offered: self.flood.offered(),
            received,
            judged,
            worked,
            packets,
        })
    }

    /// Measures one window of a flood, and verifies that the variant received its frames and gave them the
    /// expected verdict.
    fn window(&mut self, length: Duration, conditions: Conditions) -> Result<Sample> {
        let flood = &mut self.flood;
        let settling_time = self.active.installed.settling_time();
        run_with_priority(CPU, || paced(settling_time, || flood.burst(FULL_BURST)))?;
        let before = self.count(conditions.method)?;
        let flood = &mut self.flood;
        let mut memory = vec![1; if conditions.cold { SWEEP_BYTES } else { 0 }];
        let passed = run_with_priority(CPU, || {
            paced(length, || {
                sweep(&mut memory);
                flood.burst(FULL_BURST)
            })
        })?;
        let after = self.count(conditions.method)?;
        let received = after.received - before.received;
        let judged = after.judged - before.judged;
        let packets = after.packets - before.packets;
        if packets == 0
            || judged as f64 + self.admitted_in(passed) < MIN_JUDGED_PART * received as f64
        {
            bail!(
                "received {received} packets and processed {packets}; {judged} got the expected verdict"
            );
        }
        let mpps = |packets: u64| packets as f64 / passed.as_secs_f64() / 1e6;
        Ok(Sample {
            offered_mpps: mpps(after.offered - before.offered),
            mpps: mpps(received),
            ns_per_packet: (after.worked - before.worked).as_secs_f64() * 1e9 / packets as f64,
        })
    }
}

/// Writes one word in each cache line.
fn sweep(memory: &mut [u8]) {
    for line in memory.chunks_mut(64) {
        line[0] = line[0].wrapping_add(1);
    }
    black_box(memory);
}

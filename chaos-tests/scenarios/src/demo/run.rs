//! Course of the demonstration.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use weir_chaos_arguments::demo::CLIENTS;

use super::{
    cpu_waits::CpuWaits,
    figures::Figures,
    flood,
    limit::{RATE, limit, limits_file},
    live, script,
};
use crate::{
    fleet::{
        Plan, Setup, Timing,
        plan::{LIMITED_PORT, SOURCES},
    },
    plot::{self, FloodPlot, Plot},
    progress,
    stage::{self, Moment, Packets, Settling, Stage},
};

/// Offered traffic, as a multiple of the rate.
const OVERLOAD: f64 = 3.0;
/// Size of the moving traffic's frames in bytes.
const FRAME_BYTES: usize = 60;

/// Options of the demonstration.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub nodes: usize,
    pub length: Duration,
    pub zookeeper: usize,
    pub out: PathBuf,
    /// True if times are judged, not only printed.
    pub judges_times: bool,
}

/// Runs the demonstration, and removes the fleet. A figure that misses its bar is part of the result, not an
/// error.
pub(crate) fn run(options: &Options) -> Result<Figures> {
    let begun = Instant::now();
    let timing = Timing::default();
    let script = script::write(options.nodes, RATE * OVERLOAD, options.length, &timing)?;
    // Several demonstrations may run at a time.
    let plan = Plan::of_this_process("demo", options.nodes, CLIENTS, options.zookeeper)?;
    let setup = Setup {
        limits: Some(limits_file()),
        ..Setup::new(plan)
    };
    fs::create_dir_all(&options.out).with_context(|| options.out.display().to_string())?;

    eprintln!(
        "bringing up {} hosts, {} ZooKeeper",
        options.nodes, options.zookeeper
    );
    let mut fleet = setup.build()?;
    // A new fleet changes its voters, and shares do not follow the traffic meanwhile.
    progress::step("settling", || fleet.settle())?;
    let packets = Packets {
        port: LIMITED_PORT,
        sources: SOURCES.parse()?,
        size: FRAME_BYTES,
    };
    let mut stage = progress::step("traffic", || Stage::set(&fleet.plan, &packets))?;
    let names: Vec<&str> = fleet
        .plan
        .hosts
        .iter()
        .map(|site| site.name.as_str())
        .collect();
    let mut view = live::View::new(&names, RATE);
    let mut cpu_waits = CpuWaits::of(fleet.pids().into_iter().flatten());
    let show = |moment: &Moment<'_>| {
        cpu_waits.read();
        view.show(moment);
    };
    let recording = stage::perform(&mut fleet, &mut stage, &script, show, |_| true);
    view.close();
    let recording = recording.with_context(|| fleet.logs())?;
    drop(stage);
    let mut flood_waits = CpuWaits::of(fleet.pids().into_iter().flatten());
    let flood = flood::perform(&fleet, |moment| {
        flood_waits.read();
        view.show_flood(moment);
    });
    view.close();
    let flood = flood.with_context(|| fleet.logs())?;
    progress::step("removing the fleet", || {
        drop(fleet);
        Ok(())
    })?;

    fs::write(options.out.join("demo.csv"), recording.csv())?;
    let settling = Settling::new(options.judges_times);
    let judgement = stage::judge(&recording, &limit(), &timing, settling);
    let picture = options.out.join("demo.svg");
    let title = "Weir: one budget, shared by the hosts where the traffic is";
    let flood_plot = FloodPlot {
        title: "With prefer = \"known\", the clients go on in a flood from random sources",
        bins: flood.begin..flood.flooded.end,
        offered: [&flood.offered.clients, &flood.offered.flood],
        admitted: [&flood.admitted.clients, &flood.admitted.flood],
    };
    let plot = Plot {
        title,
        recording: &recording,
        rate: RATE,
        tick: timing.tick,
        flood: Some(&flood_plot),
    };
    plot::draw(&plot, &picture)?;
    Ok(Figures {
        judgement,
        judges_times: options.judges_times,
        lowest_pace: recording.lowest_pace(),
        final_pace: recording.final_pace(),
        longest_cpu_wait: cpu_waits.longest,
        flood: flood.judge(),
        longest_cpu_wait_in_flood: flood_waits.longest,
        timing,
        plot: picture,
        wall_seconds: begun.elapsed().as_secs_f64(),
    })
}

//! `fleet traffic`: sends a flood.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use clap::error::ErrorKind;
use serde_json::json;
use weir_chaos_arguments::fleet::Traffic;

use crate::{
    clock,
    fleet::Footprint,
    priority,
    stage::{Packets, Stage},
    traffic::SourcePool,
};

/// Time between the last packet and the last reading.
const DRAIN: Duration = Duration::from_millis(60);

pub(super) fn run(traffic: Traffic) -> Result<bool> {
    let sources: SourcePool = traffic.sources.parse().unwrap_or_else(|error| {
        let message = format!(
            "invalid value '{}' for '--sources': {error}\n",
            traffic.sources
        );
        clap::Error::raw(ErrorKind::ValueValidation, message).exit()
    });
    let plan = Footprint::existing(&traffic.name)?.plan()?;
    let host = plan.hosts.iter().position(|site| site.name == traffic.to);
    let host = host.with_context(|| {
        let names: Vec<_> = plan.hosts.iter().map(|site| site.name.as_str()).collect();
        format!(
            "no host '{}'; choose one of {}",
            traffic.to,
            names.join(", ")
        )
    })?;
    let packets = Packets {
        port: traffic.port,
        sources,
        size: traffic.size,
    };
    priority::raise_priority()?;
    let mut stage = Stage::set(&plan, &packets)?;
    let mut rates = vec![0.0; plan.hosts.len()];
    rates[host] = traffic.rate;
    let begin = clock::this_bin();
    let started = Instant::now();
    stage.shape(&rates);
    for second in 1..=traffic.seconds {
        let deadline = Duration::from_secs(second);
        // After an interrupt, packets that were sent still count.
        let ended = clock::wait_for("a second", deadline * 2, || {
            (started.elapsed() >= deadline).then_some(())
        });
        stage.read()?;
        let now = clock::this_bin();
        let last = now.saturating_sub(1_050)..now.saturating_sub(50);
        eprintln!(
            "{second:>4} s   offered {:>9.0}/s   admitted {:>9.0}/s",
            stage
                .offered()
                .map(|series| series.rate(last.clone()))
                .sum::<f64>(),
            stage
                .admitted()
                .map(|series| series.rate(last.clone()))
                .sum::<f64>(),
        );
        if ended.is_err() {
            break;
        }
    }
    let seconds = started.elapsed().as_secs_f64();
    stage.shape(&vec![0.0; plan.hosts.len()]);
    std::thread::sleep(DRAIN);
    stage.read()?;
    let sent = stage.sent();
    let end = clock::this_bin();
    let offered: u64 = stage.offered().map(|series| series.sum(begin..end)).sum();
    let admitted: u64 = stage.admitted().map(|series| series.sum(begin..end)).sum();
    if traffic.json {
        let report = json!({
            "to": traffic.to, "rate": traffic.rate, "seconds": seconds,
            "sent": sent.packets, "refused": sent.refused,
            "skipped_ms": sent.skipped.as_millis(),
            "offered": offered, "admitted": admitted,
            "offered_rate": offered as f64 / seconds,
            "admitted_rate": admitted as f64 / seconds,
        });
        println!("{report}");
    } else {
        println!(
            "sent {} packets in {seconds:.1} s ({:.0}/s); {offered} reached the host, \
                 {admitted} came through its limiter",
            sent.packets,
            sent.packets as f64 / seconds,
        );
    }
    Ok(true)
}

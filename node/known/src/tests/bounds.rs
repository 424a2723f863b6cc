//! Memory and the work of a tick under the worst traffic.

use std::{println, time::Instant};

use super::{
    meters::{accesses_of, peak_bytes_of},
    *,
};
use crate::{MAX_REPORTS, MAX_SAMPLES};

/// The default capacity of a daemon: a million, rounded up to whole lines.
const CAPACITY: u32 = 1 << 20;
const MAX_BYTES: usize = 150_000_000;
/// Maximum number of accesses to sources, entries and limits in a tick. One visit of each source needs more.
const MAX_ACCESSES: u64 = 600_000;
const BATCH: u32 = MAX_SAMPLES as u32;

/// A host whose ticks are measured.
struct Measured {
    host: Host,
    accesses: u64,
    longest: Duration,
}

impl Measured {
    fn measure(&mut self, tick: impl FnOnce(&mut Host)) {
        let begun = Instant::now();
        self.accesses = self.accesses.max(accesses_of(|| tick(&mut self.host)));
        self.longest = self.longest.max(begun.elapsed());
    }

    /// Checks the ticks since the last call. Their time is only printed.
    fn end_phase(&mut self, name: &str) {
        let accesses = core::mem::take(&mut self.accesses);
        let longest = core::mem::take(&mut self.longest);
        println!("{name}: at most {accesses} accesses and {longest:.1?} in a tick");
        assert!(accesses <= MAX_ACCESSES, "{name}");
    }
}

/// Fills every bounded structure of a host: sources, raises and networks.
fn exhaust(run: &mut Measured) {
    run.host.traffic.share = 1e12;
    let batches = || (0..CAPACITY + CAPACITY / 8).step_by(MAX_SAMPLES);
    for first in batches() {
        (0..2).for_each(|_| run.measure(|host| host.send(first..first + BATCH, 1, 1)));
    }
    assert!(run.host.counts().established > 1_000_000);
    run.end_phase("learning");

    for first in (0..CAPACITY).step_by(MAX_REPORTS).take(32) {
        let reported = (first..first + MAX_REPORTS as u32).map(source);
        reported.for_each(|source| run.host.known.report(LIMIT.id, source));
        run.measure(|host| host.flood(1, 0));
    }
    run.end_phase("reports");

    run.host.wait(Duration::from_secs(10));
    for first in batches() {
        run.measure(|host| host.send(first..first + BATCH, 1 << 20, 1));
    }
    run.end_phase("raises");
}

/// Run it with `--nocapture` for the figures.
#[test]
fn a_million_sources_fit_in_150_megabytes_and_no_tick_visits_them_all() {
    let bytes = peak_bytes_of(|| {
        let mut run = Measured {
            host: Host::with_capacity(CAPACITY),
            accesses: 0,
            longest: Duration::ZERO,
        };
        exhaust(&mut run);

        let mut saved = 0;
        let mut is_saving = true;
        run.host.known.begin_save();
        while is_saving {
            run.measure(|host| match host.known.save_step() {
                Some(part) => saved += part.len(),
                None => is_saving = false,
            });
        }
        run.end_phase(&std::format!("saving {saved} bytes"));

        run.host.traffic.share = 1e13;
        (0..150).for_each(|_| run.measure(|host| host.flood(1, 1 << 50)));
        assert_eq!(run.host.counts().established, 0);
        run.end_phase("suspension");

        (0..150).for_each(|_| run.measure(|host| host.tick(LONG_TICK)));
        assert_eq!(run.host.counts().suspended, 0);
        run.end_phase("restoration and ageing");

        run.measure(|host| host.set_limits(&[]));
        (0..256).for_each(|_| run.measure(|host| host.tick(TICK)));
        assert_eq!(run.host.used_words(), 0);
        run.end_phase("removal");
    });
    println!("{bytes} bytes with the kernel's table");
    assert!(bytes <= MAX_BYTES);
}

#[test]
fn endless_new_sources_take_no_further_memory_or_work() {
    let cost_of = |ticks: u32| {
        let mut accesses = 0;
        let bytes = peak_bytes_of(|| {
            let mut host = Host::new();
            host.traffic.share = 1e12;
            for tick in 0..ticks {
                // Each source comes in two ticks, and a tick gets more than it takes.
                let first = tick / 2 * 2 * BATCH;
                for source in (first..first + 2 * BATCH).map(source) {
                    host.admit(source, 1 << (tick % 20));
                    host.known.report(LIMIT.id, source);
                }
                accesses = accesses.max(accesses_of(|| host.tick(TICK)));
            }
            host.check();
        });
        (bytes, accesses)
    };
    let (early_bytes, early_accesses) = cost_of(20);
    let (bytes, accesses) = cost_of(200);
    assert!(bytes <= early_bytes, "{early_bytes}, then {bytes}");
    assert!(
        accesses <= early_accesses,
        "{early_accesses}, then {accesses}"
    );
}

#[test]
fn samples_and_reports_beyond_their_bounds_are_ignored() {
    let mut host = Host::new();
    for _ in 0..2 {
        (0..MAX_SAMPLES).for_each(|_| host.admit(source(1), 1));
        host.send(2..3, 1, 1);
    }
    host.report(core::iter::repeat_n(source(3), MAX_REPORTS).chain([source(4)]));
    let is_known = [1, 2, 3, 4].map(|number| host.state(source(number)).is_some());
    assert_eq!(is_known, [true, false, true, false]);
}

//! A row in which a generator sends all classes to one host.

use std::time::Duration;

use anyhow::Result;

use super::{
    RATE, SEED,
    figures::{Bans, Figures, percent},
    listener::{Arrivals, Listener},
    rows::{NEWCOMERS, OFFENDERS, Traffic},
};
use crate::{
    clock,
    fleet::Plan,
    progress,
    traffic::{Class, Mix, Path, Stream},
};

/// Interval between two lines of progress, and the longest time that counts as the end of a flood.
const PERIOD: Duration = Duration::from_secs(60);
/// Time without an arrival after which a source that keeps sending counts as banned.
const BANNED_AFTER: Duration = Duration::from_secs(5);

/// Counts at one time.
struct Counts {
    at: Duration,
    offered: [u64; Class::ALL.len()],
    arrivals: Arrivals,
}

impl Counts {
    /// Returns the offered and the admitted packets of some classes since an earlier time.
    fn since(&self, earlier: &Self, classes: &[Class]) -> (f64, f64) {
        let offered =
            |class: &Class| self.offered[*class as usize] - earlier.offered[*class as usize];
        let admitted =
            |class: &Class| self.arrivals.packets(*class) - earlier.arrivals.packets(*class);
        (
            classes.iter().map(offered).sum::<u64>() as f64,
            classes.iter().map(admitted).sum::<u64>() as f64,
        )
    }

    /// Returns the per cent of a class that have passed since an earlier time.
    fn passed(&self, earlier: &Self, class: Class) -> Option<f64> {
        let (offered, admitted) = self.since(earlier, &[class]);
        percent(admitted, offered)
    }
}

pub(super) fn play(plan: &Plan, traffic: &Traffic, length: Duration) -> Result<Figures> {
    let host = &plan.hosts[0];
    let listener = Listener::start(&host.namespace)?;
    let streams = traffic.parts.iter().map(|(senders, _)| Stream {
        path: Path::from_router(host, traffic.is_v6),
        senders: senders.clone(),
    });
    let mix = Mix::start(
        &plan.router,
        &host.router_interface,
        &Vec::from_iter(streams),
        SEED,
    )?;
    let count = || Counts {
        at: clock::boot_time(),
        offered: Class::ALL.map(|class| mix.offered(class)),
        arrivals: listener.arrivals(),
    };
    progress::note(&format!(
        "{}: calm for {} s",
        plan.name,
        traffic.calm.as_secs()
    ));
    for phase in 0..2 {
        mix.set_rates(&traffic.rates(phase));
        clock::wait_until(clock::boot_time() + traffic.calm / 2)?;
    }
    let first = count();
    mix.set_rates(&traffic.rates(2));
    // Periods are counted back from the end, so that the last one is complete.
    let period = PERIOD.min(length / 2);
    let mut last = count();
    let mut established_at_end = None;
    for left in (0..length.as_secs().div_ceil(period.as_secs())).rev() {
        clock::wait_until(first.at + length.saturating_sub(period * left as u32))?;
        let before = std::mem::replace(&mut last, count());
        established_at_end = last.passed(&before, Class::Established);
        progress::note(&format!(
            "{}: {} s of flood, {:.1} % of the established clients' packets pass",
            plan.name,
            (last.at - first.at).as_secs(),
            established_at_end.unwrap_or_default(),
        ));
    }
    let seconds = (last.at - first.at).as_secs_f64();
    let (offered, admitted) = last.since(&first, &Class::ALL);
    Ok(Figures {
        offered_per_second: offered / seconds,
        established_percent: last.passed(&first, Class::Established),
        established_at_end_percent: established_at_end,
        newcomers_percent: last.passed(&first, Class::Newcomer),
        budget_used_percent: percent(admitted, RATE * seconds),
        newcomer_protected_seconds: median_wait(&last.arrivals, first.at),
        banned: traffic.has_bans.then(|| Bans {
            forged_clients: banned(&last, Class::Forged),
            strangers: banned(&last, Class::Newcomer),
            of_each: OFFENDERS,
        }),
    })
}

/// Returns the seconds until half of the newcomers were protected; `None` if fewer ever were.
fn median_wait(arrivals: &Arrivals, begin: Duration) -> Option<f64> {
    let newcomers = arrivals.sources(Class::Newcomer);
    let mut times = Vec::from_iter(newcomers.filter_map(|source| source.protected_at));
    times.sort_unstable();
    let median = times.get(NEWCOMERS as usize / 2)?;
    Some(median.saturating_sub(begin).as_secs_f64())
}

/// Returns the number of offenders in a class of which nothing arrives any more.
fn banned(counts: &Counts, class: Class) -> u32 {
    let sources = counts.arrivals.sources(class);
    let passing = sources.filter(|source| source.last_at + BANNED_AFTER > counts.at);
    OFFENDERS - passing.count() as u32
}

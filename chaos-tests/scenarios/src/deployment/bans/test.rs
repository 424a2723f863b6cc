//! The fleet of the test, and the figures that it reports.

use std::{
    fs,
    net::IpAddr,
    sync::{Mutex, PoisonError},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail};
use serde::Deserialize;
use weir_model::prefix::Prefix;

use super::{crowdsec, fail2ban, rival};
use crate::{
    deployment::repository,
    finding::Finding,
    fleet::{Fleet, Plan, Setup},
    progress,
    traffic::probe::{self, EFFECT_WITHIN, Probe},
};

/// The duration of the longest ban: 365 days.
pub(super) const LONGEST_SECONDS: u64 = 31_536_000;
/// Directory for the settings and logs of the programs, below the workspace.
const FILES: &str = "target/bans";

/// Tests both integrations. With `compares`, it also measures CrowdSec's firewall bouncer.
pub(crate) fn test(compares: bool, findings: &mut Vec<Finding>) -> Result<()> {
    // The fleet has no limits, since bans must work without them.
    let fleet = Setup::new(Plan::of_this_process("bans", 3, 1, 1)?).build()?;
    let found = Findings::default();
    let ended = run(&fleet, compares, &found);
    findings.extend(found.0.into_inner().unwrap_or_else(PoisonError::into_inner));
    findings.sort_by_key(|finding| finding.what.split(':').next().map(str::to_owned));
    fleet.keep_logs(&repository().join(FILES))?;
    ended.with_context(|| format!("the logs are in {FILES}"))
}

fn run(fleet: &Fleet, compares: bool, findings: &Findings) -> Result<()> {
    let directory = repository().join(FILES);
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    probe::prepare(&fleet.plan)?;
    // Both programs mostly wait for their own timers, so they run side by side.
    progress::step("fail2ban and CrowdSec", || {
        thread::scope(|scope| {
            let first =
                scope.spawn(|| fail2ban::test(fleet, &directory.join("fail2ban"), findings));
            let second = crowdsec::test(fleet, &directory.join("crowdsec"), findings);
            let first = first
                .join()
                .map_err(|_| anyhow!("the test of fail2ban panicked"))?;
            first.context("fail2ban").and(second.context("CrowdSec"))
        })
    })?;
    if compares {
        rival::measure(fleet, &directory, findings)?;
    }
    Ok(())
}

/// Used fields of a ban in `weir bans --json`.
#[derive(Debug, Deserialize)]
pub(super) struct Ban {
    prefix: String,
    pub(super) origin: String,
    pub(super) reason: String,
    pub(super) left_ms: u64,
    pub(super) ends_at_ms: u64,
}

/// Returns the only ban that covers the address of a probe, in the copy of the first host.
pub(super) fn stored_ban(fleet: &Fleet, probe: &Probe) -> Result<Ban> {
    let listed = fleet.operator.change(0, &["bans"])?["bans"].take();
    let mut bans: Vec<Ban> = serde_json::from_value(listed)?;
    let address = IpAddr::from(probe.address);
    let covers = |prefix: Prefix| Prefix::containing(address, prefix.length()) == Some(prefix);
    bans.retain(|ban| ban.prefix.parse().is_ok_and(covers));
    match <[Ban; 1]>::try_from(bans) {
        Ok([ban]) => Ok(ban),
        Err(bans) => bail!("expected one ban of {address}, found {bans:?}"),
    }
}

/// The figures of all threads.
#[derive(Default)]
pub(super) struct Findings(Mutex<Vec<Finding>>);

impl Findings {
    /// Adds the time until all hosts have followed. It depends on the machine and on the timers of the
    /// programs, so it is not judged.
    pub(super) fn delay(&self, what: impl Into<String>, delay: Duration) {
        self.delay_within(what, Some(delay), EFFECT_WITHIN);
    }

    /// Adds such a time, which is `None` if the wait for it has ended after `within`.
    pub(super) fn delay_within(
        &self,
        what: impl Into<String>,
        delay: Option<Duration>,
        within: Duration,
    ) {
        let in_ms = |time: Duration| time.as_secs_f64() * 1e3;
        self.add(Finding {
            judged: false,
            ..Finding::new(what, delay.map(in_ms), (0.0, in_ms(within)), "ms")
        });
    }

    /// Adds the time that a ban has left, which was stored for `seconds` a short while ago.
    pub(super) fn time_left(&self, what: &str, ban: &Ban, seconds: u64) {
        // A bouncer's line is a little older than Weir's reading of it.
        let bar = (seconds - 2 * EFFECT_WITHIN.as_secs(), seconds + 60);
        let bar = (bar.0 as f64, bar.1 as f64);
        self.add(Finding::new(what, (ban.left_ms / 1_000) as f64, bar, "s"));
    }

    fn add(&self, finding: Finding) {
        let mut findings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        findings.push(finding);
    }
}

//! The verdict that each host owes each probe at present, and the judgement of the intervals between changes.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use anyhow::Result;

use super::{
    judge::{MAX_END_ERROR_MS, Tally, Verdict},
    probes::{Probe, Probes},
};
use crate::{clock, finding::Finding, fleet::Plan, series::Bin};

/// Time after which a host counts as stuck, however busy the machine is. It is less than the minute after which
/// daemons compare all bans, which would hide a lost watch.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Watches probes. Between [`Self::release`] and [`Self::expect`], a host may treat a probe either way.
pub(super) struct Observer {
    probes: Probes,
    /// The verdict for a probe at a host, and the bin since which it is owed.
    owed: BTreeMap<(Probe, usize), (Verdict, Bin)>,
    pub tally: Tally,
}

impl Observer {
    /// Starts the probes, and waits until every host passes them.
    pub(super) fn start(plan: &Plan, probes: &[Probe]) -> Result<Self> {
        let mut observer = Self {
            probes: Probes::start(plan, probes)?,
            owed: BTreeMap::new(),
            tally: Tally::default(),
        };
        let hosts = Vec::from_iter(0..plan.hosts.len());
        let now = clock::this_bin();
        for probe in probes {
            observer.expect(*probe, &hosts, Verdict::Pass, now)?;
        }
        Ok(observer)
    }

    /// Waits until these hosts treat a probe this way, which they then owe. Returns the bin in which the last one
    /// began, at the earliest `since`.
    pub(super) fn expect(
        &mut self,
        probe: Probe,
        hosts: &[usize],
        verdict: Verdict,
        since: Bin,
    ) -> Result<Bin> {
        let mut latest = since;
        for &host in hosts {
            let what = format!("the verdict {verdict:?} of host {host} for {probe:?}");
            let start = clock::wait_for(&what, TIMEOUT, || {
                let start = self
                    .probes
                    .with_counts(probe, host, |counts| counts.start_of(verdict, since));
                start.transpose()
            })??;
            self.owe(probe, host, verdict, start);
            latest = latest.max(start);
        }
        Ok(latest)
    }

    /// Waits until these hosts drop a probe, which they then owe. Returns false if `bins` are over before that.
    pub(super) fn drop_before(
        &mut self,
        probe: Probe,
        hosts: &[usize],
        bins: Range<Bin>,
    ) -> Result<bool> {
        let start_at = |host: &usize| {
            self.probes.with_counts(probe, *host, |counts| {
                counts.start_of(Verdict::Drop, bins.start)
            })
        };
        let starts = clock::wait_for("the end of a ban", TIMEOUT, || {
            let starts: Result<Option<Vec<Bin>>> = hosts.iter().map(start_at).collect();
            let is_over = clock::this_bin() >= bins.end;
            (is_over || !matches!(starts, Ok(None))).then_some(starts)
        })??;
        for (host, start) in hosts.iter().zip(starts.iter().flatten()) {
            self.owe(probe, *host, Verdict::Drop, *start);
        }
        Ok(starts.is_some())
    }

    /// Sets the verdict that a host owes from a bin on, whether it has been seen or not.
    pub(super) fn owe(&mut self, probe: Probe, host: usize, verdict: Verdict, since: Bin) {
        let owed = self.owed.entry((probe, host)).or_insert((verdict, since));
        owed.1 = owed.1.min(since);
    }

    /// Judges what these hosts have owed a probe until the bin `end`. It waits until the receivers have counted it.
    pub(super) fn release(&mut self, probe: Probe, hosts: &[usize], end: Bin) -> Result<()> {
        for &host in hosts {
            let Some((verdict, start)) = self.owed.remove(&(probe, host)) else {
                continue;
            };
            clock::wait_for("the receivers", TIMEOUT, || {
                let judged = self.probes.with_counts(probe, host, |counts| {
                    let is_counted = counts.offered.span().end >= end;
                    is_counted.then(|| self.tally.add(verdict, start..end, counts))
                });
                judged.transpose()
            })??;
        }
        Ok(())
    }

    /// Judges the end of a probe's ban on these hosts.
    pub(super) fn expect_end(
        &mut self,
        probe: Probe,
        hosts: &[usize],
        deadline: Bin,
    ) -> Result<()> {
        let earliest = deadline - MAX_END_ERROR_MS;
        self.release(probe, hosts, earliest)?;
        for &host in hosts {
            let end = self.expect(probe, &[host], Verdict::Pass, earliest)?;
            let error = self
                .probes
                .with_counts(probe, host, |counts| counts.end_error(deadline, end))?;
            self.tally.end_error_ms = self.tally.end_error_ms.max(Some(error));
        }
        Ok(())
    }

    /// Judges all that is still owed, and returns the findings.
    pub(super) fn finish(mut self) -> Result<Vec<Finding>> {
        let now = clock::this_bin();
        while let Some(&(probe, host)) = self.owed.keys().next() {
            self.release(probe, &[host], now)?;
        }
        Ok(self.tally.findings())
    }
}

//! An operator who bans probes with the real commands, while the observer follows.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};

use super::{judge::Verdict, observer::Observer, probes::Probe};
use crate::{clock, fleet::Fleet, series::Bin};

/// An address that is banned for an hour, and unbanned again.
pub(super) const ADDRESS: Probe = Probe {
    sources: "198.19.1.7/32",
    port: 5_420,
};
/// A network whose bans end by themselves.
pub(super) const NETWORK: Probe = Probe {
    sources: "198.19.2.0/24",
    port: 5_421,
};
/// Durations of a ban that ends by itself. On a busy machine one may end before every host was seen to drop.
const SHORT_BANS: [&str; 3] = ["2s", "8s", "24s"];
/// Time after a command in which a packet that the limiter has passed may still be on its way to the receiver.
const IN_FLIGHT_MS: Bin = 10;
/// Time for which a failing command is repeated, as while daemons reconnect.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// A fleet with its observer.
pub(super) struct Operator<'f> {
    pub fleet: &'f mut Fleet,
    pub observer: Observer,
}

/// The times of a command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub begun: Bin,
    /// The bin in which the last running host followed.
    pub followed: Bin,
}

impl Operator<'_> {
    /// Returns the hosts whose daemons run.
    pub(super) fn running(&self) -> Vec<usize> {
        let pids = self.fleet.pids().into_iter().enumerate();
        pids.filter_map(|(host, pid)| pid.map(|_| host)).collect()
    }

    /// Bans a probe for an hour or unbans it at a host, and waits until all running hosts follow.
    pub(super) fn set(&mut self, probe: Probe, verdict: Verdict, host: usize) -> Result<Times> {
        let arguments: &[&str] = match verdict {
            Verdict::Drop => &["ban", probe.sources, "--for", "1h"],
            Verdict::Pass => &["unban", probe.sources],
        };
        let (begun, succeeded) = self.change(probe, host, arguments)?;
        if verdict == Verdict::Drop {
            self.observer
                .owe(probe, host, verdict, succeeded + IN_FLIGHT_MS);
        }
        let followed = self
            .observer
            .expect(probe, &self.running(), verdict, begun)?;
        let reach = &mut self.observer.tally.reach_ms;
        *reach = Some(followed.saturating_sub(succeeded)).max(*reach);
        Ok(Times { begun, followed })
    }

    /// Bans [`NETWORK`] for a few seconds at a host, and waits until all hosts drop it. Returns the deadline.
    pub(super) fn ban_briefly(&mut self, host: usize) -> Result<Bin> {
        let hosts = self.running();
        for duration in SHORT_BANS {
            let (begun, _) =
                self.change(NETWORK, host, &["ban", NETWORK.sources, "--for", duration])?;
            if let Some(deadline) = self.deadline(NETWORK, host)?
                && self
                    .observer
                    .drop_before(NETWORK, &hosts, begun..deadline)?
            {
                return Ok(deadline);
            }
        }
        bail!(
            "not every host dropped {} before its ban ended",
            NETWORK.sources
        )
    }

    /// Runs a command that changes the verdict about a probe, until it succeeds. Returns the bins in which the
    /// first attempt began and the last one ended.
    pub(super) fn change(
        &mut self,
        probe: Probe,
        host: usize,
        arguments: &[&str],
    ) -> Result<(Bin, Bin)> {
        let begun = clock::this_bin();
        let mut outcome = Ok(String::new());
        let succeeded = clock::wait_for("the command to succeed", RETRY_TIMEOUT, || {
            outcome = self.fleet.operator.run(host, arguments);
            outcome.is_ok().then(clock::this_bin)
        });
        outcome?;
        self.observer.release(probe, &self.running(), begun)?;
        Ok((begun, succeeded?))
    }

    /// Tries a ban that has to fail.
    pub(super) fn try_in_vain(&mut self, prefix: &str, host: usize) {
        let outcome = self
            .fleet
            .operator
            .run(host, &["ban", prefix, "--for", "1h"]);
        self.observer.tally.wrong_successes += u32::from(outcome.is_ok());
    }

    /// Returns the end of a probe's ban as `weir bans` lists it; `None` if it has ended.
    fn deadline(&self, probe: Probe, host: usize) -> Result<Option<Bin>> {
        let listed = self.fleet.operator.change(host, &["bans"])?;
        let bans = listed["bans"]
            .as_array()
            .context("`weir bans` has no list")?;
        let Some(ban) = bans.iter().find(|ban| ban["prefix"] == probe.sources) else {
            return Ok(None);
        };
        let end = Duration::from_millis(ban["ends_at_ms"].as_u64().context("a ban has no end")?);
        let booted = SystemTime::now().duration_since(UNIX_EPOCH)? - clock::boot_time();
        Ok(Some(end.saturating_sub(booted).as_millis().try_into()?))
    }
}

//! Scenarios as data: a fleet, a script and expected results.

use std::path::Path;

use anyhow::Result;

use super::{
    expect::{self, Expect},
    options::Options,
    quotas, recovery,
    testbed::{self, Needs, Testbed},
};
use crate::{
    clock,
    finding::Finding,
    fleet::DaemonResources,
    progress,
    stage::{Judgement, Recording, Script, Settling},
};

/// A declared scenario.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Declared {
    pub needs: Needs,
    pub script: Script,
    pub expects: Vec<Expect>,
}

/// Recording of a run, with its evaluation.
#[derive(Clone, Debug)]
pub(crate) struct PlayedScenario {
    pub recording: Recording,
    pub judgement: Judgement,
    pub findings: Vec<Finding>,
    /// Resources of the daemons at the end of the run.
    pub held: Vec<DaemonResources>,
}

impl Declared {
    /// Returns a scenario for the ordinary fleet.
    pub(super) fn on(script: Script, expects: Vec<Expect>) -> Self {
        Self {
            needs: Needs::ORDINARY,
            script,
            expects,
        }
    }

    /// Plays the scenario on the existing fleet if it fits, and leaves the fleet for the next scenario.
    pub(super) fn play(
        &self,
        there: &mut Option<Testbed>,
        directory: &Path,
        options: &Options,
    ) -> Result<PlayedScenario> {
        let settling = Settling::new(options.judges_times);
        let found = there.take();
        let mut testbed = Testbed::for_needs(found, &self.needs)?;
        let requests = testbed
            .quotas
            .as_mut()
            .map(|quotas| quotas.begin(&testbed.fleet));
        let recording = progress::step("playing", || testbed.play(&self.script, settling))?;
        let requests = requests.map(|(customers, load)| (customers, load.finish()));
        let recovery = progress::step("recovery", || testbed.check_recovery())?;
        let timing = testbed.fleet.timing;
        let running =
            (0..self.needs.hosts).filter_map(|host| testbed.fleet.daemon_resources(host).ok());
        let held = running.collect();
        let (judgement, mut findings) = expect::judge(
            &recording,
            &testbed::limit(),
            &timing,
            settling,
            &self.expects,
        );
        // These depend on the machine's speed as much as the figures of packets do.
        let judged = findings.iter().all(|finding| finding.judged);
        let mut timed = Vec::from_iter(recovery);
        if let Some(((customers, (statuses, last_failure)), quotas)) =
            requests.zip(testbed.quotas.as_ref())
        {
            // On a busy machine, a request may time out after it was counted.
            let steps = self.script.wasteful_faults().max(usize::from(!judged));
            let judge = || quotas.judge(&testbed.fleet, &customers, steps);
            findings.extend(progress::step("quotas", judge)?);
            timed.push(recovery::of_requests(&recording, last_failure, &timing));
            if self.expects.contains(&Expect::NoRefusal) {
                timed.extend(quotas::without_refusal(&statuses));
            }
        }
        findings.extend(testbed.check_roster());
        findings.extend(timed.into_iter().map(|one| Finding { judged, ..one }));
        if !findings.iter().all(Finding::is_met) {
            let logs = directory.join(format!("logs-{}", clock::this_bin()));
            testbed.fleet.keep_logs(&logs)?;
            progress::note(&format!("logs: {}", logs.display()));
        }
        *there = Some(testbed);
        Ok(PlayedScenario {
            recording,
            judgement,
            findings,
            held,
        })
    }
}

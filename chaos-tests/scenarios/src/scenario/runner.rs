//! Scenarios and ways to run them.

use std::path::Path;

use anyhow::{Context as _, Result};

use super::{
    declared::Declared,
    options::Options,
    regions, repeated,
    report::Report,
    testbed::{Needs, Testbed},
};
use crate::{finding::Finding, fleet::Fleet, progress};

/// Maximum length of a failure's reason in the report; standard error has all of it.
const MAX_REASON_LENGTH: usize = 160;
/// The quota in the first requests file of a procedure with gates, which only has to show that they serve.
const QUOTA_OF_PROCEDURES: u64 = 1_000;

pub(crate) struct Scenario {
    pub name: &'static str,
    pub story: &'static str,
    /// True if the short form includes it, which continuous integration runs.
    pub is_short: bool,
    pub kind: Kind,
}

/// Ways to run a scenario.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// Plays the declared script for a seed.
    Declared(fn(u64) -> Declared),
    /// Plays the declared script repeatedly, to measure a percentile.
    Repeated(fn(u64) -> Declared),
    /// Runs a procedure on a fleet of this size without traffic.
    Procedure {
        hosts: usize,
        servers: usize,
        run: Procedure,
    },
    /// Runs a procedure on the ordinary fleet, with a gate on each host and a service behind them.
    WithGates(Procedure),
    /// Runs a procedure on a new world under overload.
    World(regions::Procedure),
}

type Procedure = fn(&mut Fleet, &Path, &Options) -> Result<Vec<Finding>>;

impl Scenario {
    /// Returns the report of a run that could not be played.
    pub(crate) fn failure_report(&self, options: &Options, why: &anyhow::Error) -> Report {
        let why = why.to_string();
        let why = why.lines().next().unwrap_or_default();
        let why: String = why.chars().take(MAX_REASON_LENGTH).collect();
        let what = format!("could be played: {why}");
        let findings = vec![Finding::new(what, None, (1.0, 1.0), "of 1")];
        Report::new(self.name, self.story, options.seed, findings)
    }

    /// Runs the scenario on the existing fleet if it fits, or on a new one. A missed bar is part of the report,
    /// not an error.
    pub(crate) fn run(
        &self,
        there: &mut Option<Testbed>,
        directory: &Path,
        options: &Options,
    ) -> Result<Report> {
        let declared = |declare: fn(u64) -> Declared| {
            let mut declared = declare(options.seed);
            declared.needs.broken_rule.clone_from(&options.broken_rule);
            declared
                .needs
                .former_daemon
                .clone_from(&options.former_daemon);
            declared
        };
        let (mut findings, played) = match self.kind {
            Kind::Declared(declare) => {
                let played = declared(declare).play(there, directory, options)?;
                (played.findings.clone(), Some(played))
            }
            Kind::Repeated(declare) => {
                repeated::play(&declared(declare), options, there, directory)?
            }
            Kind::Procedure {
                hosts,
                servers,
                run,
            } => {
                let needs = Needs {
                    hosts,
                    servers,
                    ..Needs::ORDINARY
                };
                (perform(run, needs, there, directory, options)?, None)
            }
            Kind::WithGates(run) => {
                let needs = Needs {
                    quota: Some(QUOTA_OF_PROCEDURES),
                    ..Needs::ORDINARY
                };
                (perform(run, needs, there, directory, options)?, None)
            }
            Kind::World(procedure) => {
                drop(there.take());
                return procedure.play(self, directory, options);
            }
        };
        for finding in &mut findings {
            finding.judged &= options.judges_times || !finding.is_time();
        }
        let report = Report::new(self.name, self.story, options.seed, findings);
        Ok(match played {
            Some(played) => report.with_recording(played),
            None => report,
        })
    }
}

/// Runs a procedure on a fleet with these needs, and then checks its recovery.
fn perform(
    run: Procedure,
    needs: Needs,
    there: &mut Option<Testbed>,
    directory: &Path,
    options: &Options,
) -> Result<Vec<Finding>> {
    let needs = Needs {
        broken_rule: options.broken_rule.clone(),
        former_daemon: options.former_daemon.clone(),
        ..needs
    };
    // The procedure may change the fleet permanently, so no other scenario uses it.
    let mut testbed = Testbed::for_needs(there.take(), &needs)?;
    let fleet = &mut testbed.fleet;
    let mut findings = run(fleet, directory, options).with_context(|| fleet.logs())?;
    findings.extend(progress::step("recovery", || testbed.check_recovery())?);
    Ok(findings)
}

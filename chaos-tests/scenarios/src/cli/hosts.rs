//! `hosts test`: runs the daemon on emulated machines.

use anyhow::Result;
use serde_json::json;
use weir_chaos_arguments::hosts::HostsTest;

use crate::{
    finding::{self, Finding},
    hosts::{self, Results},
};

/// Prints the figures, also if a later step fails. Returns false if one misses its bar.
pub(super) fn run(arguments: &HostsTest) -> Result<bool> {
    let mut results = Results::default();
    let mut machines = arguments.selected().iter();
    let ended =
        machines.try_for_each(|machine| hosts::test(*machine, arguments.short, &mut results));
    finding::show(&results.findings);
    let holds = ended.is_ok() && results.findings.iter().all(Finding::holds);
    if arguments.json {
        let verdict = if holds { "pass" } else { "fail" };
        let (kernel, verified) = results.verifier.unzip();
        println!(
            "{}",
            json!({ "checks": results.findings, "verdict": verdict, "kernel": kernel, "verified_insns": verified })
        );
    }
    ended.map(|()| holds)
}

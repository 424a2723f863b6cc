//! The output of tests with a list of figures, such as those of the files of `deploy/`.

use anyhow::Result;
use serde_json::json;

use crate::finding::{self, Finding};

/// Runs a test that adds its figures to a list, and prints them, also if a later step fails.
pub(super) fn run(
    is_json: bool,
    test: impl FnOnce(&mut Vec<Finding>) -> Result<()>,
) -> Result<bool> {
    let mut findings = Vec::new();
    let ended = test(&mut findings);
    finding::show(&findings);
    let holds = ended.is_ok() && findings.iter().all(Finding::holds);
    if is_json {
        let verdict = if holds { "pass" } else { "fail" };
        println!("{}", json!({ "checks": findings, "verdict": verdict }));
    }
    ended.map(|()| holds)
}

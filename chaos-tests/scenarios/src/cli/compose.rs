//! `compose`: tests the cluster in containers.

use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::json;
use weir_chaos_arguments::ComposeTest;

use crate::{
    compose,
    finding::{self, Finding},
};

pub(super) fn run(test: &ComposeTest) -> Result<bool> {
    let own = std::env::current_exe().context("cannot find the path of this program")?;
    let binaries = own.parent().context("this program is not in a directory")?;
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    let repository = repository.context("this package is not two folders below the root")?;
    let findings = compose::test(repository, binaries, &test.files)?;
    finding::show(&findings);
    let holds = findings.iter().all(Finding::holds);
    if test.json {
        let verdict = if holds { "pass" } else { "fail" };
        println!("{}", json!({ "checks": findings, "verdict": verdict }));
    }
    Ok(holds)
}

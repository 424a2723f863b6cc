//! Imports of the most API keys and overrides, from the start of the command until three gates apply them.

use std::{fs, time::Instant};

use anyhow::Result;
use weir_bench_servers::Checks;

use super::{
    Arguments,
    api::{Api, wait_for_status},
};

const ROWS: u32 = 100_000;
/// The distance between the rows that are tried at the gates. That leaves about four in each shard.
const SAMPLE_STEP: usize = 100;

pub(super) fn run(arguments: &Arguments, checks: &mut Checks) -> Result<()> {
    let api = Api::start(arguments);
    let path = |kind: &str| api.fleet.nodes[0].path(&format!("{kind}s.csv"));
    let key = |number| format!("sk_live_{number:032}");
    let write = |kind, column, value: &dyn Fn(u32) -> String| {
        let rows =
            (0..ROWS).map(|number| format!("partners,customer-{number},{}\n", value(number)));
        fs::write(
            path(kind),
            format!("auth,customer,{column}\n{}", String::from_iter(rows)),
        )
    };
    write("key", "key", &key)?;
    write("customer", "suspended", &|_| "true".to_owned())?;
    let import = |kind: &str, status| {
        let begun = Instant::now();
        let reply = api
            .weir(&format!("{kind} import {} --json", path(kind).display()))
            .json();
        for number in (0..ROWS).step_by(SAMPLE_STEP) {
            wait_for_status(&api.gates(), &key(number), status);
        }
        (begun.elapsed().as_secs_f64(), reply["unchanged"] == ROWS)
    };
    for (kind, entries, status) in [("key", "API keys", 200), ("customer", "overrides", 403)] {
        let (seconds, _) = import(kind, status);
        checks.show(
            &format!("100,000 imported {entries} are in force, s"),
            seconds,
        );
        let (_, is_unchanged) = import(kind, status);
        checks.guarantee(
            &format!("a second import changes {entries}"),
            f64::from(!is_unchanged),
            0.0..=0.0,
        );
    }
    Ok(())
}

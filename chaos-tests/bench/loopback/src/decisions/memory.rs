//! The memory for a million keys.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::{
    Arguments,
    load::Load,
    report::{MemoryRow, Report},
    servers::Contender::{RedisIncrex, Weir, WeirClThrottle, WeirStrict},
};

/// Time in which a gate writes the last counters to its state directory, which needs memory too.
const LAST_WRITES: Duration = Duration::from_secs(2);

pub(super) async fn run(arguments: &Arguments, report: &mut Report) -> Result<()> {
    let keys = arguments.size(1_000_000, 400);
    for name in arguments.contenders(&[Weir, WeirStrict, WeirClThrottle, RedisIncrex]) {
        let load = Load::start(name, &arguments.programs, keys).await?;
        sleep(arguments.size(LAST_WRITES, Duration::ZERO)).await;
        let peak_mb = load.servers.peak_memory()? as f64 / 1e6;
        if let [gate] = load.servers.gates() {
            let stored = gate.metric("weir_keys");
            ensure!(
                stored == keys as u64,
                "{name} stores {stored} of {keys} keys"
            );
            report
                .checks
                .show(&format!("peak memory of {name}, MB"), peak_mb);
        }
        report.memory.push(MemoryRow {
            name,
            keys,
            peak_mb,
        });
        load.audit(report).await?;
    }
    Ok(())
}

//! One quota, while the server that counts it is killed again and again. The clients keep calling through each
//! fail-over, and the killed server is back before the next kill.

use anyhow::{Result, ensure};
use weir_testkit::{Fleet, Gate};

use super::{
    Arguments,
    call::{Call, Dialect},
    crowd::{CLIENTS, Crowd, Discovery},
    redis::Replicated,
    report::{KillsRow, Report},
};

pub(super) fn quota(arguments: &Arguments) -> u32 {
    arguments.size(10_000, 2_000)
}

fn kills(arguments: &Arguments) -> u32 {
    arguments.size(20, 1)
}

pub(super) async fn of_gates(
    fleet: &mut Fleet,
    arguments: &Arguments,
    report: &mut Report,
) -> Result<()> {
    let quota = quota(arguments);
    let ports = fleet.gates.each_ref().map(|gate| gate.redis.port());
    let mut crowd = Crowd::start(
        Call::new(Dialect::Take, quota),
        Discovery::Gates(ports),
        arguments.calls_per_s,
    );
    for kill in 1..=kills(arguments) {
        let owner = owner(fleet, &mut crowd).await?;
        fleet.gates[owner].process.kill();
        eprintln!(
            "kill {kill}: gate {owner}, after {} admitted calls",
            crowd.admitted()
        );
        crowd.advance().await?;
        fleet.gates[owner].restart();
        fleet.wait_until_settled();
    }
    let row = finish("weir-fleet-strict", crowd, arguments).await?;
    let admitted = f64::from(row.admitted);
    report.checks.guarantee(
        "strict quota, owner killed: admitted",
        admitted,
        ..=f64::from(quota),
    );
    // A kill may cost one step of the quota, and the calls that are under way.
    let most_unused = kills(arguments) * (quota / 100 + CLIENTS);
    report.checks.bound(
        "… unused",
        f64::from(quota) - admitted,
        ..=f64::from(most_unused),
    );
    report.kills.push(row);
    Ok(())
}

/// Returns the only gate that has just decided its calls without asking another. The quota bounds the attempts.
async fn owner(fleet: &Fleet, crowd: &mut Crowd) -> Result<usize> {
    let asked = |gate: &Gate| gate.metric("weir_peer_requests_total");
    loop {
        let before = fleet.gates.each_ref().map(asked);
        crowd.advance().await?;
        // The clients must not pause while the metrics are read, or the kill would interrupt no call.
        crowd.resume();
        let after = fleet.gates.each_ref().map(asked);
        let mut silent = (0..after.len()).filter(|&gate| after[gate] == before[gate]);
        if let (Some(owner), None) = (silent.next(), silent.next()) {
            return Ok(owner);
        }
    }
}

pub(super) async fn of_redis(arguments: &Arguments, report: &mut Report) -> Result<()> {
    eprintln!("starting Redis with a replica and Sentinel");
    let mut redis = Replicated::start(&arguments.programs).await?;
    let call = Call::new(Dialect::Increx, quota(arguments));
    let mut crowd = Crowd::start(
        call,
        Discovery::Sentinel(redis.sentinel.port),
        arguments.calls_per_s,
    );
    for kill in 1..=kills(arguments) {
        crowd.advance().await?;
        let primary = redis.kill_primary().await?;
        eprintln!(
            "kill {kill}: server {primary}, after {} admitted calls",
            crowd.admitted()
        );
        crowd.advance().await?;
        redis.rejoin(primary).await?;
        ensure!(
            redis.failovers().await? == kill,
            "Sentinel has replaced a running server, which is unfair to Redis; use a quieter machine"
        );
    }
    report
        .kills
        .push(finish("redis-sentinel", crowd, arguments).await?);
    Ok(())
}

async fn finish(name: &'static str, mut crowd: Crowd, arguments: &Arguments) -> Result<KillsRow> {
    crowd.finish(2 * quota(arguments)).await?;
    Ok(KillsRow {
        name,
        quota: quota(arguments),
        kills: kills(arguments),
        admitted: crowd.admitted(),
        undecided: crowd.undecided(),
    })
}

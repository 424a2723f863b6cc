//! Machines with other processors: many that are offline, and those of arm64.

use anyhow::{Result, ensure};

use super::{
    Results, daemon,
    emulator::Emulator,
    traffic::{self, DATAGRAMS, Flood},
};
use crate::finding::Finding;

/// The most per-CPU memory for two limits.
const MAX_PER_CPU_MIB: f64 = 40.0;
/// Half of the default `limit_slots`.
const MAX_LIMITS: u16 = 4_096;
const CONNECT: &str = "ip link set card0 up && ip route add default dev card0";

/// Measures the memory, lets the policy grow, and moves the traffic to a CPU that was offline at the start.
pub(super) fn test_many(machine: &mut Emulator, results: &mut Results) -> Result<()> {
    const PER_CPU_KIB: &str = "awk '$1 == \"Percpu:\" { print $2 }' /proc/meminfo";
    machine.run(CONNECT)?;
    let cpus =
        machine.run("cat /sys/devices/system/cpu/online /sys/devices/system/cpu/possible")?;
    ensure!(cpus == "0-1\n0-239", "the machine has other CPUs: {cpus}");
    let two = [5_000, 5_001]
        .map(|port| daemon::datagram_limit(port, ""))
        .concat();
    machine.write("/limits.toml", &format!("version = 2\n{two}"))?;
    let before = machine.number(PER_CPU_KIB)?;
    // Unlike native XDP, the tc hook runs on the CPU that RPS chooses.
    daemon::serve(machine, &["card0"], "mode = \"tc\"")?;
    let memory = (machine.number(PER_CPU_KIB)? - before) / 1_024.0;
    results.findings.push(Finding::new(
        "240 CPUs: per-CPU memory for two limits",
        memory,
        (0.0, MAX_PER_CPU_MIB),
        "MiB",
    ));

    // At most 32 limits may apply to one destination.
    let further = daemon::datagram_limit(0, "to = [\"10.2.%d.%d\"]\n")
        .replace("udp-0", "more-%d")
        .replace("[0]", "[9]");
    let further = further.replace('\n', "\\n");
    let count = MAX_LIMITS - 3;
    machine.run(&format!("for n in $(seq {count}); do printf '{further}' $n $((n / 256)) $((n % 256)); done >>/limits.toml"))?;
    machine.write("/tmp/last", &daemon::datagram_limit(5_002, ""))?;
    machine.run("cat /tmp/last >>/limits.toml")?;
    daemon::apply(machine)?;
    machine.run("echo 1 >/sys/devices/system/cpu/cpu2/online")?;
    machine
        .run("for queue in /sys/class/net/card0/queues/rx-*; do echo 4 >$queue/rps_cpus; done")?;
    for (which, port) in [("first", 5_000), ("last", 5_002)] {
        let what = format!("240 CPUs: {which} of {MAX_LIMITS} limits on a new CPU");
        let flood = Flood {
            port,
            ..Flood::through(&[0])
        };
        results.findings.push(flood.judge(what.clone(), machine)?);
        let counted = machine.number(&format!(
            "wget -qO - 127.0.0.1:9600/metrics | awk '/^weir_packets_total.limit=\"udp-{port}\"/ {{ sum += $2 }} END {{ print sum }}'"
        ))?;
        results.findings.push(Finding::new(
            what + ", counted",
            counted,
            (DATAGRAMS.into(), DATAGRAMS.into()),
            "packets",
        ));
    }
    let processed =
        machine.number("echo $((0x$(sed -n 3p /proc/net/softnet_stat | cut -d ' ' -f 1)))")?;
    ensure!(
        processed >= f64::from(DATAGRAMS),
        "the new CPU has received only {processed} packets"
    );
    daemon::stop(machine)
}

/// Tests an aggregate limit, a keyed limit and a ban at both hooks.
pub(super) fn test_arm64(machine: &mut Emulator, results: &mut Results) -> Result<()> {
    machine.run(CONNECT)?;
    let limits = daemon::datagram_limit(5_000, "")
        + &daemon::datagram_limit(5_001, "per = { source_v4 = 32, source_v6 = 64 }\n");
    machine.write("/limits.toml", &format!("version = 2\n{limits}"))?;
    for (hook, flags) in [("native", ""), ("tc", "--xdp-mode tc")] {
        daemon::run(machine, flags)?;
        let found = daemon::interfaces(machine, "weir status --json")?;
        ensure!(
            found.iter().map(|one| &one["hook"]).eq([hook]),
            "expected the hook {hook}: {found:?}"
        );
        let title = format!("arm64, {hook}");
        results.add_verifier(&title, machine)?;
        let to = |port, source| Flood {
            port,
            source,
            ..Flood::through(&[0])
        };
        for (what, flood) in [
            ("budget", to(5_000, 7)),
            ("first key", to(5_001, 7)),
            ("second key", to(5_001, 8)),
        ] {
            results
                .findings
                .push(flood.judge(format!("{title}: {what}"), machine)?);
        }
        machine.run("weir ban 198.51.100.9 --for 1h")?;
        // No limit applies to this port.
        for (what, source, most) in [
            ("banned source", 9, 0.0),
            ("other source", 10, f64::from(DATAGRAMS)),
        ] {
            let (arrived, _) = to(5_002, source).count(machine, traffic::delivered)?;
            results.findings.push(Finding::new(
                format!("{title}: {what}"),
                arrived,
                (most / 2.0, most),
                "packets",
            ));
        }
        daemon::stop(machine)?;
    }
    Ok(())
}

//! A machine with one interface of each kind, all with a default route.

use anyhow::{Result, ensure};
use weir_chaos_arguments::hosts::Machine;

use super::{
    Results, daemon,
    emulator::{
        Card::{self, E1000, FixedVirtio, UnmergeableVirtio, Virtio, Vmxnet3},
        Emulator,
    },
    traffic::{self, Flood, MIN_UPLOAD, UPLOAD_BURST, UPLOAD_RATE, Upload},
};
use crate::{
    command,
    finding::{Finding, MORE},
    progress,
};

/// The cards that `interfaces.sh` expects.
pub(super) const CARDS: [Card; 15] = [
    Virtio,
    Virtio,
    FixedVirtio,
    E1000,
    Vmxnet3,
    Virtio,
    Virtio,
    Virtio,
    Virtio,
    Virtio,
    Virtio,
    Virtio,
    Virtio,
    FixedVirtio,
    UnmergeableVirtio,
];

/// A kind of host.
struct Host {
    what: &'static str,
    interface: &'static str,
    flood: Flood<'static>,
    /// The hook of `auto` on Linux 6.1 and on 6.12.
    hooks: [&'static str; 2],
}

const NATIVE: [&str; 2] = ["native"; 2];
const TC: [&str; 2] = ["tc"; 2];
const NEWLY_NATIVE: [&str; 2] = ["tc", "native"];

const fn host(
    what: &'static str,
    interface: &'static str,
    flood: Flood<'static>,
    hooks: [&'static str; 2],
) -> Host {
    Host {
        what,
        interface,
        flood,
        hooks,
    }
}

const fn tunnel(destination: u8) -> Flood<'static> {
    Flood {
        destination,
        ..Flood::through(&[11])
    }
}

#[rustfmt::skip]
const HOSTS: [Host; 15] = [
    host("virtio", "card0", Flood::through(&[0]), NATIVE),
    host("virtio, MTU 9,000", "card1", Flood { payload_bytes: 8_900, ..Flood::through(&[1]) }, NEWLY_NATIVE),
    host("virtio, fixed offloads", "card2", Flood::through(&[2]), TC),
    host("virtio, no mergeable buffers", "card14", Flood::through(&[14]), TC),
    host("e1000", "card3", Flood::through(&[3]), TC),
    host("vmxnet3", "card4", Flood::through(&[4]), NEWLY_NATIVE),
    host("bond", "bond0", Flood::through(&[5, 6]), NATIVE),
    host("VLAN of a bond", "bond1.7", Flood { vlan: Some(7), ..Flood::through(&[7, 8]) }, TC),
    host("bridge", "br0", Flood::through(&[9, 10]), TC),
    host("GRE", "gre1", tunnel(11), TC),
    host("IPIP", "ipip1", tunnel(12), TC),
    host("WireGuard", "wg1", tunnel(13), TC),
    host("IPsec interface", "xfrm1", tunnel(14), TC),
    host("beside xdp-filter", "card12", Flood::through(&[12]), TC),
    host("beside a tc program", "card13", Flood::through(&[13]), TC),
];

/// The first is on a card with native XDP. The hypervisor merges the next two, and the kernel the last one.
#[rustfmt::skip]
const UPLOADS: [(&str, Upload); 4] = [
    ("virtio", Upload { card: 0, path_mtu: 1_500, port: 6_000 }),
    ("fixed offloads, MSS 1,460", Upload { card: 2, path_mtu: 1_500, port: 6_001 }),
    ("fixed offloads, MSS 536", Upload { card: 2, path_mtu: 576, port: 6_002 }),
    ("e1000, MSS 1,460", Upload { card: 3, path_mtu: 1_500, port: 6_003 }),
];

/// Prints all programs and qdiscs on the interfaces.
const PROGRAMS: &str = "ip link | grep -o 'prog/xdp id [0-9]*'; tc qdisc | grep -E 'clsact|ingress' | cut -d ' ' -f 2,5; \
    tc filter show dev card13 ingress; bpftool link";

pub(super) fn test(
    kind: Machine,
    machine: &mut Emulator,
    is_short: bool,
    results: &mut Results,
) -> Result<()> {
    machine.run("(. /interfaces.sh)")?;
    machine.write("/limits.toml", &limits())?;
    let before = machine.run(PROGRAMS)?;
    let native = progress::step("auto", || test_mode(kind, "auto", machine, results))?;
    progress::step("IPsec", || test_ipsec(kind, machine, results))?;
    if !is_short {
        progress::step("a program that never runs", || {
            test_skipped_program(kind, machine, results)
        })?;
        let at_tc = progress::step("tc", || test_mode(kind, "tc", machine, results))?;
        let what = format!("{}: upload at tc, of that in native mode", kind.series());
        results.findings.push(Finding::new(
            what,
            100.0 * at_tc / native,
            (50.0, MORE),
            "%",
        ));
        progress::step("chain", || test_chain(kind, machine, results))?;
        progress::step("members of a bond", || test_members(kind, machine, results))?;
        progress::step("unusual bonds", || test_bonds(kind, machine, results))?;
        if kind == Machine::Oldest {
            progress::step("detaching", || test_stuck_program(machine))?;
        }
    }
    let after = machine.run(PROGRAMS)?;
    ensure!(
        before == after,
        "the other programs have changed, or Weir has left something:\n{before}\n\n{after}"
    );
    Ok(())
}

/// Each host and each upload has a limit of its own, so that none depends on the time since the last one.
fn limits() -> String {
    let mut text = "version = 2\n".to_owned();
    text.extend((0..HOSTS.len()).map(|number| daemon::datagram_limit(port(number), "")));
    for (_, Upload { port, .. }) in UPLOADS {
        text += &format!(
            "[[limit]]\nname = \"tcp-{port}\"\nproto = \"tcp\"\nports = [{port}]\nrate = \"{UPLOAD_RATE} packets/s\"\n\
             burst = \"{UPLOAD_BURST} packets\"\n"
        );
    }
    text
}

const fn port(host: usize) -> u16 {
    5_000 + host as u16
}

/// Tests all hosts in one mode, and returns the segments of the first upload.
fn test_mode(
    kind: Machine,
    mode: &str,
    machine: &mut Emulator,
    results: &mut Results,
) -> Result<f64> {
    let flags = if mode == "auto" {
        String::new()
    } else {
        format!("--xdp-mode {mode}")
    };
    let planned = daemon::interfaces(
        machine,
        &format!("weir run {flags} --dry-run --json /limits.toml"),
    )?;
    daemon::run(machine, &flags)?;
    let found = daemon::interfaces(machine, "weir status --json")?;
    let title = format!("{}, {mode}", kind.series());
    results.add_verifier(&title, machine)?;
    for (number, host) in HOSTS.iter().enumerate() {
        let expected = if mode == "auto" {
            host.hooks[usize::from(kind == Machine::Newer)]
        } else {
            mode
        };
        for (source, interfaces) in [("the plan", &planned), ("the status", &found)] {
            let listed = interfaces.iter().find(|one| one["name"] == host.interface);
            let is_right = listed.is_some_and(|one| one["hook"] == expected);
            ensure!(
                is_right,
                "{source} lacks the hook {expected} for {}: {listed:?}",
                host.interface
            );
        }
        let flood = Flood {
            port: port(number),
            ..host.flood
        };
        results
            .findings
            .push(flood.judge(format!("{title}: {} ({expected})", host.what), machine)?);
    }
    let mut segments = Vec::new();
    for (what, upload) in UPLOADS {
        let uploaded = upload.run(machine)?;
        let is_merged = uploaded.frame_bytes > f64::from(upload.path_mtu + 14);
        ensure!(
            is_merged || CARDS[upload.card] != FixedVirtio,
            "{what}: the packets were not merged"
        );
        let bar = (f64::from(MIN_UPLOAD), uploaded.budget);
        results.findings.push(Finding::new(
            format!("{title}: TCP, {what}"),
            uploaded.segments,
            bar,
            "segments",
        ));
        segments.push(uploaded.segments);
    }
    daemon::stop(machine)?;
    Ok(segments[0])
}

/// Floods a tunnel without an interface of its own, whose decrypted packets return to the tc hook below it.
fn test_ipsec(kind: Machine, machine: &mut Emulator, results: &mut Results) -> Result<()> {
    daemon::run(machine, "--iface underlay --xdp-mode tc")?;
    let (arrived, _) = tunnel(15).count(machine, traffic::delivered)?;
    let all = f64::from(traffic::DATAGRAMS);
    let what = format!(
        "{}, tc: through IPsec, past a limit on the inner packets",
        kind.series()
    );
    results
        .findings
        .push(Finding::new(what, arrived, (all, all), "packets"));
    daemon::stop(machine)
}

/// Hides the features of a card, so that it gets a native program, as from an earlier release. The status must show
/// that, and a start that knows the features must leave that hook.
fn test_skipped_program(
    kind: Machine,
    machine: &mut Emulator,
    results: &mut Results,
) -> Result<()> {
    const FEATURES: &str = "/sys/class/net/card14/device/features";
    let flood = Flood::through(&[14]);
    machine.run("! weir run --iface card14 --xdp-mode native /limits.toml 2>/tmp/refusal && grep mergeable /tmp/refusal")?;
    for mode in ["auto", "native"] {
        machine.run(&format!("mount --bind /dev/null {FEATURES}"))?;
        daemon::serve(machine, &["card0", "card14"], "")?;
        machine.run("sleep 3; weir status")?;
        Flood::through(&[14, 0]).count(machine, traffic::delivered)?;
        machine.run("for try in $(seq 30); do weir status >/tmp/status || break; sleep 1; done")?;
        machine.run("grep 'card14 receives packets, but none' /tmp/status && ! grep 'card0 receives' /tmp/status")?;
        daemon::stop(machine)?;
        machine.run(&format!("umount {FEATURES}"))?;
        daemon::serve(machine, &["card0", "card14"], &format!("mode = \"{mode}\""))?;
        let what = format!(
            "{}, {mode}: no mergeable buffers, after a native hook",
            kind.series()
        );
        results.findings.push(flood.judge(what, machine)?);
        machine.run("weir status")?;
        daemon::stop(machine)?;
        machine.run("weir-node --detach-all")?;
    }
    Ok(())
}

/// Puts a balancer behind Weir, and counts the packets that it sends back.
fn test_chain(kind: Machine, machine: &mut Emulator, results: &mut Results) -> Result<()> {
    daemon::serve(machine, &["card0"], "chain = \"/sys/fs/bpf/chain\"")?;
    let title = format!("{}, chain", kind.series());
    results.add_verifier(&title, machine)?;
    machine.run("bpftool map update pinned /sys/fs/bpf/chain key 2 0 0 0 value pinned /sys/fs/bpf/neighbours/reflect")?;
    let returned = |machine: &mut Emulator| {
        let shown = command::run(
            machine
                .outside
                .command("ip")
                .args(["-json", "-stats", "link", "show", "tap0"]),
        )?;
        let links: serde_json::Value = serde_json::from_str(&shown)?;
        Ok(links[0]["stats64"]["rx"]["packets"]
            .as_f64()
            .unwrap_or(f64::NAN))
    };
    let delivered = traffic::delivered(machine)?;
    let (count, elapsed) = Flood::through(&[0]).count(machine, returned)?;
    ensure!(
        traffic::delivered(machine)? == delivered,
        "packets have passed the balancer"
    );
    results.findings.push(traffic::within_budget(
        format!("{title}: sent back by the balancer"),
        count,
        elapsed,
    ));
    daemon::stop(machine)?;
    machine
        .run("weir-node --detach-all && test -e /sys/fs/bpf/chain")
        .map(drop)
}

/// Begins with half a bond, and follows the advice of `weir status`.
fn test_members(kind: Machine, machine: &mut Emulator, results: &mut Results) -> Result<()> {
    daemon::serve(machine, &["card5"], "")?;
    machine.run("! weir status >/tmp/status && grep 'name bond0 instead' /tmp/status")?;
    for names in [&["bond0"][..], &["card5", "card6"]] {
        daemon::stop(machine)?;
        daemon::serve(machine, names, "")?;
        let found = daemon::interfaces(machine, "weir status --json")?;
        ensure!(
            found.iter().all(|one| one["hook"] == "native"),
            "expected native XDP: {found:?}"
        );
        let what = format!("{}: bond, moved to {}", kind.series(), names.join(" and "));
        results
            .findings
            .push(Flood::through(&[5, 6]).judge(what, machine)?);
    }
    daemon::stop(machine)?;
    machine.run("weir-node --detach-all").map(drop)
}

/// The packets of a VLAN on a member never reach the bond's tc hook, and one hash policy rules native XDP out.
fn test_bonds(kind: Machine, machine: &mut Emulator, results: &mut Results) -> Result<()> {
    machine.run("ip link add link card5 name card5.9 up type vlan id 9")?;
    machine.run("ip link set bond0 type bond xmit_hash_policy vlan+srcmac")?;
    let flags = "--iface bond0 --iface card5.9";
    let dry_run = format!("weir run {flags} --dry-run --json /limits.toml");
    let planned = daemon::interfaces(machine, &dry_run)?;
    daemon::run(machine, flags)?;
    let found = daemon::interfaces(machine, "weir status --json")?;
    let flood = Flood {
        vlan: Some(9),
        ..Flood::through(&[5])
    };
    let what = format!("{}: VLAN on a member of a bond", kind.series());
    results.findings.push(flood.judge(what, machine)?);
    for interfaces in [planned, found] {
        let reason = interfaces[0]["reason"].as_str().unwrap_or_default();
        ensure!(
            interfaces.iter().all(|one| one["hook"] == "tc") && reason.contains("vlan+srcmac"),
            "expected tc because of the hash policy: {interfaces:?}"
        );
    }
    daemon::stop(machine)?;
    machine
        .run("ip link delete card5.9 && ip link set bond0 type bond xmit_hash_policy layer2")
        .map(drop)
}

/// With a large MTU, virtio of Linux 6.1 would keep a program that seems to be gone.
fn test_stuck_program(machine: &mut Emulator) -> Result<()> {
    daemon::serve(machine, &["card0"], "")?;
    daemon::stop(machine)?;
    machine.run("ip link set card0 mtu 9000; ! weir-node --detach-all 2>/tmp/refusal && grep 'card0 mtu 4064' /tmp/refusal")?;
    machine.run("ip link set card0 mtu 4064 && weir-node --detach-all")?;
    let (arrived, _) = Flood::through(&[0]).count(machine, traffic::delivered)?;
    ensure!(
        arrived == f64::from(traffic::DATAGRAMS),
        "only {arrived} packets pass after detaching"
    );
    Ok(())
}

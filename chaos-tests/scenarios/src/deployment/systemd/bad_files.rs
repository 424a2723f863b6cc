//! Starts and reloads that cannot succeed: each fails once, with its cause in the journal.

use anyhow::Result;

use super::READY;
use crate::deployment::terminal::Terminal;

/// Breaks the gate file of a running gate.
pub(super) fn of_gate(machine: &mut Terminal) -> Result<()> {
    machine.run("cp /etc/weir/gate.toml good.toml")?;
    // `--check` finds the first error, and only the new process finds the second.
    for (change, cause) in [
        ("s/^listen/lisen/", "did you mean `listen`"),
        (
            "s/:80/:81/",
            "list exactly this address in weir-gate.socket",
        ),
    ] {
        machine.run(&format!("sed '{change}' good.toml >/etc/weir/gate.toml"))?;
        machine.fails("systemctl reload weir-gate", "failed")?;
        machine.run(READY)?;
        fails_once(machine, "weir-gate", cause)?;
        // A waiting client must not start the gate without end.
        machine.fails("curl -sS --max-time 60 127.0.0.1", "curl: ")?;
        machine.until("systemctl is-failed weir-gate.socket", "failed")?;
        machine.run_all(&[
            "cp good.toml /etc/weir/gate.toml",
            "systemctl start weir-gate",
            "curl -sS 127.0.0.1",
        ])?;
    }
    Ok(())
}

/// Breaks the node file, a secret, ZooKeeper's address and the kernel of a running daemon.
pub(super) fn of_node(machine: &mut Terminal) -> Result<()> {
    let edit = |change| format!("sed '{change}' good.toml >/etc/weir/node.toml");
    machine.run("mv /etc/weir/node.toml good.toml")?;
    fails_once(machine, "weir-node", "create a node file")?;
    machine.run(&edit("s/^fleet/flet/"))?;
    fails_once(machine, "weir-node", "did you mean `fleet`")?;
    machine.run(&edit(
        r#"/^servers/a auth = { user = "weir", password_file = "/etc/weir/absent" }"#,
    ))?;
    fails_once(machine, "weir-node", "/etc/weir/absent")?;
    machine.run_all(&[&edit(""), "mv /etc/weir/fleet.secret ."])?;
    fails_once(machine, "weir-node", "weir secret new")?;
    machine.run("mv fleet.secret /etc/weir/")?;

    machine.run_all(&[&edit("s/:2181/:2182/"), "systemctl restart weir-node"])?;
    logs_once(machine, "weir-node", "cannot use this ZooKeeper server")?;

    machine.run_all(&[&edit(""), "mount -t tmpfs tmpfs /sys/kernel/btf"])?;
    fails_once(machine, "weir-node", "CONFIG_DEBUG_INFO_BTF")?;
    machine.run_all(&["umount /sys/kernel/btf", "systemctl start weir-node"])
}

fn fails_once(machine: &mut Terminal, unit: &str, cause: &str) -> Result<()> {
    machine.fails(&format!("systemctl restart {unit}"), "failed")?;
    // A unit that waits for its next start is `activating`.
    machine.run(&format!("systemctl is-failed {unit}"))?;
    logs_once(machine, unit, cause)
}

/// Waits until the latest process of a unit has logged exactly one line with `cause`.
fn logs_once(machine: &mut Terminal, unit: &str, cause: &str) -> Result<()> {
    let log = machine.run(&format!(
        "echo journalctl _PID=$(systemctl show -P ExecMainPID {unit})"
    ))?;
    machine
        .until(&format!("{log}; [ $({log} | grep -cF '{cause}') = 1 ]"), "")
        .map(drop)
}

//! Weir on an emulated machine.

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::{emulator::Emulator, traffic::RATE};

/// Returns a limit on the datagrams to one port, with further lines.
pub(super) fn datagram_limit(port: u16, further: &str) -> String {
    format!(
        "[[limit]]\nname = \"udp-{port}\"\nproto = \"udp\"\nports = [{port}]\nrate = \"{RATE} packets/s\"\n\
         burst = \"{RATE} packets\"\n{further}"
    )
}

/// Starts `weir run` with `/limits.toml` and these flags, and waits until the limits are in force.
pub(super) fn run(machine: &mut Emulator, flags: &str) -> Result<()> {
    start(
        machine,
        &format!("weir run {flags} /limits.toml"),
        "policy in force",
    )
}

/// Starts `weir-node` for this host alone, with these keys in `[xdp]`, and applies `/limits.toml`.
pub(super) fn serve(machine: &mut Emulator, interfaces: &[&str], xdp: &str) -> Result<()> {
    let file = format!(
        "interfaces = {interfaces:?}\n[coordinator]\nkind = \"embedded\"\n[node]\nname = \"host\"\n\
         [http]\nlisten = \"127.0.0.1:9600\"\n[xdp]\n{xdp}\n"
    );
    machine.write("/node.toml", &file)?;
    start(machine, "weir-node --config /node.toml", "enforcing")?;
    apply(machine)
}

/// Applies `/limits.toml`, and gives new buckets time to fill.
pub(super) fn apply(machine: &mut Emulator) -> Result<()> {
    machine.run("weir apply /limits.toml && sleep 2").map(drop)
}

fn start(machine: &mut Emulator, command: &str, ready: &str) -> Result<()> {
    machine.run(&format!(
        ": >/tmp/log; setsid {command} >/dev/null 2>/tmp/log & daemon=$!"
    ))?;
    let wait = format!("while kill -0 $daemon && ! grep -q '{ready}' /tmp/log; do sleep 0.5; done");
    machine
        .run(&format!("{wait}; sleep 1; cat /tmp/log; kill -0 $daemon"))
        .map(drop)
}

/// Stops the daemon, which must end without an error.
pub(super) fn stop(machine: &mut Emulator) -> Result<()> {
    machine
        .run("kill $daemon; wait $daemon || { cat /tmp/log; false; }")
        .map(drop)
}

/// Returns the elements of `interfaces` in the JSON that a command prints.
pub(super) fn interfaces(machine: &mut Emulator, command: &str) -> Result<Vec<Value>> {
    let mut printed: Value =
        serde_json::from_str(&machine.run(command)?).context(command.to_owned())?;
    Ok(serde_json::from_value(printed["interfaces"].take())?)
}

/// Returns the most instructions that the verifier has followed for one of the daemon's programs.
pub(super) fn verified_instructions(machine: &mut Emulator) -> Result<f64> {
    machine.number("awk '$1 == \"verified_insns:\" && $2 > most { most = $2 } END { print most }' /proc/$daemon/fdinfo/*")
}

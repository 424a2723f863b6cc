//! `weir gate`.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use serde_json::Value;
use weir_testkit::program;

use super::support::{Client, document, service};

#[test]
fn the_command_becomes_a_gate_that_serves_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    fs::write(here.join("edge.toml"), document(service(), "mark")).unwrap();
    fs::write(here.join("gate.toml"), "admin.listen = \"127.0.0.1:0\"").unwrap();
    let mut weir = Command::new(program("weir"));
    weir.args("gate edge.toml --listen 0 --config gate.toml --json".split(' '));
    weir.current_dir(here).env("XDG_RUNTIME_DIR", here);
    let mut gate = weir.stdout(Stdio::piped()).spawn().unwrap();
    let line = BufReader::new(gate.stdout.take().unwrap()).lines().next();
    let answer = || {
        let printed: Value = line?.ok()?.parse().ok()?;
        let address = printed["http"][0].as_str()?.parse().ok()?;
        Client::connect(address).ok()?.get("/open", "").ok()
    };
    let answer = answer();
    gate.kill().unwrap();
    gate.wait().unwrap();
    assert_eq!(answer.as_deref(), Some("200 mark"));
}

//! `weir gate`.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use serde_json::Value;
use weir_testkit::{Process, Ran, Signal, free_port, program, wait_until};

use super::support::{Client, document, gate_alone, service, weir_in};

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

#[test]
fn options_serve_without_a_file_and_keep_their_counters() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let address = ([127, 0, 0, 1], free_port().unwrap()).into();
    let options = format!(
        "gate --to {} --rate 2/day --listen {address} --config gate.toml",
        service()
    );
    fs::write(here.join("gate.toml"), "admin.listen = \"127.0.0.1:0\"").unwrap();
    let statuses = |options: &str| {
        let mut weir = Command::new(program("weir"));
        weir.args(options.split(' '))
            .current_dir(here)
            .env("XDG_RUNTIME_DIR", here)
            .env("XDG_STATE_HOME", here);
        let mut gate = Process::spawn(&mut weir, &here.join("log"));
        wait_until("the gate listens", || gate.log().contains("listening on"));
        let statuses = [(); 3].map(|()| Client::connect(address).unwrap().get("/", "").unwrap());
        gate.signal(Signal::SIGTERM);
        assert!(gate.wait().success());
        statuses
    };
    assert_eq!(statuses(&options), ["200", "200", "429"]);
    assert_eq!(statuses(&options), ["429"; 3]);

    fs::write(
        here.join("edge.toml"),
        weir_in(here, &format!("{options} --print")).text(),
    )
    .unwrap();
    assert_eq!(
        statuses(&format!(
            "gate edge.toml --listen {address} --config gate.toml"
        )),
        ["200", "200", "429"]
    );
    weir_in(here, "gate --rate 2/s").expect(2, &["--to <URL>"]);
    weir_in(here, "gate edge.toml --to 9000").expect(2, &["cannot be used with"]);
}

#[test]
fn beside_a_standalone_gate_each_command_names_its_remedy() {
    let gate = gate_alone(&document(service(), "mark"));
    let file = gate.path("edge.toml").display().to_string();
    for (words, code, remedy) in [
        ("key add partners acme", 1, &*format!("add --file {file}")),
        (
            "customer list --json",
            1,
            "\"error\":\"this gate has no fleet; add --file",
        ),
        ("apply edge.toml", 1, "save the change in"),
        ("rollback", 1, "undo the edit"),
        ("history", 1, "\"Changes\""),
        ("explain 192.0.2.1", 1, "--client ADDRESS"),
        ("ban 192.0.2.1 --for 1h", 1, "which the command needs"),
        ("lock a -- true", 69, "which the command needs"),
    ] {
        // The mount hides a node that runs on this machine.
        let mut weir = Command::new("unshare");
        weir.args([
            "--mount",
            "--map-root-user",
            "sh",
            "-c",
            "mount -t tmpfs none /run && exec \"$@\"",
            "sh",
        ]);
        weir.arg(program("weir"))
            .args(words.split(' '))
            .current_dir(gate.directory());
        Ran::of(
            weir.env_remove("WEIR_ADDRESS")
                .env("XDG_RUNTIME_DIR", gate.directory()),
        )
        .expect(code, &["this gate has no fleet", remedy]);
    }
    Ran::of(&mut gate.weir(&["key", "list"])).expect(1, &["add --file"]);
}

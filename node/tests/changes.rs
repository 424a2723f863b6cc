//! Changes of the packet limits that a host cannot hold, or that cut it off from ZooKeeper.

use std::{fs, process::Command};

use weir_testkit::{Options, Process, Ran, ZooKeeperServer, program, wait_until};

use crate::daemon_support::{Daemon, Host};

/// Starts a node in the host's namespace. Only the one with slots has an interface.
fn start(host: &Host, servers: &str, slots: Option<u32>) -> Daemon {
    let (name, number, interfaces) = match slots {
        Some(_) => ("edge", 6, "['eth0']"),
        None => ("plain", 8, "[]"),
    };
    let text = format!(
        "fleet = 'test'\ninterfaces = {interfaces}\nstate_dir = '{directory}/{name}'\n\
         management = [{{ ports = [22], from = ['198.18.0.0/16'] }}]\n\
         [node]\nid = '7b0e2c1e-4c1f-4c3e-9d55-0f6a3f1d2a0{number}'\nname = '{name}'\n\
         [admin]\nsocket = '{directory}/{name}.sock'\n[zookeeper]\nservers = '{servers}'\nsession_timeout = '4s'\n\
         [xdp]\nbpffs = '{directory}/bpf'\nlimit_slots = {slots}\n[http]\nlisten = '127.0.0.1:910{number}'\n\
         [grpc]\nlisten = '127.0.0.1:794{number}'\nadvertise = '127.0.0.1:794{number}'\n",
        directory = host.directory.path().display(),
        slots = slots.unwrap_or(2),
    );
    let config = host.path(&format!("{name}.toml"));
    fs::write(&config, text).unwrap();
    let command = host.command(&["--config", config.to_str().unwrap()]);
    host.start_logged(command, &format!("{name}.log"))
}

fn command(host: &Host, node: &str, words: &str) -> Command {
    let socket = host.path(&format!("{node}.sock"));
    let mut command = Command::new(program("weir"));
    command
        .current_dir(&host.directory)
        .env("WEIR_ADDRESS", format!("unix:{}", socket.display()))
        .args(words.split_whitespace());
    command
}

fn weir(host: &Host, node: &str, words: &str) -> Ran {
    Ran::of(&mut command(host, node, words))
}

#[track_caller]
fn wait_for_status(host: &Host, node: &str, code: i32, text: &str) {
    wait_until(
        &format!("the status has the code {code} and {text:?}"),
        || {
            let status = weir(host, node, "status");
            status.code == Some(code) && status.output.contains(text)
        },
    );
}

fn revision(host: &Host, node: &str) -> Option<u64> {
    let status = weir(host, node, "status --json").output;
    serde_json::from_str::<serde_json::Value>(&status).ok()?["policy_version"].as_u64()
}

/// Writes `limits.toml` with this number of limits.
fn write_limits(host: &Host, count: u32, rate: u32) {
    let tables = (0..count).map(|number| {
        format!("[[limit]]\nname = 'port-{number}'\nproto = 'udp'\nports = [{}]\nper = {{}}\nrate = '{rate} packets/s'\n", 5_000 + number)
    });
    let text = format!("version = 2\n{}", String::from_iter(tables));
    fs::write(host.path("limits.toml"), text).unwrap();
}

#[test]
fn a_file_needs_room_on_every_running_member() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let host = Host::new();
    let servers = host.forward(&zookeeper.connect_string());
    let _plain = start(&host, &servers, None);
    wait_for_status(&host, "plain", 0, "plain");
    let run = |words| weir(&host, "plain", words);
    write_limits(&host, 7, 1_000);
    run("apply limits.toml").expect(0, &["revision 1"]);
    run("backup backup.json").text();
    write_limits(&host, 6, 1_000);
    run("apply limits.toml").expect(0, &["revision 2"]);

    // A host that joins with too few slots withdraws nothing, and more slots are the remedy.
    let edge = start(&host, &servers, Some(8));
    let problem = "edge (`limit_slots = 8`) cannot hold the 6 limits of revision 2";
    wait_for_status(&host, "plain", 1, problem);
    wait_for_status(&host, "edge", 1, problem);
    assert_eq!(revision(&host, "plain"), Some(2));
    edge.signal(libc::SIGTERM);
    edge.ended();
    let _edge = start(&host, &servers, Some(12));
    wait_until("the host has the revision", || {
        revision(&host, "edge") == Some(2)
    });
    wait_for_status(&host, "plain", 0, "edge");

    let refusal = "edge (`limit_slots = 12`) cannot hold the";
    write_limits(&host, 7, 1_000);
    for words in [
        "apply limits.toml",
        "diff limits.toml",
        "rollback",
        "restore backup.json --force",
    ] {
        run(words).fails_with(refusal);
    }
    // Each changed limit has a copy in the second arm.
    write_limits(&host, 6, 2_000);
    run("apply limits.toml --to 10%").fails_with(refusal);
    run("apply limits.toml").expect(0, &["revision 3"]);
    wait_until("the host has the revision", || {
        revision(&host, "edge") == Some(3)
    });
}

#[test]
fn a_trial_that_cuts_zookeeper_off_ends() {
    const KEPT: &str = "version = 2\n[[limit]]\nname = 'web'\nproto = 'tcp'\nports = [80]\nrate = '1k packets/s'\n";
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let host = Host::new();
    let servers = host.forward(&zookeeper.connect_string());
    let edge = start(&host, &servers, Some(16));
    wait_for_status(&host, "edge", 0, "edge");
    fs::write(host.path("limits.toml"), KEPT).unwrap();
    weir(&host, "edge", "apply limits.toml").expect(0, &["revision 1"]);

    let closed = format!("{KEPT}[[limit]]\nname = 'all'\nblock = true\n");
    fs::write(host.path("limits.toml"), closed).unwrap();
    let mut apply = command(&host, "edge", "apply limits.toml --confirm-within 6s");
    let _apply = Process::spawn(&mut apply, &host.path("apply.log"));
    edge.wait_for_log("policy in force version=2");
    wait_for_status(&host, "edge", 1, "revision 2 will be rolled back in");

    // The pause keeps the result away until the test has seen the state without one. A restart does not lose the trial.
    zookeeper.pause().unwrap();
    drop(edge);
    let edge = start(&host, &servers, Some(16));
    wait_for_status(&host, "edge", 1, "the trial of revision 2 has ended");
    assert_eq!(host.flood(20), 0, "all other traffic is still blocked");

    zookeeper.resume().unwrap();
    wait_until("the rollback is in force", || {
        revision(&host, "edge") == Some(3)
    });
    assert_eq!(host.flood(20), 20);
    wait_for_status(&host, "edge", 0, "web");
    edge.wait_for_log("limits apply to the fleet's own traffic as before");
    let explained = weir(
        &host,
        "edge",
        &format!("explain {}", servers.split(':').next().unwrap()),
    );
    assert!(!explained.text().contains("the fleet's ports"));
}

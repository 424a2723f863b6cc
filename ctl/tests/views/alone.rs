//! The views of a gate without a node.

use std::fs;

use weir_testkit::{Browser, Gate, GateLauncher, Process, Ran, Shop, wait_until};

use super::scene;
use crate::top::Tmux;

#[test]
fn a_gate_alone_shows_who_is_refused_and_which_route_fails() {
    let shop = Shop::start();
    let requests = scene::requests_file(&shop);
    let gate = Gate::alone(&requests, GateLauncher::trust_loopback);
    let weir = |arguments: &[&str]| gate.weir(arguments);
    let url = format!("http://{}/requests", gate.admin);
    wait_until("the gate prints its console", || {
        gate.process.log().contains(&url)
    });
    let mut browser = Browser::start();
    browser.looks(1440, 1400, "dark");
    browser.open(&url);
    browser.shows("No client was over its limit.");
    browser.picture("alone-idle");

    scene::add_customer(&weir, &["--file", "edge.toml"]);
    scene::send(&[gate.proxy], &weir, &gate.path(""));
    // The page has opened with totals, and keeps them under traffic.
    browser.shows("Requests\n115\n");
    fs::write(gate.path("edge.toml"), scene::changed(&requests)).unwrap();
    scene::check_commands(&weir);
    Ran::of(&mut weir(&["status"])).expect(
        0,
        &["a gate without a fleet", "\norders ", "\neach-client "],
    );
    let socket = gate.path("weir-gate.sock");
    let top = Tmux::at(socket.to_str().unwrap(), "gate", (80, 24), "top");
    top.screen(|screen| {
        ["each-network", "orders", "192.0.2.70", "80 %"]
            .iter()
            .all(|text| screen.contains(text))
    });
    top.press(&["t", "/", "sto"]);
    top.screen(|screen| screen.contains("stock") && !screen.contains("orders"));
    scene::check_numbers(&mut browser, gate.admin, &shop);
    scene::check_pages(&mut browser, gate.admin, "alone");
}

#[test]
fn tail_prints_refused_calls_also_if_the_user_has_no_directory() {
    let requests = "version = 2\n[[action]]\nname = 'sms'\n\
        [[limit]]\nname = 'daily'\nactions = ['sms']\nper = ['customer']\nrate = '1 requests/day'\n";
    let mut gate = Gate::alone(requests, |launcher| {
        launcher.set_variable("XDG_RUNTIME_DIR", "/nonexistent")
    });
    // A service manager has made the state directory before the start.
    gate.restart();
    let weir = |gate: &Gate, arguments: &[&str]| {
        gate.weir(&[&["--address", "unix:state/weir-gate.sock"], arguments].concat())
    };
    let mut tail = Process::spawn(
        &mut weir(&gate, &["tail", "--count", "1"]),
        &gate.path("tail"),
    );
    wait_until("`weir tail` runs", || tail.log().contains("waiting"));
    gate.restart();
    wait_until("it names the gap", || {
        tail.log().contains("a gate has begun to report")
    });
    let call = format!(
        r#"{{"action":"sms","customer":"a\nb {}"}}"#,
        "x".repeat(200)
    );
    let url = format!("http://{}/v1/take", gate.http);
    Ran::of(std::process::Command::new("curl").args([
        "-s",
        "--noproxy",
        "*",
        "--json",
        &call,
        &url,
        &url,
    ]))
    .text();
    assert!(tail.wait().success());
    assert!(
        tail.log()
            .contains(r#"call over_limit limit=daily action=sms customer="a\nb xx"#)
    );
    Ran::of(&mut weir(&gate, &["limits", "--top"])).expect(0, &[r"a\nb xx", "x…"]);
}

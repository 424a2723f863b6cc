//! The views of three hosts.

use std::fs;

use weir_testkit::{Browser, Fleet, GateLauncher, Ran, Shop, wait_until};

use super::scene;

#[test]
fn a_fleet_adds_up_its_gates_and_keeps_their_history() {
    let shop = Shop::start();
    // An elastic limit admits more if its owner replies late.
    let requests =
        scene::requests_file(&shop).replace("[[limit]]", "[[limit]]\npromise = 'strict'");
    let mut fleet = Fleet::start(&requests, GateLauncher::trust_loopback);
    let node = &fleet.nodes[0];
    let weir = |arguments: &[&str]| node.weir(arguments);
    let apply = |text: &str| {
        fs::write(node.path("next.toml"), text).unwrap();
        Ran::of(weir(&["apply"]).arg(node.path("next.toml"))).text();
    };
    let mut browser = Browser::start();
    browser.looks(1440, 1400, "light");
    scene::add_customer(&weir, &[]);
    Ran::of(&mut weir(&[
        "ban",
        "198.51.100.0/24",
        "203.0.113.9",
        "--for",
        "1h",
        "--reason",
        "<b>scraper",
    ]))
    .text();
    for rate in [1, 2] {
        apply(&format!(
            "version = 2\n[[limit]]\nname = 'dns'\nproto = 'udp'\nports = [53]\nrate = '{rate}k packets/s'\n"
        ));
    }
    scene::send(
        &fleet.gates.each_ref().map(|gate| gate.proxy),
        &weir,
        &node.path(""),
    );
    apply(&scene::changed(&requests));
    scene::check_commands(&weir);
    scene::check_numbers(&mut browser, node.http, &shop);
    scene::check_pages(&mut browser, node.http, "fleet");

    browser.open(&format!("http://{}/", node.http));
    browser.until("document.querySelector('nav [aria-current]').textContent === 'Packets'");
    browser.shows("The service stock has a failing endpoint: connection refused.");
    browser.open(&format!("http://{}/changes", node.http));
    for text in [
        "Packet limits file, revision 2",
        "+ dns",
        "rate: 1000 packets/s → 2000 packets/s",
        "+ route orders",
        "request_headers.set: (hidden)",
    ] {
        browser.shows(text);
    }
    browser.open(&format!("http://{}/bans?q=198.51.100.77", node.http));
    browser.shows("<b>scraper");
    assert_eq!(browser.table("Bans").len(), 1);
    browser.picture("fleet-bans");

    // One gate has had the request of `stock`. Every node shows it, even after the end of all gates.
    let leader =
        Ran::of(&mut weir(&["top", "--json", "--ticks", "1"])).json()["leader"]["name"].clone();
    fleet.gates.iter_mut().for_each(|gate| gate.process.kill());
    for node in &fleet.nodes {
        wait_until("the history has the failure", || {
            scene::history(node.http, "route/stock")["subjects"]["route/stock"]["outcomes"]["failed"].is_array()
        });
    }
    let leader = (0..3)
        .find(|index| leader == format!("node-{}", index + 1))
        .unwrap();
    let history = |fleet: &Fleet| scene::history(fleet.nodes[(leader + 1) % 3].http, "all");
    let changes = |fleet: &Fleet| {
        history(fleet)["marks"]
            .to_string()
            .matches("leader: ")
            .count()
    };
    let before = changes(&fleet);
    fleet.nodes[leader].kill();
    wait_until("the change of leader is marked", || {
        changes(&fleet) > before && history(&fleet)["missing_hosts"] == 1
    });
}

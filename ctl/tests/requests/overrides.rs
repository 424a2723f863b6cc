//! `weir customer`, on a gate alone and in a fleet.

use std::fs;

use serde_json::json;
use weir_testkit::{Gate, Node, Options, Ran, Znodes, ZooKeeperServer, wait_until};

use super::{
    actions::{ask, take},
    recovery::has_saved,
    support::{
        Answers as _, Client, add_key, document, gate_alone, gate_beside, lone_node, service, weir,
        weir_in, with_file,
    },
};

/// Returns a file whose route `/closed` marks requests with their plan.
pub(super) fn file() -> String {
    document(service(), "1").replace("{customer}", "plan:{plan}")
        + "[[route]]\nname = 'export'\npath = '/export'\nservice = 'echo'\nauth = 'partners'\n\
           [[action]]\nname = 'sms'\n\
           [[limit]]\nname = 'exports'\nroutes = 'export'\nactions = 'sms'\nper = 'customer'\n\
           quota = '2 requests/month'\nplans.gold = '5 requests/month'\n"
}

/// Runs the commands of a customer's life. `customer` runs `weir customer` with further words.
fn change_and_observe(gate: &Gate, key: &str, customer: impl Fn(&str) -> Ran) {
    let exports = || {
        let mut client = Client::connect(gate.proxy).unwrap();
        (0..20)
            .take_while(|_| client.get("/export", key).unwrap() == "200")
            .count()
    };
    let shows = |text: &str| {
        wait_until(text, || {
            customer("show partners/acme").output.contains(text)
        })
    };
    gate.answers("/closed", key, "200 plan:");
    assert_eq!(exports(), 2);
    shows("no plan (from its API keys)");

    customer("set partners/acme --plan gold").expect(0, &["partners/acme: plan gold"]);
    gate.answers("/closed", key, "200 plan:gold");
    assert_eq!(exports(), 3);

    customer("set partners/acme --limit exports=9requests/month --for 30day --reason 4711").text();
    shows("override, 29 days left");
    assert!(take(gate, "sms customer=partners/acme"));
    customer("set partners/acme --suspend").text();
    gate.answers("/closed", key, "403");
    assert!(exports() == 0 && !take(gate, "sms customer=partners/acme"));
    let shown = customer("show partners/acme --json").json();
    assert_eq!(
        json!([shown["suspended"], shown["limits"][0]["used"]]),
        json!([true, 6])
    );
    customer("list").expect(
        0,
        &[
            "plan gold",
            "suspended",
            "exports = 9 requests/month",
            "4711",
        ],
    );

    customer("unset partners/acme --suspend --plan").text();
    gate.answers("/closed", key, "200 plan:");
    assert_eq!(exports(), 3);
    customer("set partners/acme --limit exports=unlimited").text();
    shows("unlimited");
    assert_eq!(exports(), 20);
    customer("unset partners/acme --all").text();
    shows("2 requests/month  9");

    for (words, code, expected) in [
        (
            "set partners/acme --plan gould",
            1,
            "did you mean \"gold\"?",
        ),
        (
            "set partners/acme --suspend --limit export=unlimited --json",
            1,
            "\"ok\":false",
        ),
        (
            &format!("set partners/acme --suspend --reason {}", "x".repeat(65)),
            1,
            "at most 64 bytes",
        ),
        ("set partners/acme", 2, "--plan"),
        (
            "unset partners/acme --limit export",
            1,
            "did you mean \"exports\"?",
        ),
        ("unset partners/acme --plan", 0, "nothing was changed"),
        ("show partner/acme", 1, "did you mean \"partners\"?"),
        ("show partners/new --plan gold", 0, "5 requests/month"),
        ("list", 0, "no overrides"),
    ] {
        customer(words).expect(code, &[expected]);
    }
}

#[test]
fn a_gate_alone_follows_its_file_and_ends_overrides_by_its_clock() {
    let gate = gate_alone(&file());
    let key = ask(&gate, "key --file edge.toml add partners acme").text();
    let key = key.trim();
    let customer = |words: &str| ask(&gate, &format!("customer --file edge.toml {words}"));
    change_and_observe(&gate, key, customer);

    customer("set partners/acme --suspend").text();
    gate.answers("/closed", key, "403");
    ask(
        &gate,
        "explain GET http://a/closed --customer partners/acme",
    )
    .expect(0, &["403 Forbidden (suspended)"]);
    customer("set partners/acme --suspend --for 2s").expect(0, &["does not return"]);
    gate.answers("/closed", key, "200 plan:");

    customer("set org/12 --suspend").expect(0, &["only in the calls of actions"]);
    wait_until("the gate has the override", || {
        customer("show org/12").output.contains("suspended")
    });
    assert!(!take(&gate, "sms customer=org/12"));
    fs::write(
        gate.path("other.toml"),
        file().replace("exports", "imports"),
    )
    .unwrap();
    ask(&gate, "customer --file other.toml show partners/acme")
        .fails_with("has other limits than other.toml");

    for (line, cause) in [
        (
            r#"{"customer":"partners/acme ","suspended":true}"#,
            "begins or ends with a blank",
        ),
        (
            r#"{"customer":"a","suspended":true,"ends_at_ms":1801094400}"#,
            "not seconds",
        ),
    ] {
        fs::write(gate.path("edge.customers"), line).unwrap();
        customer("list").fails_with(cause);
    }
    fs::write(gate.path("edge.customers"), "{}").unwrap();
    customer("list").fails_with("edge.customers: missing field `customer` at line 1");
}

#[test]
fn overrides_reach_other_hosts_and_outlast_documents_nodes_and_zookeeper() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [first, mut second] = Node::fleet(&zookeeper.connect_string());
    let file = file();
    with_file(&first, "apply -", &file).text();
    let key = add_key(&first, "acme");
    let mut gate = gate_beside(&second);
    wait_until("the gate counts", || {
        weir(&first, "customer show partners/acme --json")
            .output
            .contains("\"used\":0")
    });
    change_and_observe(&gate, &key, |words| {
        weir(&first, &format!("customer {words}"))
    });

    weir(
        &first,
        "customer set partners/acme --plan gold --limit exports=9requests/month",
    )
    .text();
    gate.answers("/closed", &key, "200 plan:gold");
    let other = file.replace("gold", "silver").replace("month", "day");
    with_file(&first, "diff -", &other).expect(0, &["2 overrides no longer fit"]);
    with_file(&first, "apply - --force", &other).text();
    gate.answers("/closed", &key, "200 plan:");
    weir(&first, "customer list").expect(0, &["ada@", "no limit has this plan", "another period"]);
    weir(&first, "rollback --document requests").text();
    gate.answers("/closed", &key, "200 plan:gold");

    weir(&first, "customer set partners/acme --suspend").text();
    has_saved(&second, "suspended", "silver");
    let znodes = Znodes::connect(&zookeeper.connect_string());
    znodes.delete(&["/customers"]);
    wait_until("the table is stored again", || {
        !znodes.children("/customers").is_empty()
    });
    let backup = weir(&first, "backup -").text();
    let restored = lone_node(&zookeeper, "/restored");
    with_file(&restored, "restore -", &backup).expect(0, &["3 overrides"]);
    weir(&restored, "customer list").expect(0, &["suspended", "exports = 9"]);

    let saved = gate.path("state/requests");
    wait_until("the gate has saved the suspension", || {
        String::from_utf8_lossy(&fs::read(&saved).unwrap()).contains("suspended")
    });
    zookeeper.kill();
    second.kill();
    gate.restart_without_waiting();
    gate.answers("/closed", &key, "403");
    gate.process.kill();
    fs::remove_file(saved).unwrap();
    second.restart();
    gate.restart_without_waiting();
    gate.answers("/closed", &key, "403");
    weir(&second, "customer list").expect(0, &["suspended", "may be outdated"]);
    wait_until("a count without an owner is unknown", || {
        weir(&second, "customer show partners/acme")
            .output
            .contains("unknown")
    });
}

#[test]
fn concurrent_commands_lose_no_override_of_a_file() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("edge.toml"), file()).unwrap();
    let customer = |words: &str| {
        weir_in(
            directory.path(),
            &format!("customer --file edge.toml {words}"),
        )
    };
    std::thread::scope(|scope| {
        for number in 0..8 {
            scope.spawn(move || customer(&format!("set partners/{number} --suspend")).text());
        }
    });
    assert_eq!(
        customer("list --json").json()["overrides"]
            .as_array()
            .unwrap()
            .len(),
        8
    );
}

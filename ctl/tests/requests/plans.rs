//! The plan `default`, the start of a customer's month, unusual names, and the warnings about plans.

use std::{fs, path::Path};

use serde_json::json;
use tokio::runtime::Runtime;
use tonic::{
    Code,
    transport::{Channel, Endpoint},
};
use weir_proto::admin::v1::{SetOverridesRequest, requests_client::RequestsClient};
use weir_testkit::{Node, Options, Znodes, ZooKeeperServer, wait_until};

use super::{
    actions::{ask, take},
    overrides::file,
    support::{Answers as _, Client, gate_alone, gate_beside, lone_node, weir, weir_in, with_file},
};

pub(super) fn channel(runtime: &Runtime, socket: &Path) -> Channel {
    let endpoint = Endpoint::from_shared(format!("unix:{}", socket.display())).unwrap();
    runtime.block_on(endpoint.connect()).unwrap()
}

#[test]
fn the_plan_default_selects_the_own_numbers_unless_the_file_has_it() {
    let file = file();
    let gate = gate_alone(&file);
    let run = |words: &str| ask(&gate, &format!("{words} --file edge.toml"));
    let key = run("key add partners acme --plan gold").text();
    let key = key.trim();
    gate.answers("/closed", key, "200 plan:gold");
    run("customer set partners/acme --plan free").fails_with("\"default\" selects");
    assert_eq!(run("customer set partners/acme --plan default").errors, "");
    gate.answers("/closed", key, "200 plan:");
    assert_eq!(Client::connect(gate.proxy).unwrap().left("/export", key), 1);
    assert_eq!(
        [(); 2].map(|()| take(&gate, "sms customer=partners/acme plan=gold")),
        [true, false]
    );
    run("customer show partners/acme").expect(0, &["plan default (override", "2 requests/month"]);
    assert!(run("key add partners new --plan default --json").json()["plan"].is_null());

    fs::write(gate.path("edge.toml"), file.replace("gold", "default")).unwrap();
    gate.answers("/closed", key, "200 plan:default");
    assert!(take(&gate, "sms customer=partners/acme"));
}

#[test]
fn keys_and_overrides_are_compared_with_the_file() {
    let file = file();
    let gate = gate_alone(&file);
    let run = |words: &str| ask(&gate, &format!("{words} --file edge.toml"));
    run("key add partners acme --plan gold").text();
    let misspelt = "\"partners/Acme\" has no API key; did you mean \"partners/acme\"?";
    run("customer set partners/Acme --plan gold").expect(0, &[misspelt]);
    run("customer set acme --suspend").expect(0, &["did you mean \"partners/acme\"?"]);
    assert_eq!(run("key list").errors, "");

    fs::write(gate.path("edge.toml"), file.replace("gold", "premium")).unwrap();
    let lost = "1 API key gets the limits' own numbers, since no limit has the plan";
    let ignored = "1 override no longer fits";
    run("key list").expect(0, &[lost, "\"gold\""]);
    ask(&gate, "check edge.toml").expect(0, &[lost, ignored, misspelt]);
    wait_until("the gate warns", || {
        [lost, ignored]
            .iter()
            .all(|text| gate.process.log().contains(text))
    });
    fs::write(gate.path("edge.toml"), file.replace("partners", "clients")).unwrap();
    run("key list").expect(0, &["1 API key gets 401"]);
}

#[test]
fn check_shows_a_minimum_and_names_its_misspelt_plan() {
    let directory = tempfile::tempdir().unwrap();
    let check = |plan: &str| {
        let limit = format!(
            "[[limit]]\nname = 'all'\nrate = '100 requests/s'\nminimum = {{ per = 'customer', part = '5%', plans.{plan} = '30%' }}"
        );
        fs::write(directory.path().join("edge.toml"), file() + &limit).unwrap();
        weir_in(directory.path(), "check edge.toml")
    };
    check("gould").expect(
        0,
        &[
            "only a minimum names the plan \"gould\"",
            "did you mean \"gold\"?",
        ],
    );
    let right = check("gold").text();
    assert!(
        right.contains("all: minimum of 5% per customer, gold: 30%")
            && !right.contains("only a minimum"),
        "{right}"
    );
}

#[test]
fn every_customer_of_a_call_can_get_an_override() {
    let gate = gate_alone(&file());
    let run = |words: &str| ask(&gate, &format!("customer --file edge.toml {words}"));
    run("set partner/7 --suspend").fails_with("--verbatim");
    for name in [
        "Acme,Inc.",
        "partners/a,b",
        "\ttab",
        "a\u{1b}[2J\nb",
        &"x".repeat(8_000),
        "partner/7",
    ] {
        assert!(take(&gate, &format!("sms customer={name}")));
        wait_until("the call is shown", || {
            run(&format!("show {name} --json"))
                .output
                .contains("\"used\":1")
        });
        let option = if name == "partner/7" {
            " --verbatim"
        } else {
            ""
        };
        assert!(
            !run(&format!("set {name} --suspend{option}"))
                .text()
                .contains('\u{1b}')
        );
        wait_until("the gate has the override", || {
            run(&format!("show {name}")).output.contains("suspended")
        });
        assert!(!take(&gate, &format!("sms customer={name}")));
        run(&format!("unset {name} --all")).expect(0, &["no longer suspended"]);
    }
    run(&format!("set {} --suspend", "x".repeat(20_000))).fails_with("16384 bytes");
}

#[test]
fn a_gate_alone_tells_a_billing_system_that_it_has_no_fleet() {
    let gate = gate_alone(&file());
    wait_until("the gate has its socket", || {
        ask(&gate, "customer show partners/acme").code == Some(0)
    });
    let runtime = Runtime::new().unwrap();
    let mut client = RequestsClient::new(channel(&runtime, &gate.path("weir-gate.sock")));
    let status = runtime
        .block_on(client.set_overrides(SetOverridesRequest::default()))
        .unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
    assert!(
        status.message().contains("weir customer --file"),
        "{status}"
    );
}

#[test]
fn the_start_of_a_month_reaches_only_hosts_that_read_it() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [first, mut second] = Node::fleet(&zookeeper.connect_string());
    let znodes = Znodes::connect(&zookeeper.connect_string());
    let file = file();
    with_file(&first, "apply -", &file).text();
    weir(&first, "key add partners acme --plan gold").text();
    let set = |words: &str| weir(&first, &format!("customer set partners/acme {words}"));
    assert_eq!(set("--suspend").errors, "");
    with_file(&first, "diff -", &file.replace("gold", "premium"))
        .expect(0, &["1 API key gets the limits' own"]);
    assert_eq!(set("--month-starts 32").code, Some(2));

    second.kill();
    wait_until("the second node is gone", || {
        znodes.children("/live").len() == 1
    });
    set("--month-starts 17").expect(0, &["not running", "node-2"]);
    second.restart();
    let _gate = gate_beside(&second);
    wait_until("the gate has it", || {
        weir(&second, "customer show partners/acme")
            .output
            .contains("months from day 17")
    });
    let shown = weir(&second, "customer show partners/acme --json").json();
    assert_eq!(
        json!([shown["month_starts"], shown["overrides"][0]["month_starts"]]),
        json!([17, 17])
    );
    let backup = weir(&first, "backup -").text();
    let restored = lone_node(&zookeeper, "/restored");
    with_file(&restored, "restore -", &backup).text();
    weir(&restored, "customer list").expect(0, &["months from day 17"]);

    weir(&first, "customer unset partners/acme --month-starts")
        .expect(0, &["no longer months from day 17"]);
    set("--plan gold").text();
    weir(&first, "customer set partners/Acme --suspend").expect(0, &["has no API key"]);
}

#[test]
fn credits_are_shown_as_credits_and_stored_as_tokens() {
    let limit =
        "[[limit]]\nname = 'ai'\nactions = 'sms'\nper = 'customer'\nquota = '100 credits/month'";
    let gate = gate_alone(&(file() + limit));
    let run = |words: &str| ask(&gate, &format!("customer --file edge.toml {words}"));
    run("set a --limit ai=500credits/month").expect(0, &["ai = 500 credits/month"]);
    wait_until("the gate has the override", || {
        run("show a").output.matches("500 credits/month").count() == 2
    });
    let shown = run("show a --json").json();
    for one in [&shown["limits"][1], &shown["overrides"][0]] {
        assert_eq!(
            [&one["numbers"], &one["unit"]],
            ["500 tokens/month", "credits"]
        );
    }
    assert!(
        fs::read_to_string(gate.path("edge.customers"))
            .unwrap()
            .contains("500 tokens/month")
    );
    fs::write(gate.path("rows"), "customer,limit,quota\na,ai,500").unwrap();
    run("import rows").fails_with("which is \"100 credits/month\"");
}

#[test]
fn the_first_extended_row_of_a_file_names_the_release_that_its_gates_need() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("edge.toml"), file()).unwrap();
    fs::write(directory.path().join("rows"), "customer,month_starts\nb,3").unwrap();
    let run = |words: &str| {
        weir_in(
            directory.path(),
            &format!("customer --file edge.toml {words}"),
        )
    };
    run("set a --month-starts 17th").expect(2, &["a number from 1 to 31"]);
    for words in ["set a --month-starts 17", "import rows"] {
        run(words).text();
    }
}

//! `--region`, the commands that go to the source, and the screens of a world.

use std::process::Command;

use serde_json::{Value, json};
use tonic::{Code, Request, transport::Endpoint};
use weir_proto::admin::v1::{StatusRequest, admin_client::AdminClient};
use weir_testkit::{Ran, World, program, wait_until};
use weir_tls::{Credentials, Expected, Security, TlsFiles};

use crate::{
    requests::actions::take,
    support::{Daemon, LIMITS},
};

const REQUESTS: &str = r#"version = 2
auth = [{ name = "partners", api_keys = {} }]
route = [{ name = "api", path = "/api", auth = "partners", respond.status = 200 }]
action = [{ name = "sms" }]
limit = [
  { name = "all", actions = "sms", per = "customer", rate = "100 requests/day", burst = "100 requests", promise = "strict", scope = "world" },
  { name = "local", actions = "sms", per = "customer", rate = "500 requests/day" },
]"#;

fn run(mut weir: Command, words: &str, input: &str) -> Ran {
    weir.args(words.split(' ')).env("USER", "bob");
    Ran::with_input(weir, input)
}

/// Runs `weir` at the newest node of a region, with a file as `-`.
fn with_file(world: &World, region: &str, words: &str, file: &str) -> Ran {
    run(world.nodes(region).last().unwrap().weir(&[]), words, file)
}

fn weir(world: &World, region: &str, words: &str) -> Ran {
    with_file(world, region, words, "")
}

/// Returns the object of a command that may have failed.
fn object(ran: &Ran) -> Value {
    serde_json::from_str(&ran.output).unwrap()
}

fn column(rows: &Value, key: &str) -> Value {
    rows.as_array()
        .unwrap()
        .iter()
        .map(|row| row[key].clone())
        .collect()
}

fn cut(world: &World, region: &str, seen_from: &str) {
    world.cut(region);
    wait_until("the link is down", || {
        let status = world.weir(seen_from, &["status"]);
        status
            .output
            .contains(&format!("region {region}: it is unreachable"))
    });
}

#[test]
fn a_daemon_without_a_fleet_performs_no_command_for_a_region() {
    let daemon = Daemon::start();
    for words in [
        "apply -",
        "status",
        "limits",
        "history",
        "top --json --ticks 1",
        "bans",
        "ban 192.0.2.1 --for 1h",
        "unban 192.0.2.1",
        "key list",
        "explain 192.0.2.1",
    ] {
        run(daemon.weir(&["--region", "eu"]), words, LIMITS)
            .fails_with("--region needs a node of a fleet");
    }
    assert_eq!(daemon.applied(), None);
    for (words, expected) in [
        ("--region eu locks", "bound to its host"),
        (
            "--region eu key list --file edge.toml",
            "files of this host",
        ),
        ("--region EU status", "lower-case"),
        ("apply - --force --leave", "only for a regions file"),
    ] {
        run(daemon.weir(&[]), words, LIMITS).expect(2, &[expected]);
    }
    let file = "version = 1\nsource = 'us'\n[[region]]\nname = 'us'\nportion = '50%'\nnodes = ['127.0.0.1:1']\n\
                [[region]]\nname = 'eu'\nportion = '50%'\nnodes = ['127.0.0.1:2']\n";
    run(daemon.weir(&[]), "diff -", file).fails_with("regions need a fleet");
    run(daemon.weir(&[]), "apply - --to 10%", file).fails_with("leave out --to");
    run(daemon.weir(&[]), "apply - --confirm-within 5s", file).expect(2, &["no trial"]);
    run(daemon.weir(&[]), "apply -", &file.replace("50%", "49.5%"))
        .expect(1, &[":5:", "nothing was applied"]);
}

#[test]
fn commands_run_in_the_source_or_in_the_named_region() {
    let mut world = World::unjoined_with_certificates();
    check_joining(&world);
    world.add_node("eu");
    wait_until("a named member of another region answers", || {
        let ran = weir(&world, "us", "status --region eu --node eu-2 --json");
        serde_json::from_str(&ran.output)
            .is_ok_and(|status: Value| status["node"]["name"] == "eu-2")
    });
    check_revisions(&world);
    check_records(&world);
    check_roles(&world);
    check_metadata(&world);
    check_without_source(&world);
}

fn check_joining(world: &World) {
    assert!(
        object(&weir(world, "eu", "status --region eu --json"))
            .get("regions")
            .is_none()
    );
    weir(world, "eu", "status --region us").fails_with("belongs to no world");
    let file = world.file("us", &World::PORTIONS);
    with_file(world, "us", "diff -", &file).expect(0, &["dry run"]);
    with_file(world, "us", "apply -", &file).expect(0, &["has not joined"]);
    wait_until("the source has no problem", || {
        weir(world, "us", "status").output.contains("ok, source")
    });
    weir(world, "us", "status").fails_with("region eu: it has not joined");
    with_file(world, "eu", "apply -", &file).text();
    assert_eq!(
        with_file(world, "ap", "apply - --json", &file).json()["ok"],
        true
    );
    world.wait_until_settled();
    let mut status = Value::Null;
    wait_until("the world has no problem", || {
        let ran = weir(world, "eu", "status --json");
        status = serde_json::from_str(&ran.output).unwrap_or_default();
        ran.code == Some(0)
    });
    let regions = &status["regions"];
    assert_eq!(column(regions, "portion"), json!([40, 35, 25]));
    assert_eq!(column(regions, "link"), json!(["up", "here", "up"]));
    assert_eq!(column(regions, "state"), json!(["ok, source", "ok", "ok"]));
    assert_eq!(
        object(&weir(world, "eu", "status --region ap --json"))["node"]["name"],
        "ap-1"
    );
    weir(world, "eu", "status --region mars").fails_with("expected one of us, eu, ap");
}

fn check_revisions(world: &World) {
    let at_eu = |words, rate| with_file(world, "eu", words, &LIMITS.replace("30k", rate));
    at_eu("apply -", "30k").expect(0, &["revision 1 is"]);
    at_eu("apply - --region us", "31k").fails_with("us is the source");
    at_eu("rollback --region us", "").fails_with("us is the source");
    at_eu("diff - --region us", "31k").expect(0, &["revision 1 stays"]);
    at_eu("apply - --region eu --confirm-within 1h", "32k")
        .expect(0, &["`weir --region eu confirm`"]);
    let hint = "`weir --region eu confirm`";
    with_file(world, "ap", "apply - --region eu", LIMITS)
        .expect(1, &[hint, "`weir --region eu rollback`"]);
    for (region, words) in [("ap", "status --region eu"), ("eu", "status")] {
        wait_until("the trial is shown", || {
            weir(world, region, words).output.contains(hint)
        });
    }
    weir(world, "ap", "confirm 2 --region eu").text();
    wait_until("the other document is reported", || {
        world.weir("us", &["status"]).output.contains("own file")
    });
    at_eu("status", "").expect(1, &["region eu: ", "are those of eu"]);
    at_eu("diff -", "30k").expect(0, &["no limit changes"]);
    at_eu("apply - --expected-version 1 --confirm-within 1h", "33k").expect(0, &["revision 2 is"]);
    wait_until("a copied trial is confirmed at the source", || {
        weir(world, "us", "status --region ap")
            .output
            .contains("unless `weir confirm` keeps it")
    });
    at_eu("confirm --region ap", "").expect(
        0,
        &["unless `weir confirm --document packets` keeps it in all regions"],
    );
    at_eu("confirm 2", "").text();
    at_eu("rollback 1", "").expect(0, &["revision 3 is"]);
    let history = at_eu("history --json", "").json();
    assert_eq!(history, weir(world, "us", "history --json").json());
    assert_eq!(history["versions"][0]["author"]["certified"], false);
    assert_eq!(
        at_eu("history --json --region eu", "").json()["versions"][0]["version"],
        4
    );
}

/// An import and a listing are streams.
fn check_records(world: &World) {
    with_file(world, "ap", "apply - --region us", REQUESTS).fails_with("us is the source");
    with_file(world, "ap", "apply -", REQUESTS).text();
    weir(world, "ap", "key add partners acme --region us").expect(0, &["current"]);
    weir(world, "us", "key list").expect(0, &["acme"]);
    weir(world, "us", "key add partners x --region ap").fails_with("leave out --region");
    let rows = String::from_iter((0..20).map(|number| format!("c{number},true\n")));
    let sheet = format!("customer,suspended\n{rows}");
    with_file(world, "eu", "customer import - --region ap", &sheet)
        .fails_with("leave out --region");
    with_file(world, "eu", "customer import -", &sheet).text();
    let listed = world.weir("ap", &["customer", "list", "--json"]).json();
    assert_eq!(listed["overrides"].as_array().unwrap().len(), 20);
}

fn check_roles(world: &World) {
    world.certify(&["operator", "ada", "--role", "operate"]);
    world.certify(&["operator", "rita", "--role", "read"]);
    let by = |name: &str, words| {
        let mut weir = Command::new(program("weir"));
        weir.env("WEIR_ADDRESS", format!("https://{}", world.node("ap").grpc))
            .env("WEIR_CA", world.path("ca.pem"))
            .env("WEIR_CERTIFICATE", world.path(&format!("{name}.pem")))
            .env("WEIR_KEY", world.path(&format!("{name}.key")));
        run(weir, words, &LIMITS.replace("30k", "40k"))
    };
    for reader in ["rita", &world.node("eu").id.to_string()] {
        by(reader, "diff -").text();
        for words in [
            "apply -",
            "apply - --region eu",
            "key add partners x",
            "drain eu-1 --region eu",
        ] {
            by(reader, words).fails_with("not allowed");
        }
    }
    by("ada", "apply -").text();
    let history = by("rita", "history --json").json();
    assert_eq!(
        history["versions"][0]["author"],
        json!({ "name": "ada", "certified": true })
    );
}

/// Only a node of the world can name an operator, and the key `weir-region` needs no special path.
#[tokio::main(flavor = "current_thread")]
async fn check_metadata(world: &World) {
    for (name, refusal) in [
        ("rita", Code::PermissionDenied),
        (&world.node("eu").id.to_string(), Code::FailedPrecondition),
    ] {
        let files = TlsFiles {
            ca: Some(world.path("ca.pem")),
            certificate: world.path(&format!("{name}.pem")),
            key: world.path(&format!("{name}.key")),
        };
        let security = Security::Tls(Credentials::load(files).unwrap());
        let endpoint = Endpoint::from_shared(format!("http://{}", world.node("us").grpc)).unwrap();
        let mut client = AdminClient::new(
            weir_tls::connect(&endpoint, &security, Expected::AnyNode)
                .await
                .unwrap(),
        );
        let mut status_with = async |key: &'static str, value: &str| {
            let mut request = Request::new(StatusRequest {});
            request.metadata_mut().insert(key, value.parse().unwrap());
            let reply = client.status(request).await.map_err(|status| status.code());
            reply.map(|reply| reply.into_inner().node.unwrap().name)
        };
        assert_eq!(
            status_with("weir-operator-role", "local").await,
            Err(refusal)
        );
        assert_eq!(
            status_with("weir-region", "a b").await,
            Err(Code::InvalidArgument)
        );
        assert_eq!(status_with("weir-region", "ap").await.unwrap(), "ap-1");
    }
}

fn check_without_source(world: &World) {
    cut(world, "us", "ap");
    weir(world, "ap", "status").expect(1, &["unreachable for", "2/2"]);
    for words in ["apply -", "history", "key revoke partners/acme"] {
        with_file(world, "ap", words, LIMITS).expect(1, &["us is unreachable", "--region ap"]);
    }
    weir(world, "ap", "key list").expect(0, &["acme", "the source us is unreachable"]);
    world
        .weir("ap", &["customer", "list"])
        .expect(0, &["c19", "the source us is unreachable"]);
    with_file(world, "ap", "apply - --region ap", LIMITS).text();
    weir(world, "ap", "rollback --region ap").text();
}

#[test]
fn worldwide_limits_are_summed_and_reset_in_all_regions() {
    let world = World::start();
    let at_eu = |words| weir(&world, "eu", words);
    world
        .apply(
            "us",
            &format!("{LIMITS}promise = \"strict\"\nscope = \"world\"\n"),
            &[],
        )
        .text();
    world.apply("us", REQUESTS, &[]).text();
    let mut gates = World::PORTIONS.map(|(name, _)| world.gate(name, |_| {}));
    for (gate, cost) in gates.iter_mut().zip([1, 2, 4]) {
        gate.wait_until_ready();
        wait_until("the call is allowed", || {
            take(gate, &format!("sms customer=acme cost={cost}"))
        });
    }
    for words in ["status", "limits --region eu"] {
        let page = at_eu(words).output;
        for note in [
            "35 %, which the table shows without loans",
            "worldwide: all; this region has 35 %",
        ] {
            assert!(page.contains(note), "{page}");
        }
    }
    let limits = &at_eu("limits --json").json()["world"];
    assert_eq!(limits["limits"][0]["rate"], 30_000.0);
    assert_eq!(
        column(&limits["limits"][0]["regions"], "portion"),
        json!([40, 35, 25])
    );
    assert_eq!(column(&limits["request_limits"], "name"), json!(["all"]));
    assert_eq!(limits["request_limits"][0]["admitted"]["total"], 3);
    for words in [
        "explain sms customer=acme --json",
        "customer show acme --json",
    ] {
        let sum = &at_eu(words).json()["world"]["limits"][0];
        assert_eq!(
            [&sum["capacity"], &sum["used"], &sum["remaining"]],
            [100, 7, 93]
        );
        assert_eq!(column(&sum["regions"], "used"), json!([1, 2, 4]));
    }
    let used = || at_eu("customer show acme --json").json()["world"]["limits"][0]["used"].take();
    assert!(
        at_eu("limits --region ap --json")
            .json()
            .get("world")
            .is_none()
    );
    at_eu("limits reset all acme --region us").expect(0, &["only the part of the region us"]);
    assert_eq!(used(), 6);

    cut(&world, "ap", "eu");
    for words in [
        "limits",
        "explain 192.0.2.1",
        "explain sms customer=acme",
        "customer show acme",
    ] {
        at_eu(words).expect(0, &["WORLDWIDE", "ap did not respond"]);
    }
    at_eu("limits reset local acme").text();
    at_eu("limits reset all acme").fails_with("the region ap has not confirmed");
    assert_eq!(
        column(
            &object(&at_eu("limits reset all acme --json"))["world"]["missing"],
            "name"
        ),
        json!(["ap"])
    );
    world.heal("ap");
    world.wait_until_settled();
    assert_eq!(used(), 4);
    at_eu("limits reset all acme").text();
    assert_eq!(used(), 0);
}

//! Fleets that differ from the source: by their data, their gates, and their distance.

use std::{io, net::TcpStream};

use tokio::runtime::Builder;
use tonic::transport::Endpoint;
use weir_proto::admin::v1::{StatusRequest, admin_client::AdminClient};
use weir_testkit::{DEADLINE, Gate, World, http, wait_until};
use weir_tls::{Credentials, Expected, Security, TlsFiles, connect_over};

use crate::requests::{
    actions::take,
    support::{add_key, weir, with_file},
};

const REQUESTS: &str = r#"version = 2
auth = [{ name = "partners", api_keys = {} }]
route = [{ name = "api", path = "/api", auth = "partners", respond.status = 200 }]
action = [{ name = "sms" }]
limit = [{ name = "all", actions = "sms", per = "customer", rate = "900 requests/day", burst = "900 requests", promise = "strict", scope = "world", reset = true }]
"#;

#[test]
fn a_fleet_with_other_data_and_gates_becomes_a_region() {
    let mut world = World::unjoined_with_certificates();
    let file = world.file("us", &World::PORTIONS);
    for region in ["us", "eu"] {
        world.apply(region, REQUESTS, &[]).text();
    }
    world.apply("us", &file, &[]).text();
    the_replaced_records_are_listed(&world, &file);
    world.apply("eu", &file, &["--force"]).text();
    world.apply("ap", &file, &[]).text();
    world.wait_until_settled();
    resets_need_only_the_regions_with_counters(&mut world);
    a_link_survives_a_stall_that_ends_other_connections(&world);
}

fn the_replaced_records_are_listed(world: &World, file: &str) {
    let eu = world.node("eu");
    let key = add_key(eu, "acme");
    let id = weir(eu, "key list --json").json()["keys"][0]["id"].take();
    let rows = String::from_iter((0..20).map(|number| format!("c{number},true\n")));
    with_file(
        eu,
        "customer import -",
        &format!("customer,suspended\n{rows}"),
    )
    .text();
    let refused = world.apply("eu", file, &[]);
    let listed_key = format!("1 API key ({} of \"acme\")", id.as_str().unwrap());
    refused.expect(
        1,
        &[
            &listed_key,
            "20 overrides (\"c",
            "(suspension) and 12 more)",
        ],
    );
    assert!(!refused.printed().contains(&key));
}

fn resets_need_only_the_regions_with_counters(world: &mut World) {
    let [us, eu] = ["us", "eu"]
        .map(|region| world.gate(region, |_| {}))
        .map(|mut gate| {
            gate.wait_until_ready();
            wait_until("the call is allowed", || take(&gate, "sms customer=acme"));
            gate
        });
    let by_operator = |world: &World| weir(world.node("us"), "limits reset all acme");
    let by_application = || {
        let body = r#"{"action": "sms", "customer": "acme"}"#;
        let mut connection = http::Connection::open(us.http, DEADLINE).unwrap();
        connection.post("/v1/reset", body).unwrap().status
    };
    wait_until("both resets succeed", || {
        by_operator(world).code == Some(0) && by_application() == 200
    });

    a_region_without_counters_asks_the_others(world, &us);

    let files = tempfile::tempdir().unwrap();
    let mut for_envoy = world.gate("ap", |gate| {
        for key in ["http.listen", "api.redis", "api.http"] {
            gate.remove(key);
        }
        gate.set_text("ratelimit.listen", "127.0.0.1:0");
        gate.set_path("ratelimit.files", files.path());
    });
    for_envoy.wait_until_ready();
    wait_until("a gate without a requests file is asked", || {
        weir(world.node("ap"), "explain sms customer=acme --region ap")
            .errors
            .contains("no requests file")
    });
    wait_until("it hinders no reset", || {
        by_operator(world).code == Some(0) && by_application() == 200
    });

    a_region_without_counters_asks_the_others(world, &us);

    let mut ap = Gate::beside(world.add_node("ap"), |_| {});
    ap.wait_until_ready();
    for _ in 0..2 {
        wait_until("the other gate gives the region its whole part", || {
            by_application() == 200 && take(&ap, "sms customer=acme cost=225")
        });
    }

    // The counters would return with the gate.
    drop(eu);
    by_operator(world).fails_with("the region eu has not confirmed");
    assert_eq!(by_application(), 503);
}

fn a_region_without_counters_asks_the_others(world: &World, us: &Gate) {
    let at_ap = |words| weir(world.node("ap"), words);
    assert!(take(us, "sms customer=acme cost=7"));
    at_ap("limits").expect(0, &["WORLDWIDE REQUEST LIMIT", "75 %"]);
    at_ap("explain sms customer=acme").expect(
        0,
        &[
            "the page is that of us",
            "WORLDWIDE LIMIT",
            "ap runs no gate for requests",
        ],
    );
    let used = || at_ap("customer show acme --json").json()["world"]["limits"][0]["used"].take();
    assert_eq!(used(), 7);
    at_ap("limits reset all acme").expect(0, &["limit all for acme", "us      reset"]);
    assert_eq!(used(), 0);
    at_ap("limits reset all").fails_with("no gate has confirmed the reset");
    at_ap("limits reset unknown acme").fails_with("a gate with --region");
}

fn a_link_survives_a_stall_that_ends_other_connections(world: &World) {
    let id = world.node("eu").id;
    let files = TlsFiles {
        ca: Some(world.path("ca.pem")),
        certificate: world.path(&format!("{id}.pem")),
        key: world.path(&format!("{id}.key")),
    };
    let security = Security::Tls(Credentials::load(files).unwrap());
    // Each client responds to pings only within `block_on` of its runtime.
    let open = |expected| {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let socket = TcpStream::connect(world.node("us").grpc).unwrap();
        socket.set_nonblocking(true).unwrap();
        let client = runtime.block_on(async {
            let stream = tokio::net::TcpStream::from_std(socket.try_clone().unwrap()).unwrap();
            let endpoint = Endpoint::from_static("http://us");
            let channel = connect_over(stream, &endpoint, &security, expected).await;
            let mut client = AdminClient::new(channel.unwrap());
            // This completes the handshake of HTTP/2, after which pings begin.
            let _ = client.status(StatusRequest {}).await;
            client
        });
        (runtime, socket, client)
    };
    let (runtime, _, mut link) = open(Expected::OtherRegion);
    let (_runtime, mut socket, _client) = open(Expected::AnyNode);
    wait_until("the later connection has ended", || {
        io::copy(&mut socket, &mut io::sink()).is_ok()
    });
    runtime.block_on(link.status(StatusRequest {})).unwrap();
}

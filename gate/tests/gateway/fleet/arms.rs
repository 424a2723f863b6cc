//! The arms of experiments in the gateway and in the rate limit service, and their counts.
//!
//! The cases share one fleet, so each also shows that experiments on other routes leave it alone.

use std::time::Duration;

use futures::StreamExt as _;
use http_body::Frame;
use http_body_util::StreamBody;
use serde_json::{Value, json};
use tonic::transport::Endpoint;
use weir_model::experiment::{SLOTS, text_slot};
use weir_ratelimit::wire::ratelimit::rate_limit_service_client::RateLimitServiceClient;

use super::hosts::EchoFleet;
use crate::gateway::support::{
    Backend, Body, Client, Received, answer, get, in_one_window,
    ratelimit::{limits, request},
    until,
};

const DAY_SECONDS: u64 = 86_400;
/// The routes. Each has the path of its name.
const ROUTES: [&str; 10] = [
    "layered", "keyed", "shared", "paid", "moved", "warm", "added", "same", "plain", "tried",
];
const LIMITS: &str = r#"
[[auth]]
name = "partners"
api_keys = { header = "x-api-key" }
[[limit]]
name = "keyed"
routes = ["keyed"]
per = ["address"]
quota = "2 requests/day"
[[limit]]
name = "shared"
routes = ["shared"]
per = ["address"]
quota = "2 requests/day"
[[limit]]
name = "paid"
routes = ["paid"]
per = ["customer"]
quota = "2 requests/day"
[[limit]]
name = "layered"
routes = ["layered"]
per = ["address"]
quota = "2 requests/day"
[[limit]]
name = "tried"
routes = ["tried"]
per = ["address"]
prefix = { v4 = 24 }
quota = "2 requests/day"
mode = "shadow"
[[limit]]
name = "warm"
routes = ["warm"]
per = ["address"]
quota = "2 requests/day"
"#;

const DESCRIPTORS: &str = "- {key: user, <2>}\n- {key: tenant, <2>}\n- {key: plan, value: free, <2>}\n\
                           - {key: plan, value: paid, descriptors: [{key: id, <2>}]}\n\
                           - {key: path, value: '/a*', share_threshold: true, <2>}";

struct Lab {
    fleet: EchoFleet<1>,
    document: String,
    _backends: [Backend; 2],
}

#[tokio::test(flavor = "multi_thread")]
async fn arms_get_their_limits_and_routes_and_are_counted() {
    in_one_window(DAY_SECONDS, async || {
        let lab = Lab::start().await;
        a_key_keeps_its_counter_through_start_and_end(&lab).await;
        arms_that_share_a_key_count_apart(&lab).await;
        a_customer_has_one_arm_from_all_addresses(&lab).await;
        an_arm_has_its_service_and_timeout(&lab).await;
        an_arm_enforces_a_shadow_limit_for_whole_networks(&lab).await;
        a_warm_up_treats_all_alike(&lab).await;
        a_layer_divides_one_limit_also_for_another_proxy(&lab).await;
        a_rollout_adds_and_removes_limits(&lab).await;
        descriptors_get_the_rate_of_their_arm(&lab).await;
        a_descriptor_without_the_unit_is_refused(&lab);
        outcomes_reach_the_leader(&lab).await;
        a_reload_changes_no_arm_and_the_log_names_it(&lab).await;
        the_service_of_an_arm_has_its_checks_and_no_forbidden_socket(&lab).await;
    })
    .await;
}

async fn a_key_keeps_its_counter_through_start_and_end(lab: &Lab) {
    let [now, new] = units("keyed", |number| format!("192.0.2.{number}"));
    let admitted =
        async |client: &str| lab.admitted("/keyed", &[("x-forwarded-for", client)]).await;
    for client in [&now, &new] {
        assert_eq!(
            lab.status("/keyed", &[("x-forwarded-for", client)]).await,
            200
        );
    }
    lab.experiment("keyed", "key", "", "limit.keyed.quota = '5 requests/day'")
        .await;
    assert_eq!([admitted(&now).await, admitted(&new).await], [1, 4]);
    let explained = lab.fleet.weir(
        0,
        &["explain", "GET", "http://a.test/keyed", "--client", &new],
    );
    assert_eq!(explained["experiments"], json!({"keyed": "new"}));
    let listed = explained["limits"].as_array().unwrap().iter();
    assert!(
        listed
            .map(|limit| &limit["allowance"])
            .eq(["5 requests/day"].iter())
    );

    lab.change(&["experiment", "stop", "keyed"]).await;
    assert_eq!([admitted(&now).await, admitted(&new).await], [0, 0]);
    lab.fleet.weir(0, &["limits", "reset", "keyed", &new]);
    assert_eq!(admitted(&new).await, 2);
}

async fn an_arm_enforces_a_shadow_limit_for_whole_networks(lab: &Lab) {
    let change = "limit.tried = { mode = 'enforce', except.headers.x-kind = ['monitor'] }";
    lab.experiment("tried", "key", "", change).await;
    let [now, new] = units("tried", |number| format!("10.0.{number}.0/24"));
    for (network, host, kind, expected) in [
        (&now, "1", "", MOST_REQUESTS),
        (&new, "1", "", 2),
        (&new, "2", "", 0),
        (&new, "2", "monitor", MOST_REQUESTS),
    ] {
        let headers = [
            ("x-forwarded-for", &*network.replace("0/24", host)),
            ("x-kind", kind),
        ];
        assert_eq!(
            lab.admitted("/tried", &headers).await,
            expected,
            "{headers:?}"
        );
    }
    lab.change(&["experiment", "stop", "tried"]).await;
}

async fn arms_that_share_a_key_count_apart(lab: &Lab) {
    lab.experiment(
        "shared",
        "cookie:id",
        "",
        "limit.shared.quota = '5 requests/day'",
    )
    .await;
    let [now, new] =
        units("shared", |number| format!("user-{number}")).map(|id| format!("a=b; id={id}"));
    for _ in 0..2 {
        for (cookie, expected) in [(&*new, 5), (&now, 2), ("a=b", 2), ("id=", 0)] {
            assert_eq!(
                lab.admitted("/shared", &[("cookie", cookie)]).await,
                expected,
                "{cookie}"
            );
        }
        lab.fleet
            .weir(0, &["limits", "reset", "shared", "127.0.0.1"]);
    }
}

async fn a_customer_has_one_arm_from_all_addresses(lab: &Lab) {
    lab.experiment("paid", "key", "", "limit.paid.quota = '5 requests/day'")
        .await;
    let customers = units("paid", |number| format!("partners/customer-{number}"));
    for (customer, expected) in customers.iter().zip([2, 5]) {
        let (auth, name) = customer.split_once('/').unwrap();
        let added = lab.fleet.weir(0, &["key", "add", auth, name]);
        let key = ("x-api-key", added["key"].as_str().unwrap());
        until("the key works", async || {
            lab.status("/paid", &[key]).await == 200
        })
        .await;
        let other_address = ("x-forwarded-for", "192.0.2.1");
        assert_eq!(
            1 + lab.admitted("/paid", &[key, other_address]).await,
            expected
        );
    }
    assert_eq!(lab.status("/paid", &[]).await, 401);
}

async fn an_arm_has_its_service_and_timeout(lab: &Lab) {
    lab.experiment(
        "moved",
        "header:X-User",
        "",
        "route.moved = { to = 'v2', timeout = '2s' }",
    )
    .await;
    let [now, new] = units("moved", |number| format!("user-{number}"));
    let gate = &lab.fleet.gates[0];
    for (path, user, expected) in [
        ("/moved", &*now, "v1"),
        ("/moved", &new, "v2"),
        ("/moved", "", "v1"),
        ("/plain", &new, "v1"),
    ] {
        assert_eq!(
            gate.get(path, &[("x-user", user)]).await.body,
            expected,
            "{path} {user}"
        );
    }
    // The timeout in force is an hour.
    assert_eq!(lab.status("/moved/never", &[("x-user", &new)]).await, 504);
}

async fn the_service_of_an_arm_has_its_checks_and_no_forbidden_socket(lab: &Lab) {
    let gate = &lab.fleet.gates[0];
    let canary = Backend::with(|request| serve("canary", request)).await;
    let document = format!(
        "{}[[route]]\nname = 'shop'\nhost = 'shop.test'\npath = '/'\nservice = 'v1'\nauth = []\n\
         [[service]]\nname = 'canary'\nsticky = 'header:x-user'\nhealth = '/up'\n\
         endpoints = ['{}', {{ url = 'unix:{}/ratelimit.sock', weight = 999 }}]\n",
        lab.document,
        canary.url(),
        gate.directory().display(),
    );
    lab.fleet.apply(&document).await;
    gate.logs("leaving out a socket").await;
    lab.experiment(
        "shop",
        "header:x-user",
        "",
        "route.shop = { to = 'canary' }",
    )
    .await;
    let users = units("shop", |number| format!("user-{number}"));
    for (user, expected) in users.iter().zip(["v1", "canary"]) {
        let headers = [("host", "shop.test"), ("x-user", user)];
        assert_eq!(gate.get("/", &headers).await.body, expected);
    }
    let is_check = |one: &Received| one.target == "/up" && one.header("host") == Some("shop.test");
    until("a check has the route's host", async || {
        canary.received().iter().any(is_check)
    })
    .await;
}

async fn a_warm_up_treats_all_alike(lab: &Lab) {
    lab.experiment(
        "warm",
        "key",
        "warm_up = '1h'\nslow = '1h'",
        "limit.warm.quota = '5 requests/day'",
    )
    .await;
    for client in units("warm", |number| format!("192.0.2.{number}")) {
        assert_eq!(
            lab.admitted("/warm", &[("x-forwarded-for", &client)]).await,
            2
        );
    }
}

async fn a_layer_divides_one_limit_also_for_another_proxy(lab: &Lab) {
    let halves = [("left", 3), ("right", 5)];
    for (name, quota) in halves {
        let change = format!("limit.layered.quota = '{quota} requests/day'");
        lab.experiment(name, "key", "layer = 'both'\nshare = '50%'", &change)
            .await;
    }
    for (half, (name, quota)) in (0..).zip(halves) {
        let clients = (1..255).map(|number| format!("192.0.2.{number}"));
        let clients =
            clients.filter(|client| text_slot("layer:both", client) / (SLOTS / 2) == half);
        let clients = Vec::from_iter(clients);
        for (client, expected) in units(name, |number| clients[number].clone())
            .iter()
            .zip([2, quota])
        {
            let question = [
                ("x-forwarded-for", &**client),
                ("x-forwarded-method", "GET"),
                ("x-forwarded-host", "a.test"),
                ("x-forwarded-uri", "/layered"),
            ];
            assert_eq!(
                lab.admitted("/weir/authorize", &question).await,
                expected,
                "{name}"
            );
        }
    }
}

async fn a_rollout_adds_and_removes_limits(lab: &Lab) {
    let old = "name = \"keyed\"\nroutes = [\"keyed\"]";
    let document = lab
        .document
        .replace(old, "name = \"added\"\nroutes = [\"added\"]");
    let file = lab.fleet.gates[0].write("new.toml", &document);
    lab.change(&["apply", file.to_str().unwrap(), "--to", "50%", "--force"])
        .await;
    // The seed of addresses is secret, so only the node knows their arms.
    for (arm, expected) in [("now", [2, MOST_REQUESTS]), ("new", [MOST_REQUESTS, 2])] {
        let networks = (1..).map(|number| format!("2001:db8:{number}::"));
        let is_in_arm = |network: &String| {
            lab.fleet
                .weir(0, &["experiment", "arm", "requests-1", network])["arm"]
                == arm
        };
        let client = networks.take(100).find(is_in_arm).unwrap() + "7";
        let from = [("x-forwarded-for", &*client)];
        assert_eq!(
            [
                lab.admitted("/keyed", &from).await,
                lab.admitted("/added", &from).await
            ],
            expected
        );
    }
    lab.change(&["experiment", "adopt", "requests-1", "--force"])
        .await;
    lab.fleet.gates[0]
        .metric_reaches("weir_requests_version", 3.0)
        .await;
    assert_eq!(
        [
            lab.admitted("/keyed", &[]).await,
            lab.admitted("/added", &[]).await
        ],
        [MOST_REQUESTS, 2]
    );
}

async fn descriptors_get_the_rate_of_their_arm(lab: &Lab) {
    let url = format!(
        "unix:{}/ratelimit.sock",
        lab.fleet.gates[0].directory().display()
    );
    let channel = Endpoint::from_shared(url).unwrap().connect().await.unwrap();
    for (name, unit) in [("user", "key"), ("tenant", "header:tenant")] {
        let [listed, _] = units(name, |number| format!("staff-{number}"));
        let change = format!(
            "users = '{listed}'\nlimit = {{ 'edge.{name}' = {{ rate = '5 requests/day' }} }}"
        );
        lab.experiment(name, unit, "", &change).await;
        for (value, quota) in units(name, |number| format!("value-{number}"))
            .iter()
            .zip([2, 5])
            .chain([(&listed, 5)])
        {
            let mut client = RateLimitServiceClient::new(channel.clone());
            for number in 0..8 {
                let call = client.should_rate_limit(request(&format!("other=a {name}={value}")));
                let reply = call.await.unwrap().into_inner();
                let limit = reply.statuses[1].current_limit.as_ref().unwrap();
                let is_admitted = reply.overall_code().as_str_name() == "OK";
                assert_eq!(
                    (is_admitted, limit.requests_per_unit),
                    (number < quota, quota)
                );
            }
        }
    }
}

fn a_descriptor_without_the_unit_is_refused(lab: &Lab) {
    for (path, unit, expected) in [
        ("edge.plan_free", "key", "all users share one counter"),
        ("edge.path_/a*", "key", "all users share one counter"),
        ("edge.plan_paid.id", "header:plan", "but by [\"id\"]"),
        (
            "edge.plan_paid.id",
            "source",
            "not count by \"remote_address\"",
        ),
    ] {
        let change = format!("limit = {{ '{path}' = {{ rate = '5 requests/day' }} }}");
        let file = lab.file("refused", unit, "", &change);
        let mut start = lab.fleet.nodes[0].weir(&["experiment", "start", &file]);
        let output = start.output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && said.contains(expected),
            "{said}"
        );
    }
}

async fn outcomes_reach_the_leader(lab: &Lab) {
    lab.experiment("same", "header:x-visitor", "slow = '1s'", "")
        .await;
    let [now, new] = units("same", |number| format!("user-{number}"));
    for (user, paths) in [
        (now, ["a", "a", "a", "a", "a", "a", "a", "a"]),
        (
            new,
            ["a", "fails", "b", "fails", "trailers", "slow", "a", "a"],
        ),
    ] {
        for path in paths {
            let mut client = Client::http2(lab.fleet.gates[0].http).await;
            client
                .send(get(&format!("/same/{path}"), &[("x-visitor", &user)]))
                .await;
        }
    }
    // The requests of each experiment: in the first arm, and in the second.
    for (experiment, requests, metrics) in [
        (
            "same",
            [8, 8],
            &[
                ("errors", [0, 3]),
                ("retries", [0, 1]),
                ("throttled", [0, 0]),
            ][..],
        ),
        (
            "user",
            [8, 8],
            &[("throttled", [6, 3]), ("good", [2, 5]), ("retries", [5, 2])],
        ),
        (
            "shared",
            [16, 16],
            &[("throttled", [12, 6]), ("errors", [0, 0])],
        ),
        ("moved", [1, 2], &[("errors", [0, 1])]),
    ] {
        let counted = |metric| lab.fleet.counted(0, experiment, metric);
        until(&format!("{experiment} has all requests"), async || {
            counted("volume") == Some(requests.map(f64::from))
        })
        .await;
        for &(metric, counts) in metrics {
            let shares = [0, 1].map(|arm| f64::from(counts[arm]) / f64::from(requests[arm]));
            // The report leaves out a metric without events.
            assert_eq!(
                counted(metric).unwrap_or_default(),
                shares,
                "{metric} of {experiment}"
            );
        }
    }
    until("the warm-up is counted", async || {
        lab.fleet.counted(0, "warm", "good") == Some([0.25; 2])
    })
    .await;
    // A busy machine may make further requests slow.
    let [slow, good] =
        ["slow", "good"].map(|metric| lab.fleet.counted(0, "same", metric).unwrap()[1]);
    assert!(
        slow >= 1.0 / 8.0 && good > 0.0 && good <= 5.0 / 8.0,
        "{slow} {good}"
    );
}

async fn a_reload_changes_no_arm_and_the_log_names_it(lab: &Lab) {
    let gate = &lab.fleet.gates[0];
    let [_, new] = units("moved", |number| format!("user-{number}"));
    gate.reload().await;
    assert_eq!(
        gate.get("/moved/last", &[("x-user", &new)]).await.body,
        "v2"
    );
    let line = |path: &str| {
        let log = std::fs::read_to_string(gate.directory().join("access.log")).unwrap();
        let mut lines = log.lines().flat_map(str::parse::<Value>);
        lines.find(|line| line["path"] == path)
    };
    until("the request is logged", async || {
        line("/moved/last").is_some()
    })
    .await;
    assert_eq!(
        line("/moved/last").unwrap()["experiments"],
        json!({"moved": "new"})
    );
    assert_eq!(line("/plain").unwrap().get("experiments"), None);
}

/// The number of requests that [`Lab::admitted`] sends.
const MOST_REQUESTS: usize = 8;

impl Lab {
    async fn start() -> Self {
        let fleet = EchoFleet::start("", |gate| {
            let limits = limits(DESCRIPTORS).replace("year", "day");
            let (file, directory) = (
                gate.write("ratelimit/edge.yaml", &limits),
                gate.directory().to_owned(),
            );
            gate.set("client.trusted_proxies", "['127.0.0.0/8']")
                .set("client.forward_auth", "['127.0.0.0/8']")
                .set_text("timeouts.check_interval", "100ms")
                .set_text("log.access", directory.join("access.log").display())
                .set_text(
                    "ratelimit.listen",
                    format!("unix:{}/ratelimit.sock", directory.display()),
                )
                .set_text("ratelimit.files", file.parent().unwrap().display())
        })
        .await;
        let backend = |name| Backend::with(move |request| serve(name, request));
        let backends = [backend("v1").await, backend("v2").await];
        let mut document = format!("version = 2\n{LIMITS}");
        for (name, backend) in ["v1", "v2"].iter().zip(&backends) {
            document += &format!(
                "[[service]]\nname = '{name}'\nendpoints = ['h2c://{}']\n",
                backend.address
            );
        }
        for name in ROUTES {
            let auth = if name == "paid" { "'partners'" } else { "[]" };
            document += &format!(
                "[[route]]\nname = '{name}'\npath = '/{name}'\nservice = 'v1'\ntimeout = '1h'\nauth = {auth}\n"
            );
        }
        fleet.apply(&document).await;
        Self {
            fleet,
            document,
            _backends: backends,
        }
    }

    /// Starts the experiment of a [file](Self::file).
    async fn experiment(&self, name: &str, unit: &str, more: &str, change: &str) {
        let file = self.file(name, unit, more, change);
        self.change(&["experiment", "start", &file]).await;
    }

    /// Writes an experiment with the arms `now` and `new`. It has no warm-up, unless `more` sets one.
    fn file(&self, name: &str, unit: &str, more: &str, change: &str) -> String {
        let warm_up = if more.contains("warm_up") {
            ""
        } else {
            "warm_up = '0s'"
        };
        let text = format!(
            "version = 1\n[experiment]\nname = '{name}'\nunit = '{unit}'\nlength = '1d'\n{warm_up}\n{more}\n\
             [[arm]]\nname = 'now'\n[[arm]]\nname = 'new'\n{change}\n"
        );
        let file = self.fleet.gates[0].write("experiment.toml", &text);
        file.display().to_string()
    }

    /// Runs a command, and waits until it has changed the gate's experiments.
    async fn change(&self, arguments: &[&str]) {
        let changes = || {
            self.fleet.gates[0]
                .log()
                .matches("experiments have changed")
                .count()
        };
        let before = changes();
        self.fleet.weir(0, arguments);
        until("the gate has the change", async || changes() > before).await;
    }

    async fn status(&self, path: &str, headers: &[(&str, &str)]) -> u16 {
        self.fleet.gates[0].get(path, headers).await.status
    }

    /// Sends [`MOST_REQUESTS`] requests, and returns the number that no limit has refused.
    async fn admitted(&self, path: &str, headers: &[(&str, &str)]) -> usize {
        let mut admitted = 0;
        for _ in 0..MOST_REQUESTS {
            let status = self.status(path, headers).await;
            assert!(matches!(status, 200 | 429), "{status}");
            admitted += usize::from(status == 200);
        }
        admitted
    }
}

/// Returns a unit of each of two equal arms, as GrowthBook's SDKs would compute them.
fn units(experiment: &str, unit: impl Fn(usize) -> String) -> [String; 2] {
    [0, 1].map(|arm| {
        let is_in_arm = |unit: &String| text_slot(experiment, unit) / (SLOTS / 2) == arm;
        (1..).map(&unit).find(is_in_arm).unwrap()
    })
}

/// Answers with the name of the service, unless the end of the path asks for something else.
async fn serve(name: &'static str, request: Received) -> http::Response<Body> {
    match request.target.rsplit('/').next().unwrap() {
        "fails" => return answer(500, ""),
        "trailers" => {
            let trailers =
                http::HeaderMap::from_iter([("grpc-status".parse().unwrap(), 13.into())]);
            let frames =
                futures::stream::iter([Frame::data(name.into()), Frame::trailers(trailers)]);
            return http::Response::new(Body::new(StreamBody::new(frames.map(Ok))));
        }
        "slow" => tokio::time::sleep(Duration::from_millis(1_100)).await,
        "never" => std::future::pending().await,
        _ => {}
    }
    answer(200, name)
}

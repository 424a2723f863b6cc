//! `response_headers`, on the responses of services and on those of the gate.

use super::setup::{GRPC, authorize, explain, inspected_gate, route};
use crate::gateway::support::{Backend, answer, free_address, request};

const FRAMES: &str = "x-frame-options";
const DEFAULTS: &str = "
[defaults]
auth = 'anonymous'
cors.origins = 'https://shop.test'
request_headers.set.x-plan = 'of {plan}'
response_headers.set = { X-Frame-Options = 'DENY', x-plan = '{plan}', x-who = '{customer}', vary = 'Accept' }
response_headers.remove = ['Server', 'x-request-id']
[[auth]]
name = 'keys'
api_keys = {}
[[limit]]
name = 'none'
routes = 'limited'
quota = '0 requests/day'
[[route]]
name = 'gone'
path = '/gone'
respond.status = 410
";

#[tokio::test]
async fn every_response_of_a_route_has_its_headers() {
    let backend = Backend::with(async |_| {
        let mut response = answer(200, "");
        for name in [FRAMES, FRAMES, "server", "server", "x-who"] {
            response.headers_mut().append(name, "own".parse().unwrap());
        }
        response
    })
    .await;
    let more = [
        DEFAULTS.to_owned(),
        route("staff", "/staff", "auth = 'keys'"),
        route("office", "/office", "from = '192.0.2.0/24'"),
        route("read", "/read", "methods = 'GET'\nfrom = '127.0.0.0/8'"),
        route("small", "/small", "max_body = '1 kB'"),
        route("limited", "/limited", ""),
        route("secret", "/secret", "request_headers.set.a = '{secret:a}'"),
        route("dead", "/dead", "").replace("backend", "dead"),
        format!(
            "[[service]]\nname = 'dead'\nendpoints = 'http://{}'",
            free_address()
        ),
    ];
    let gate = inspected_gate(&backend.requests(&more.concat()))
        .start()
        .await;
    for (path, status) in [
        ("/", 200),
        ("/staff", 401),
        ("/office", 403),
        ("/read", 405),
        ("/gone", 410),
        ("/small", 413),
        ("/limited", 429),
        ("/dead", 502),
        ("/secret", 503),
    ] {
        let reply = gate
            .send(request("POST", path, &[], &"a".repeat(1_001)))
            .await;
        let values = |name| Vec::from_iter(reply.headers.get_all(name));
        assert_eq!(reply.status, status);
        assert_eq!(values(FRAMES), ["DENY"], "{path}");
        assert_eq!(values("vary"), ["Accept", "Origin"], "{path}");
        assert_eq!(
            ["server", "x-who", "x-request-id"].map(|name| reply.header(name)),
            [None; 3]
        );
        let has_plan = ![401, 403, 405].contains(&status);
        assert_eq!(
            reply.header("x-plan"),
            has_plan.then_some("anonymous"),
            "{path}"
        );
    }
    let preflight = [
        ("origin", "https://shop.test"),
        ("access-control-request-method", "PUT"),
    ];
    for reply in [
        gate.send(request("OPTIONS", "/", &preflight, "")).await,
        gate.send(request("POST", "/staff", &[GRPC], "")).await,
        authorize(&gate, "GET", "/limited").await,
        authorize(&gate, "GET", "/gone").await,
    ] {
        assert_eq!(reply.header(FRAMES), Some("DENY"), "{reply:?}");
    }
    // The proxy copies the headers of a permission into the request.
    let permission = authorize(&gate, "GET", "/").await;
    assert_eq!(permission.header("x-plan"), Some("of anonymous"));
    let (json, text) = explain(&gate, "/").await;
    assert_eq!(json["response_headers"]["remove"][0], "server");
    assert!(text.contains(FRAMES), "{text}");
}

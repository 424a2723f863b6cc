//! Variables, exact paths, wildcards and prefixes.

use super::{route, site, subrequest};
use crate::gateway::support::request;

fn route_at(name: &str, path: &str, more: &str) -> String {
    route(name, more).replacen(&format!("'/{name}'"), &format!("'{path}'"), 1)
}

fn limit(route: &str, more: &str) -> String {
    format!("[[limit]]\nname = '{route}'\nroutes = '{route}'\nrate = '1 request/day'\n{more}\n")
}

#[tokio::test]
async fn every_kind_of_guard_holds_for_requests_and_subrequests() {
    let closed =
        |name, more| route(name, more).replace("service = 'backend'", "respond.status = 403");
    let more = [
        route_at(
            "export",
            "/users/{id}/export",
            "auth = 'staff'\nexact = true",
        ),
        route_at("login", "/admin/login", "exact = true"),
        route_at("docs", "/{lang}/docs", ""),
        route("office", "from = '192.0.2.0/24'\nmethods = 'GET'"),
        closed("metrics", ""),
        route_at("up", "/metrics/up", ""),
        closed("files", "methods = 'DELETE'"),
        route("trial", ""),
        limit("trial", "mode = 'shadow'"),
    ];
    let (_backend, gate) = site(2, &more.concat()).await;
    for (line, status) in [
        ("GET /users/7/export/", 401),
        ("GET /users/7/export/x", 200),
        ("GET /users/7/Export", 404),
        ("GET /users/7%2Fexport", 400),
        ("GET /users//export", 400),
        ("GET /admin/login/", 200),
        ("GET /admin/login/x", 401),
        ("GET /admin/login/;x", 404),
        ("GET /en/docs", 200),
        ("GET /admin/docs", 401),
        ("GET /Admin/docs", 404),
        ("GET /metrics/docs", 403),
        ("GET /office", 403),
        ("GET /Office", 404),
        ("PUT /office", 405),
        ("GET /metrics;x", 403),
        ("GET /Metrics", 404),
        ("GET /metrics/up", 200),
        ("GET /metrics/up;x", 404),
        ("GET /files;x", 200),
        ("DELETE /files", 403),
        ("DELETE /Files", 404),
        ("GET /Trial", 200),
    ] {
        let (method, target) = line.split_once(' ').unwrap();
        assert_eq!(
            gate.send(request(method, target, &[], "")).await.status,
            status,
            "{line}"
        );
        assert_eq!(
            subrequest(&gate, method, target, &[]).await.status,
            status,
            "{line}"
        );
    }
}

#[tokio::test]
async fn no_spelling_of_a_variable_has_a_counter_of_its_own() {
    let more = route_at("codes", "/codes/{lang}/{user}", "") + &limit("codes", "per = 'path:user'");
    let (_backend, gate) = site(2, &more).await;
    for (target, status) in [
        ("/codes/en/ada", 200),
        ("/codes/de/%41da;1/", 429),
        ("/codes/en/x/../ada", 429),
        ("/codes/en/ada%2Fx", 429),
        ("/codes/en%2Fx/ada", 400),
        ("/Codes/en/ada", 404),
        ("/codes/en/bob", 200),
    ] {
        assert_eq!(gate.get(target, &[]).await.status, status, "{target}");
    }
}

#[tokio::test]
async fn a_prefix_with_a_variable_is_replaced() {
    let more = route_at(
        "shop",
        "/shops/{shop}",
        "strip_prefix = '/shops/{shop}'\nadd_prefix = '/v2'",
    );
    let (_backend, gate) = site(2, &more).await;
    let seen = gate.get("/shops/Acme/x/../cart?a=1", &[]).await.json();
    assert_eq!(seen["target"], "/v2/cart?a=1");
    assert_eq!(seen["headers"]["x-forwarded-prefix"], "/shops/Acme");
}

#[tokio::test]
async fn origins_below_a_wildcard_may_read_the_limit_headers_of_the_route() {
    let cors = "cors.origins = 'https://*.shop.test'";
    let more =
        route("plain", cors) + &route("sdk", &format!("{cors}\nlimit_headers = 'x-ratelimit'"));
    let (_backend, gate) = site(2, &more).await;
    for (target, origin, expected) in [
        ("/sdk", "https://a.shop.test", Some(true)),
        ("/plain", "https://a.shop.test", Some(false)),
        ("/sdk", "https://ashop.test", None),
    ] {
        let reply = gate.get(target, &[("origin", origin)]).await;
        assert_eq!(
            reply.header("access-control-allow-origin"),
            expected.and(Some(origin))
        );
        let exposed = reply.header("access-control-expose-headers");
        assert_eq!(
            exposed.map(|names| names.contains("x-ratelimit-reset")),
            expected
        );
    }
}

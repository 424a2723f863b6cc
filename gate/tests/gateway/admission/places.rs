//! Credentials in headers, cookies and the query, and requests without any.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;

use super::{api_keys::stored, issuer::Issuer};
use crate::gateway::support::{Backend, Client, Gate, get, until};

const KEY: &str = "s3cret+/:=";
const RULES: &str = r#"auth = ["users", "partners", "anonymous"]
request_headers.set.x-client = "{customer}/{plan}"
[[route]]
name = "closed"
path = "/closed"
service = "backend"
auth = ["partners"]
[[route]]
name = "open"
path = "/open"
strip_prefix = "/open"
service = "backend"
auth = []
[[auth]]
name = "partners"
api_keys = { query = "key", basic = true }
[[limit]]
name = "daily"
per = "customer"
rate = "100 requests/day"
burst = "100 requests"
plans.anonymous = "1 requests/day"
"#;

/// Returns a gate, a valid token, and the servers.
async fn start() -> (Gate, String, (Backend, Issuer)) {
    let issuer = Issuer::start().await;
    let backend = Backend::echo().await;
    let auth = issuer.auth("users").replace(
        " }",
        ", header = 'X-Token', cookie = 'Id', query = 'token' }",
    );
    let gate = Gate::new(&backend.requests(&[RULES, &auth].concat()));
    gate.write(
        "edge.keys",
        &stored(KEY, json!({ "auth": "partners", "customer": "zenith" })),
    );
    let log = gate.directory().join("access.log");
    let gate = gate.set_text("log.access", log.display()).start().await;
    (
        gate,
        issuer.bearer(json!({})).replace("Bearer ", ""),
        (backend, issuer),
    )
}

fn basic(password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("git:{password}")))
}

#[tokio::test]
async fn credentials_in_the_query_reach_neither_the_service_nor_the_log() {
    let (gate, token, _servers) = start().await;
    let cases = [
        (
            format!("/?a=%20&token={token}&b"),
            "/?a=%20&b",
            Some("acme/"),
        ),
        (format!("/?token={token}&key=mistyped"), "/", Some("acme/")),
        (
            "/?%6Bey=s3cret%2B%2F%3A%3D".to_owned(),
            "/",
            Some("zenith/"),
        ),
        (format!("/open/x?key={KEY}&token={token}&a"), "/x?a", None),
        (
            "/open/x?key=colour&token=7".to_owned(),
            "/x?key=colour&token=7",
            None,
        ),
    ];
    for mut client in [
        Client::http1(gate.http).await,
        Client::http2(gate.http).await,
    ] {
        for (target, forwarded, customer) in &cases {
            let seen = client.send(get(target, &[])).await.json();
            assert_eq!(
                (
                    seen["target"].as_str(),
                    seen["headers"]["x-client"].as_str()
                ),
                (Some(*forwarded), *customer)
            );
        }
    }
    let log = || std::fs::read_to_string(gate.directory().join("access.log")).unwrap();
    until("all requests are logged", async || {
        log().lines().count() == 2 * cases.len()
    })
    .await;
    assert!(!log().contains("s3cret") && !log().contains(&token));
}

#[tokio::test]
async fn a_token_may_come_in_a_header_or_a_cookie() {
    let (gate, token, _servers) = start().await;
    for headers in [
        [
            ("x-token", &*token),
            ("authorization", "Bearer of-the-service"),
        ],
        [("cookie", "a=b"), ("cookie", &format!("c=d; Id={token}"))],
        [
            ("cookie", "Id=stale"),
            ("authorization", &format!("Bearer {token}")),
        ],
    ] {
        assert_eq!(
            gate.get("/", &headers).await.json()["headers"]["x-client"],
            "acme/"
        );
    }
    assert_eq!(
        gate.metric(r#"weir_tokens_without_plan_total{auth="users"}"#)
            .await,
        3.0
    );
}

#[tokio::test]
async fn a_key_may_be_the_password_after_a_basic_challenge() {
    let (gate, _, _servers) = start().await;
    let refused = gate.get("/closed", &[]).await;
    let challenges: Vec<_> = refused.headers.get_all("www-authenticate").iter().collect();
    assert_eq!(
        challenges,
        [
            r#"Basic realm="partners""#,
            r#"ApiKey realm="partners", header="x-api-key""#
        ]
    );
    for (path, password, expected) in [
        ("/closed", KEY, (200, false)),
        ("/closed", "other", (401, false)),
        ("/open", KEY, (200, false)),
        ("/open", "other", (200, true)),
    ] {
        let reply = gate.get(path, &[("authorization", &basic(password))]).await;
        let is_forwarded = reply.json()["headers"]["authorization"].is_string();
        assert_eq!((reply.status, is_forwarded), expected, "{path} {password}");
    }
}

#[tokio::test]
async fn anonymous_clients_have_their_plan_and_count_by_address() {
    let (gate, token, _servers) = start().await;
    for address in ["127.0.0.8", "127.0.0.9"] {
        let mut client = Client::from(address.parse().unwrap(), gate.http).await;
        let first = client
            .send(get(
                "/",
                &[("x-client", "admin/gold"), ("cookie", "Id=; a=b")],
            ))
            .await;
        assert_eq!(first.json()["headers"]["x-client"], "/anonymous");
        assert_eq!(client.send(get("/", &[])).await.status, 429);
        assert_eq!(
            client.send(get("/", &[("x-token", &token)])).await.status,
            200
        );
    }
}

#[tokio::test]
async fn a_wrong_or_repeated_credential_is_not_anonymous() {
    let (gate, token, (backend, _issuer)) = start().await;
    for headers in [
        &[("authorization", "Bearer wrong")][..],
        &[("authorization", "Bearer\twrong")],
        &[("authorization", "Basic !")],
        &[("authorization", ""), ("authorization", "Bearer wrong")],
        &[("x-api-key", "wrong")],
        &[("x-token", "wrong")],
        &[("cookie", "Id=; Id=wrong")],
        &[("cookie", &format!("Id={token}; Id=wrong"))],
    ] {
        assert_eq!(gate.get("/", headers).await.status, 401, "{headers:?}");
    }
    for target in [
        "/?key=wrong",
        "/?token&token=wrong",
        &format!("/?token={token}&%74oken=wrong"),
    ] {
        assert_eq!(gate.get(target, &[]).await.status, 401, "{target}");
    }
    assert!(backend.received().is_empty());
}

//! Requests that a service reads otherwise than the gate. None of them gets around a guard or a limit.

use super::{
    limits::bucket,
    site::{CLIENT, Site, route},
};
use crate::gateway::{
    recipes::site::add_keys,
    support::{Raw, request},
};

const SEEDS: u64 = 1_500;
const KEY: &str = "key-of-acme";
/// The headers on which the service relies.
const TRUSTED: [&str; 4] = ["x-customer", "x-auth-name", "x-api-key", "x-real-ip"];

/// A request in which each guarded part may have an odd spelling.
#[derive(Debug)]
struct Generated {
    method: &'static str,
    target: String,
    host: String,
    headers: Vec<(String, &'static str)>,
}

impl Generated {
    fn new(seed: u64) -> Self {
        let random = &mut fastrand::Rng::with_seed(seed);
        let mut host = String::new();
        for parts in [
            &["", "", "", "", "", "", "u@", "www.gate.test,"][..],
            &[
                "www.gate.test",
                "www.gate.test",
                "admin.gate.test",
                "ADMIN.gate.test",
            ],
            &["", "", "", ".", ".."],
            &[
                "", "", "", "", "", ":80", ":", ":80:80", "::", ":]", ", b", "/x", "#", "?",
            ],
        ] {
            host += random.choice(parts).unwrap();
        }
        let mut headers = Vec::new();
        if random.u8(..4) == 0 {
            headers.push(("x-api-key".to_owned(), KEY));
        }
        if random.bool() {
            let name = random.choice(TRUSTED).unwrap();
            headers.push((spell(random, name), "forged"));
        }
        if random.u8(..4) == 0 {
            let names = [
                "x-http-method-override",
                "x-http-method",
                "x-method-override",
            ];
            let name = random.choice(names).unwrap();
            let method = random.choice(["DELETE", "delete", "PUT"]).unwrap();
            headers.push((spell(random, name), method));
        }
        let origins = [
            "",
            "",
            "",
            "",
            "",
            "",
            "http://admin.gate.test",
            "http://www.gate.test",
        ];
        let queries = [
            "",
            "",
            "",
            "",
            "?_method=DELETE",
            "?a&.method=%44elete",
            "?_method=PUT",
        ];
        let [origin, query] = [&origins[..], &queries].map(|all| *random.choice(all).unwrap());
        Self {
            method: random
                .choice(["GET", "POST", "POST", "DELETE", "delete"])
                .unwrap(),
            target: format!("{origin}/items{query}"),
            host,
            headers,
        }
    }

    /// Returns the bytes of the request itself, or of the subrequest that describes it.
    fn bytes(&self, is_subrequest: bool) -> String {
        let Self {
            method,
            target,
            host,
            headers,
        } = self;
        let start = match is_subrequest {
            false => format!("{method} {target} HTTP/1.1\r\nhost: {host}\r\n"),
            true => format!(
                "GET /weir/authorize HTTP/1.1\r\nhost: gate\r\nx-forwarded-method: {method}\r\n\
                 x-forwarded-uri: {target}\r\nx-forwarded-host: {host}\r\n"
            ),
        };
        let lines = headers
            .iter()
            .map(|(name, value)| format!("{name}: {value}\r\n"));
        start + &lines.collect::<String>() + "\r\n"
    }

    /// Returns true if a tolerant service takes it for a request that needs a key.
    fn needs_key(&self) -> bool {
        let is_admin = |host: &str| {
            let mut names = host.split([':', ',', '/', '@', '#', '?']);
            names.any(|name| {
                name.trim_end_matches('.')
                    .eq_ignore_ascii_case("admin.gate.test")
            })
        };
        let mut methods = self
            .headers
            .iter()
            .map(|(_, value)| *value)
            .chain([self.method]);
        is_admin(&self.host)
            || is_admin(&self.target)
            || methods.any(|method| method.eq_ignore_ascii_case("delete"))
            || self.target.to_lowercase().ends_with("elete")
    }
}

fn spell(random: &mut fastrand::Rng, name: &str) -> String {
    let spell_letter = |letter: char| match letter {
        '-' => random
            .choice("---__..!#$%&'*+^`|~".as_bytes())
            .map_or('-', |&byte| byte.into()),
        _ if random.bool() => letter.to_ascii_uppercase(),
        _ => letter,
    };
    name.chars().map(spell_letter).collect()
}

#[tokio::test]
async fn no_spelling_avoids_a_key_or_forges_a_header() {
    let set = "request_headers.set = { x-customer = '{customer}', 'x_auth.name' = '{auth}' }";
    let requests = format!(
        "auth = ['keys', 'anonymous']\n{set}\n{}{}[[auth]]\nname = 'keys'\napi_keys = {{}}",
        route("admin", "/", "host = 'admin.gate.test'\nauth = 'keys'"),
        route(
            "delete",
            "/",
            "host = 'www.gate.test'\nmethods = 'DELETE'\nauth = 'keys'"
        ),
    );
    let site = Site::start_with(&requests, |gate| {
        add_keys(&gate, "keys", &[("acme", None)]);
        gate
    })
    .await;
    let mut passed = [0, 0];
    for seed in 0..SEEDS {
        let generated = Generated::new(seed);
        let is_subrequest = seed % 2 == 1;
        let mut raw = Raw::send(site.gate.http, generated.bytes(is_subrequest)).await;
        if raw.reply().await.unwrap().status != 200 {
            continue;
        }
        passed[usize::from(is_subrequest)] += 1;
        let has_key = generated.headers.iter().any(|(_, value)| *value == KEY);
        assert!(
            has_key || !generated.needs_key(),
            "seed {seed}: {generated:?}"
        );
        // The other proxy replaces the headers that the route sets, and it sets the client's address itself.
        let is_replaced =
            |name: &str| ["x-customer", "x_auth.name"].contains(&name) || name.ends_with("ip");
        let mut forged = generated
            .headers
            .iter()
            .filter(|(_, value)| *value == "forged");
        assert!(
            !is_subrequest || forged.all(|(name, _)| is_replaced(&name.to_lowercase())),
            "seed {seed}: {generated:?}"
        );
    }
    assert!(passed.iter().all(|&count| count > SEEDS / 50), "{passed:?}");
    for received in site.backend.received() {
        assert!(
            received.headers.values().all(|value| value != "forged"),
            "{received:?}"
        );
    }
}

#[tokio::test]
async fn other_headers_with_dots_pass_in_both_versions() {
    let site = Site::start("request_headers.set.x-customer = '{customer}'").await;
    for version in ["version = 2", "version = 1"] {
        let requests = site
            .backend
            .requests("request_headers.set.x-customer = '{customer}'");
        site.gate
            .apply(&format!(
                "{}# {version}",
                requests.replace("version = 2", version)
            ))
            .await;
        site.gate
            .get("/", &[("x.trace", "1"), ("x.customer", "forged")])
            .await;
        let received = site.backend.received().pop().unwrap();
        assert_eq!(
            [received.header("x.trace"), received.header("x.customer")],
            [Some("1"), None]
        );
    }
}

#[tokio::test]
async fn every_name_under_which_a_service_finds_a_value_has_one_counter() {
    for (per, honest, spellings) in [
        (
            "header:x-user",
            "x-user: ada",
            &["x.user: ada", "x~user: ada"][..],
        ),
        (
            "cookie:user_id",
            "cookie: user_id=ada",
            &[
                "cookie: user.id=ada",
                "cookie: user id=ada",
                "cookie: user[id=ada",
                "cookie: %75ser_id=ada",
            ],
        ),
        (
            "query:user_id",
            "?user_id=ada",
            &[
                "?user.id=ada",
                "?user+id=ada",
                "?user[id=ada",
                "?%20user_id=ada",
                "?user_id%00x=ada",
                "?a=1;user_id=ada",
                "?user_id=ada;1",
            ],
        ),
    ] {
        let site = Site::start(&bucket("l", &format!("per = '{per}'"), 1)).await;
        let status = async |parts: &[&str]| {
            let query: Vec<_> = parts
                .iter()
                .filter_map(|part| part.strip_prefix('?'))
                .collect();
            let headers: Vec<_> = parts
                .iter()
                .filter_map(|part| part.split_once(": "))
                .collect();
            site.send(CLIENT, &format!("GET /?{}", query.join("&")), &headers)
                .await
                .status
        };
        assert_eq!(status(&[honest]).await, 200);
        for spelling in spellings {
            assert_eq!(status(&[spelling]).await, 429, "{spelling}");
            let decoy = honest.replace("ada", "decoy");
            assert_eq!(status(&[&decoy, spelling]).await, 400, "{spelling}");
        }
    }
}

#[tokio::test]
async fn an_overriding_method_avoids_no_limit_and_no_list_of_methods() {
    let site = Site::start(&format!(
        "{}{}{}",
        route(
            "reports",
            "/reports",
            "methods = ['GET', 'POST']\nfrom = '192.0.2.0/24'"
        ),
        bucket("only", "only.methods = 'DELETE'", 1),
        bucket("except", "per = 'address'\nexcept.methods = 'GET'", 9),
    ))
    .await;
    let overridden = [("x-http-method-override", "delete")];
    for (line, headers, status) in [
        ("POST /reports", &overridden[..], 400),
        ("POST /reports?_method=GET", &[], 200),
        ("POST /reports?_method=listUsers", &[], 200),
        ("POST /", &overridden, 200),
        ("POST /?_method=DELETE", &[], 429),
    ] {
        assert_eq!(
            site.send(CLIENT, line, headers).await.status,
            status,
            "{line}"
        );
    }
    let reply = site.send(CLIENT, "POST /", &overridden).await;
    assert_eq!(site.logged(&reply).await["overriding_methods"][0], "DELETE");
    for (target, is_counted) in [("/?_method=GET", false), ("/?_method=PUT", true)] {
        let reply = site.gate.send(request("GET", target, &[], "")).await;
        assert_eq!(reply.header("ratelimit").is_some(), is_counted, "{target}");
    }
}

#[tokio::test]
async fn a_preflight_that_overrides_its_method_is_not_permitted() {
    let site =
        Site::start("auth = 'keys'\ncors.origins = '*'\n[[auth]]\nname = 'keys'\napi_keys = {}")
            .await;
    let preflight = [
        ("origin", "https://a.test"),
        ("access-control-request-method", "GET"),
    ];
    for (line, status) in [("OPTIONS /", 200), ("OPTIONS /?_method=DELETE", 403)] {
        assert_eq!(
            site.ask(CLIENT, line, &preflight).await.status,
            status,
            "{line}"
        );
    }
}

//! The sources of an issuer's keys, and the tokens that each key may verify.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use hyper_util::rt::TokioIo;
use jsonwebtoken::Algorithm;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use serde_json::{Value, json};
use tokio::{io::copy_bidirectional, net::TcpStream};

use super::issuer::{Issuer, Key, changed, now, tls_front};
use crate::gateway::support::{Authority, Backend, Gate, Reply, answer, free_address, until};

/// Prepares a gate with a route `/N` for each text, which has keys of `jwt`.
fn prepare(backend: &Backend, entries: impl IntoIterator<Item = String>) -> Gate {
    let entries = entries.into_iter().enumerate().map(|(n, keys)| {
        format!(
            "[[auth]]\nname = 'a{n}'\njwt = {{ audience = 'api', {keys} }}\n\
             [[route]]\nname = 'r{n}'\npath = '/{n}'\nservice = 'backend'\nauth = 'a{n}'\n\
             request_headers.set.x-customer = '{{customer}}'\n"
        )
    });
    Gate::new(&backend.requests(&format!("auth = []\n{}", entries.collect::<String>())))
}

fn jwks(place: impl std::fmt::Display) -> String {
    format!("issuer = 'id', jwks = '{place}'")
}

async fn send(gate: &Gate, route: usize, key: &Key, changes: Value) -> Reply {
    let claims = json!({ "iss": "id", "aud": "api", "sub": "ada", "exp": now() + 3_600.0 });
    let bearer = key.bearer(json!({}), &changed(claims, changes));
    gate.get(&format!("/{route}"), &[("authorization", &bearer)])
        .await
}

async fn status(gate: &Gate, route: usize, key: &Key) -> u16 {
    send(gate, route, key, json!({})).await.status
}

#[tokio::test]
async fn the_last_key_can_be_withdrawn() {
    let backend = Backend::echo().await;
    for rest in [vec![], vec![json!({ "kty": "oct", "k": "c2VjcmV0" })]] {
        let issuer = Issuer::start().await;
        let gate = prepare(&backend, [jwks(issuer.server.url() + "/keys")])
            .start()
            .await;
        assert_eq!(status(&gate, 0, &issuer.key).await, 200);
        issuer.publish(Some(rest));
        assert_eq!(
            status(&gate, 0, &Key::new("unknown", Algorithm::ES256)).await,
            401
        );
        assert_eq!(status(&gate, 0, &issuer.key).await, 401);
    }
}

#[tokio::test]
async fn a_file_is_followed_unless_it_is_damaged() {
    let backend = Backend::echo().await;
    let key = Key::new("java", Algorithm::RS256);
    let mut modulus = URL_SAFE_NO_PAD
        .decode(key.public()["n"].as_str().unwrap())
        .unwrap();
    modulus.insert(0, 0);
    let public = changed(key.public(), json!({ "n": STANDARD.encode(modulus) }));
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |document: Value| std::fs::write(&file, format!("\u{feff}{document}\r\n")).unwrap();
    write(json!({ "keys": [public] }));
    let gate = prepare(&backend, [jwks(file.path().display())])
        .start()
        .await;
    assert_eq!(status(&gate, 0, &key).await, 200);
    write(json!({ "error": "try later" }));
    gate.logs("expected a JWK Set").await;
    assert_eq!(status(&gate, 0, &key).await, 200);
    write(json!({ "keys": [] }));
    until("the key is withdrawn", async || {
        status(&gate, 0, &key).await == 401
    })
    .await;
}

#[tokio::test]
async fn redirects_and_documents_are_bounded_and_keep_tls() {
    let issuer = Issuer::start().await;
    let keys = issuer.server.url() + "/keys";
    let server = Backend::with(move |request| {
        let location = match request.target[1..].parse::<u32>() {
            Ok(1) => keys.clone(),
            Ok(left) => (left - 1).to_string(),
            Err(_) => return std::future::ready(answer(200, " ".repeat(2 << 20))),
        };
        let mut response = answer(302, "");
        response
            .headers_mut()
            .insert("location", location.parse().unwrap());
        std::future::ready(response)
    })
    .await;
    let authority = Authority::new();
    let secure = tls_front(server.address, |host| authority.issue(host)).await;
    let cases = [
        (jwks(server.url() + "/5"), 200, ""),
        (jwks(server.url() + "/6"), 503, "more than 5 redirects"),
        (
            jwks(server.url() + "/large"),
            503,
            "more than 1048576 bytes",
        ),
        (
            jwks(format!("https://{secure}/2")) + ", plain_http = true",
            503,
            "expected https://",
        ),
    ];
    let backend = Backend::echo().await;
    let gate = prepare(&backend, cases.clone().map(|case| case.0));
    let gate = gate
        .with("SSL_CERT_FILE", authority.path().display())
        .start()
        .await;
    for (route, (keys, expected, cause)) in cases.into_iter().enumerate() {
        assert_eq!(status(&gate, route, &issuer.key).await, expected, "{keys}");
        gate.logs(cause).await;
    }
    assert_eq!(issuer.fetches(), 1);
}

#[tokio::test]
async fn each_scheme_uses_its_proxy_and_loopback_uses_none() {
    let issuer = Issuer::start().await;
    let authority = Authority::new();
    let secure = tls_front(issuer.server.address, |_| authority.issue("id.invalid")).await;
    let tunnel = Backend::streaming(free_address(), move |request| async move {
        assert_eq!(
            request.headers()["proxy-authorization"],
            format!("Basic {}", STANDARD.encode("gate:p@ss"))
        );
        tokio::spawn(async move {
            let mut client = TokioIo::new(hyper::upgrade::on(request).await.unwrap());
            let _ = copy_bidirectional(&mut client, &mut TcpStream::connect(secure).await.unwrap())
                .await;
        });
        Ok(answer(200, ""))
    })
    .await;
    // This one responds to requests for any host, as a proxy for plain HTTP does.
    let relay = Issuer::start().await;
    let cases = [
        (jwks("https://id.invalid/keys"), &issuer.key, 200),
        (jwks("https://other.invalid/keys"), &issuer.key, 503),
        (
            jwks("http://id.invalid/keys") + ", plain_http = true",
            &relay.key,
            200,
        ),
        (jwks(issuer.server.url() + "/keys"), &issuer.key, 200),
    ];
    let backend = Backend::echo().await;
    let gate = prepare(&backend, cases.clone().map(|case| case.0))
        .with("SSL_CERT_FILE", authority.path().display())
        .with(
            "HTTPS_PROXY",
            format!("http://gate:p%40ss@{}", tunnel.address),
        )
        .with("HTTP_PROXY", relay.server.url())
        .start()
        .await;
    for (route, (keys, key, expected)) in cases.into_iter().enumerate() {
        assert_eq!(status(&gate, route, key).await, expected, "{keys}");
    }
}

#[tokio::test]
async fn a_ca_file_replaces_other_authorities_and_may_hold_the_servers_certificate() {
    let issuer = Issuer::start().await;
    let directory = tempfile::tempdir().unwrap();
    let self_signed = async |file: &str, has_name: bool, last_year| {
        let path = directory.path().join(file);
        let address = tls_front(issuer.server.address, |host| {
            let mut params =
                CertificateParams::new(Vec::from_iter(has_name.then(|| host.to_owned()))).unwrap();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.not_after = date_time_ymd(last_year, 1, 1);
            let key = KeyPair::generate().unwrap();
            std::fs::write(
                &path,
                params.self_signed(&key).unwrap().pem() + &key.serialize_pem(),
            )
            .unwrap();
            (path.clone(), path.clone())
        });
        (address.await, path)
    };
    let (named, named_file) = self_signed("named", true, 4000).await;
    let (nameless, nameless_file) = self_signed("nameless", false, 4000).await;
    let (expired, _) = self_signed("expired", true, 2000).await;
    let authority = Authority::new();
    let signed = tls_front(issuer.server.address, |host| authority.issue(host)).await;
    let misnamed = tls_front(issuer.server.address, |_| authority.issue("other.invalid")).await;
    let cases = [
        (named, None, 200),
        (nameless, None, 503),
        (expired, None, 503),
        (signed, None, 503),
        (signed, Some(authority.path()), 200),
        (misnamed, Some(authority.path()), 503),
        (named, Some(authority.path()), 503),
        (nameless, Some(nameless_file.clone()), 200),
        (named, Some(nameless_file), 503),
        (named, Some(named_file.with_extension("missing")), 503),
    ];
    let entries = cases.iter().map(|(server, file, _)| {
        let file = file.as_ref().map(|file| format!(", ca_file = {file:?}"));
        jwks(format!("https://{server}/keys")) + &file.unwrap_or_default()
    });
    let backend = Backend::echo().await;
    let gate = prepare(&backend, entries)
        .with("SSL_CERT_DIR", directory.path().display())
        .start()
        .await;
    for (route, (_, _, expected)) in cases.into_iter().enumerate() {
        assert_eq!(
            status(&gate, route, &issuer.key).await,
            expected,
            "case {route}"
        );
    }
    gate.logs("cannot use the ca_file").await;
}

#[tokio::test]
async fn the_systems_authorities_stay_beside_those_of_a_variable() {
    let issuer = Issuer::start().await;
    let [public, private] = [(); 2].map(|()| Authority::new());
    let mut entries = Vec::new();
    for authority in [&public, &private] {
        let server = tls_front(issuer.server.address, |host| authority.issue(host)).await;
        entries.push(jwks(format!("https://{server}/keys")));
    }
    let backend = Backend::echo().await;
    let mut gate = prepare(&backend, entries).with("SSL_CERT_FILE", private.path().display());
    // Only the gate's own mount namespace has this directory in place of the system's.
    let script = format!(
        "mount --bind {:?} /etc/ssl/certs && exec \"$@\"",
        public.path().parent().unwrap()
    );
    gate.spawn_as(gate.command(&["unshare", "--mount", "sh", "-c", &script, "sh"]));
    gate.serving().await;
    for route in 0..2 {
        assert_eq!(status(&gate, route, &issuer.key).await, 200);
    }
}

#[tokio::test]
async fn a_key_verifies_only_the_tokens_of_its_issuer() {
    let issuers = [Issuer::start().await, Issuer::start().await];
    let urls = issuers.each_ref().map(|issuer| issuer.server.url());
    let misspelt = format!("{}/", urls[0]);
    let backend = Backend::echo().await;
    let gate = prepare(
        &backend,
        [
            format!("issuer = {urls:?}"),
            format!("issuer = {misspelt:?}"),
        ],
    )
    .start()
    .await;
    for (signer, named, expected) in [(0, 0, 200), (1, 1, 200), (0, 1, 401), (1, 0, 401)] {
        assert_eq!(
            send(
                &gate,
                0,
                &issuers[signer].key,
                json!({ "iss": urls[named] })
            )
            .await
            .status,
            expected
        );
    }
    assert_eq!(
        send(&gate, 1, &issuers[0].key, json!({ "iss": misspelt }))
            .await
            .status,
        503
    );
    gate.logs("its configuration names the issuer").await;
}

#[tokio::test]
async fn a_tenant_must_be_accepted_and_fit_the_issuer_and_the_key() {
    let [shared, of_red] = ["shared", "red"].map(|id| Key::new(id, Algorithm::ES256));
    let keys = [(&shared, "{tenantid}"), (&of_red, "red")].map(|(key, tenant)| {
        changed(
            key.public(),
            json!({ "issuer": format!("https://id.invalid/{tenant}/v2.0") }),
        )
    });
    let server = Backend::with(move |request| {
        let url = format!("http://{}", request.header("host").unwrap());
        let tenant = request.target.split('/').nth(1).unwrap().replace("common", "{tenantid}");
        let document = json!({ "issuer": format!("{url}/{tenant}"), "jwks_uri": format!("{url}/keys"), "keys": keys });
        std::future::ready(answer(200, document.to_string()))
    })
    .await;
    let url = server.url();
    let entries = ["['red']", "['red', 'blue']", "'any'"]
        .map(|tenants| format!("issuer = '{url}/{{tenantid}}', tenants = {tenants}"));
    let backend = Backend::echo().await;
    let gate = prepare(&backend, entries).start().await;
    for (route, key, named, tid, customer) in [
        (0, &shared, "red", Some("red"), Some("ada")),
        (0, &shared, "blue", Some("blue"), None),
        (1, &shared, "blue", Some("blue"), Some("blue/ada")),
        (1, &shared, "blue", Some("red"), None),
        (1, &shared, "blue", None, None),
        (2, &shared, "green", Some("green"), Some("green/ada")),
        (2, &shared, "green", Some("red"), None),
        (2, &shared, "red/x", Some("red/x"), None),
        (2, &shared, "{tenantid}", None, None),
        (2, &of_red, "red", Some("red"), Some("red/ada")),
        (2, &of_red, "green", Some("green"), None),
    ] {
        let reply = send(
            &gate,
            route,
            key,
            json!({ "iss": format!("{url}/{named}"), "tid": tid }),
        )
        .await;
        let expected = (if customer.is_some() { 200 } else { 401 }, customer);
        assert_eq!(
            (reply.status, reply.json()["headers"]["x-customer"].as_str()),
            expected,
            "{route} {named} {tid:?}"
        );
    }
    assert!(
        server
            .received()
            .iter()
            .all(|request| !request.target.contains("green"))
    );
}

//! JSON Web Tokens, from an issuer on loopback.

use futures::future::join_all;
use jsonwebtoken::{Algorithm, EncodingKey};
use serde_json::json;

use super::issuer::{Issuer, Key, changed, now, tls_front};
use crate::gateway::support::{Authority, Backend, Gate, Reply, until};

/// Starts a gate whose route accepts the issuer's tokens. `more` follows the route's keys.
async fn start(issuer: &Issuer, more: &str) -> (Gate, Backend) {
    let backend = Backend::echo().await;
    let requests = backend.requests(&format!(
        "auth = [\"staff\"]\n{more}\n{}",
        issuer.auth("staff")
    ));
    (Gate::new(&requests).start().await, backend)
}

async fn send(gate: &Gate, bearer: &str) -> Reply {
    gate.get("/", &[("authorization", bearer)]).await
}

#[tokio::test]
async fn each_family_of_signatures_is_accepted() {
    use Algorithm::{ES256, ES384, EdDSA, PS256, PS512, RS256, RS512};
    let issuer = Issuer::start().await;
    let rsa = Key::new("rsa", RS256);
    let others =
        [ES256, ES384, EdDSA].map(|algorithm| Key::new(&format!("{algorithm:?}"), algorithm));
    let mut published = vec![
        json!({ "kty": "unknown" }),
        changed(rsa.public(), json!({ "alg": null })),
    ];
    published.extend(others.iter().map(Key::public));
    issuer.publish(Some(published));
    let (gate, _backend) = start(&issuer, "").await;
    let rsas = [RS256, RS512, PS256, PS512].map(|algorithm| Key {
        algorithm,
        ..rsa.clone()
    });
    for key in rsas.iter().chain(&others) {
        for header in [json!({}), json!({ "kid": null })] {
            let bearer = key.bearer(header, &issuer.claims(json!({})));
            let reply = send(&gate, &bearer).await;
            assert_eq!(reply.status, 200, "{:?}: {reply:?}", key.algorithm);
            assert_eq!(reply.json()["headers"]["authorization"], bearer);
        }
    }
    assert_eq!(issuer.fetches(), 1);
}

#[tokio::test]
async fn forged_tokens_get_401_and_name_no_place_to_fetch_from() {
    let (issuer, forger) = (Issuer::start().await, Issuer::start().await);
    let rsa = Key::new("rsa", Algorithm::RS256);
    let for_encryption = Key::new("encryption", Algorithm::ES256);
    let shared_secret = json!({ "kty": "oct", "kid": "secret", "k": "c2VjcmV0" });
    let encrypting = changed(for_encryption.public(), json!({ "use": "enc" }));
    issuer.publish(Some(vec![
        issuer.key.public(),
        rsa.public(),
        encrypting,
        shared_secret,
    ]));
    let (gate, backend) = start(&issuer, "").await;
    let claims = issuer.claims(json!({}));
    let symmetric = |id: &str, secret: &[u8]| Key {
        id: id.to_owned(),
        algorithm: Algorithm::HS256,
        secret: EncodingKey::from_secret(secret).unwrap(),
    };
    let unsigned = issuer.key.bearer(json!({ "alg": "none" }), &claims);
    let elsewhere = format!("{}/keys", forger.server.url());
    let hints = json!({ "jku": elsewhere, "x5u": elsewhere, "jwk": forger.key.public() });
    let padded = Key {
        algorithm: Algorithm::PS256,
        ..rsa.clone()
    };
    for (case, bearer) in [
        ("none", unsigned[..=unsigned.rfind('.').unwrap()].to_owned()),
        (
            "public key as secret",
            symmetric("rsa", rsa.public().to_string().as_bytes()).bearer(json!({}), &claims),
        ),
        (
            "published secret",
            symmetric("secret", b"secret").bearer(json!({}), &claims),
        ),
        ("another key", forger.key.bearer(json!({}), &claims)),
        (
            "keys in the header",
            forger.key.bearer(hints.clone(), &claims),
        ),
        (
            "crit",
            issuer.key.bearer(json!({ "crit": ["exp"] }), &claims),
        ),
        ("key for RS256", padded.bearer(json!({}), &claims)),
        (
            "key of another type",
            issuer.key.bearer(json!({ "kid": "rsa" }), &claims),
        ),
        (
            "key for encryption",
            for_encryption.bearer(json!({}), &claims),
        ),
        ("no token", "Bearer a.b.c".to_owned()),
    ] {
        let reply = send(&gate, &bearer).await;
        assert_eq!(reply.status, 401, "{case}");
        let challenge = reply.header("www-authenticate").unwrap();
        assert!(
            challenge.starts_with(r#"Bearer realm="staff", error="invalid_token""#),
            "{challenge}"
        );
    }
    let valid = issuer.key.bearer(hints, &claims);
    let twice = [
        ("authorization", valid.as_str()),
        ("authorization", "Bearer other"),
    ];
    assert_eq!(gate.get("/", &twice).await.status, 401);
    let anonymous = gate.get("/", &[]).await;
    assert_eq!(
        anonymous.header("www-authenticate"),
        Some(r#"Bearer realm="staff""#)
    );
    assert!(backend.received().is_empty());
    assert_eq!(send(&gate, &valid).await.status, 200);
    assert!(forger.server.received().is_empty());
}

#[tokio::test]
async fn claims_decide_between_200_401_and_403() {
    let issuer = Issuer::start().await;
    let (gate, _backend) = start(&issuer, r#"scopes = ["read", "write"]"#).await;
    for (changes, status) in [
        (json!({}), 200),
        (
            json!({ "aud": ["web", "api"], "sub": 7, "scope": ["write", "read"] }),
            200,
        ),
        (json!({ "exp": null }), 401),
        (json!({ "exp": now() - 31.0 }), 401),
        (json!({ "nbf": now() + 3_600.0 }), 401),
        (json!({ "iss": null }), 401),
        (json!({ "iss": "https://id.example.net" }), 401),
        (json!({ "aud": null }), 401),
        (json!({ "aud": ["web", "api2"] }), 401),
        (json!({ "sub": null }), 401),
        (json!({ "sub": "a".repeat(257) }), 401),
        (json!({ "scope": "read writer" }), 403),
        (json!({ "scope": null }), 403),
    ] {
        let claims = changed(
            issuer.claims(json!({ "scope": "read other write" })),
            changes.clone(),
        );
        let reply = send(&gate, &issuer.key.bearer(json!({}), &claims)).await;
        assert_eq!(reply.status, status, "{changes}");
    }
    // These have one second to spare, so only an exchange within that time counts.
    for (claim, offset, status) in [("exp", -29.0, 200), ("nbf", 29.0, 200), ("nbf", 31.0, 401)] {
        until("an exchange takes less than a second", async || {
            let begun = now();
            let bearer = issuer.bearer(json!({ claim: begun + offset, "scope": "read write" }));
            let found = send(&gate, &bearer).await.status;
            let is_quick = now() < begun + 1.0;
            assert!(found == status || !is_quick, "{claim} {offset}: {found}");
            is_quick
        })
        .await;
    }
}

#[tokio::test]
async fn a_new_key_is_fetched_at_once_and_unknown_ones_not_again() {
    let issuer = Issuer::start().await;
    let (gate, backend) = start(&issuer, "").await;
    let claims = issuer.claims(json!({}));
    assert_eq!(send(&gate, &issuer.bearer(json!({}))).await.status, 200);
    let second = Key::new("second", Algorithm::EdDSA);
    issuer.publish(Some(vec![second.public()]));
    let (rotated, begun) = (second.bearer(json!({}), &claims), now());
    let replies = join_all((0..20).map(|_| send(&gate, &rotated))).await;
    assert!(replies.iter().all(|reply| reply.status == 200));
    assert_eq!(issuer.fetches(), 2);

    gate.apply(&backend.requests(&format!("auth = [\"renamed\"]\n{}", issuer.auth("renamed"))))
        .await;
    for id in ["first", "third", "../../key"].repeat(5) {
        let unknown = issuer.key.bearer(json!({ "kid": id }), &claims);
        assert_eq!(send(&gate, &unknown).await.status, 401, "{id}");
    }
    assert!(issuer.fetches() <= 2 + ((now() - begun) / 30.0) as usize);
    assert_eq!(
        issuer.server.received().len(),
        2 * issuer.fetches(),
        "discovery and keys only"
    );
}

#[tokio::test]
async fn keys_stay_while_the_issuer_fails() {
    let issuer = Issuer::start().await;
    issuer.publish(None);
    let (gate, _backend) = start(&issuer, "").await;
    let valid = issuer.bearer(json!({}));
    let without_keys = send(&gate, &valid).await;
    assert_eq!(
        (without_keys.status, without_keys.header("retry-after")),
        (503, Some("1"))
    );
    gate.logs("the answer is 500").await;
    issuer.publish(Some(vec![issuer.key.public()]));
    until("the keys arrive", async || {
        send(&gate, &valid).await.status == 200
    })
    .await;

    let issuer = Issuer::start().await;
    let (gate, _backend) = start(&issuer, "").await;
    let valid = issuer.bearer(json!({}));
    assert_eq!(send(&gate, &valid).await.status, 200);
    issuer.publish(None);
    let unknown = issuer
        .key
        .bearer(json!({ "kid": "second" }), &issuer.claims(json!({})));
    assert_eq!(send(&gate, &unknown).await.status, 401);
    assert!(issuer.fetches() >= 2);
    assert_eq!(send(&gate, &valid).await.status, 200);
}

#[tokio::test]
async fn keys_come_only_from_a_server_with_a_trusted_certificate() {
    let (issuer, backend, authority) = (
        Issuer::start().await,
        Backend::echo().await,
        Authority::new(),
    );
    let address = tls_front(issuer.server.address, |host| authority.issue(host)).await;
    let auth = issuer
        .auth("staff")
        .replace(" }", &format!(", jwks = \"https://{address}/keys\" }}"));
    let requests = backend.requests(&format!("auth = [\"staff\"]\n{auth}"));
    for (trusted, status) in [(&Authority::new(), 503), (&authority, 200)] {
        let gate = Gate::new(&requests).with("SSL_CERT_FILE", trusted.path().display());
        assert_eq!(
            send(&gate.start().await, &issuer.bearer(json!({})))
                .await
                .status,
            status
        );
    }
}

#[tokio::test]
async fn the_service_learns_the_client_of_either_issuer() {
    let (staff, guests, backend) = (
        Issuer::start().await,
        Issuer::start().await,
        Backend::echo().await,
    );
    let requests = backend.requests(&format!(
        "auth = [\"staff\", \"guests\"]\n\
         request_headers = {{ set = {{ x-customer = \"{{auth}}/{{customer}}\", x-plan = \"{{plan}}\" }} }}\n{}{}",
        staff.auth("staff"),
        guests.auth("guests")
    ));
    let gate = Gate::new(&requests).start().await;
    for (bearer, customer, plan) in [
        (
            staff.bearer(json!({ "tier": "gold" })),
            "staff/acme",
            json!("gold"),
        ),
        (
            guests.bearer(json!({ "sub": "a\r\nx-plan: gold" })),
            "guests/a%0D%0Ax-plan: gold",
            json!(null),
        ),
    ] {
        let reply = gate
            .get("/", &[("authorization", &bearer), ("x-plan", "forged")])
            .await;
        let headers = &reply.json()["headers"];
        assert_eq!(
            (&headers["x-customer"], &headers["x-plan"]),
            (&json!(customer), &plan)
        );
    }
}

#[tokio::test]
async fn the_name_of_a_group_or_a_customer_is_one_scope() {
    let issuer = Issuer::start().await;
    let backend = Backend::echo().await;
    let claims = "scopes = ['groups', 'cognito:groups', 'realm.Role', 'scp', 'sub']";
    let auth = issuer.auth("staff");
    let requests = backend.requests(&format!("auth = 'staff'\nscopes = 'admin'\n{auth}{claims}"));
    let gate = Gate::new(&requests).start().await;
    for (claims, status) in [
        (json!({ "groups": ["billing", "admin"] }), 200),
        (json!({ "groups": "admin" }), 200),
        (json!({ "scp": "billing admin" }), 200),
        (json!({ "sub": "admin" }), 200),
        (json!({ "groups": ["billing admin"] }), 403),
        (json!({ "groups": "billing admin" }), 403),
        (json!({ "cognito:groups": "billing admin" }), 403),
        (json!({ "realm": { "Role": "billing admin" } }), 403),
        (json!({ "scp": ["billing admin"] }), 403),
        (json!({ "sub": "billing admin" }), 403),
    ] {
        let reply = send(&gate, &issuer.bearer(claims.clone())).await;
        assert_eq!(reply.status, status, "{claims}");
    }
}

//! The manual's recipes for issuers, with tokens of each issuer's shape. One local server stands in for all hosts.

use jsonwebtoken::Algorithm;
use serde_json::{Value, json};

use super::issuer::{Key, changed, now, tls_front};
use crate::gateway::support::{Authority, Backend, Gate, answer};

const MANUAL: &str = include_str!("../../../../docs/guides/issuers.md");
const TENANT: &str = "11111111-2222-3333-4444-555555555555";

/// Returns claims, the path that they may use, and the client that the service sees.
#[rustfmt::skip]
fn tokens() -> [(Value, &'static str, &'static str); 11] {
    [
        (json!({ "iss": format!("https://login.microsoftonline.com/{TENANT}/v2.0"), "aud": "66666666-7777-8888-9999-000000000000", "tid": TENANT, "oid": "o1", "scp": "write read", "ver": "2.0" }), "/scoped", "entra/o1/"),
        (json!({ "iss": format!("https://sts.windows.net/{TENANT}/"), "aud": "api://orders", "tid": TENANT, "oid": "o2", "roles": ["read"], "ver": "1.0" }), "/scoped", "entra/o2/"),
        (json!({ "iss": "https://example.okta.com/oauth2/default", "aud": "api://default", "scp": ["openid", "read"], "groups": ["Everyone", "gold"] }), "/scoped", "okta/ada/gold"),
        (json!({ "iss": "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_Example", "client_id": "1example23456789", "token_use": "access", "scope": "read", "cognito:groups": ["beta", "staff"] }), "/scoped", "cognito/ada/beta"),
        (json!({ "iss": "https://accounts.google.com", "aud": "1234-example.apps.googleusercontent.com" }), "/", "google/ada/"),
        (json!({ "iss": "accounts.google.com", "aud": "1234-example.apps.googleusercontent.com" }), "/", "google/ada/"),
        (json!({ "iss": "https://example.eu.auth0.com/", "aud": ["https://api.example.net", "https://example.eu.auth0.com/userinfo"], "sub": "auth0|7", "scope": "openid read", "https://example.net/plan": "gold" }), "/scoped", "auth0/auth0|7/gold"),
        (json!({ "iss": "https://id.example.net/realms/shop", "aud": ["orders", "account"], "scope": "read", "realm_access": { "roles": ["offline_access", "gold"] } }), "/scoped", "keycloak/ada/gold"),
        (json!({ "iss": "https://example.supabase.co/auth/v1", "aud": "authenticated", "app_metadata": { "plan": "free" }, "user_metadata": { "plan": "gold" } }), "/", "supabase/ada/free"),
        (json!({ "iss": "https://example.cloudflareaccess.com", "aud": ["0123456789abcdef"], "type": "app" }), "/", "cloudflare/ada/"),
        (json!({ "iss": "https://kubernetes.default.svc.cluster.local", "aud": ["orders"], "sub": "system:serviceaccount:shop:web", "kubernetes.io": { "namespace": "shop" } }), "/", "kubernetes/shop/"),
    ]
}

/// Starts a server that has discovery below every path, and a key at every other path.
async fn issuers(key: Value) -> Backend {
    Backend::with(move |request| {
        let url = format!("https://{}{}", request.header("host").unwrap(), request.target);
        let has_slash = url.contains("auth0") || url.contains("sts.windows");
        let slash = if has_slash { "/" } else { "" };
        std::future::ready(match url.strip_suffix("/.well-known/openid-configuration") {
            Some(base) => answer(200, json!({ "issuer": format!("{base}{slash}"), "jwks_uri": format!("{base}/keys") }).to_string()),
            None if request.header("accept").unwrap().contains("application/jwk-set+json") => answer(200, json!({ "keys": [key] }).to_string()),
            None => answer(406, ""),
        })
    })
    .await
}

#[tokio::test]
async fn each_recipe_accepts_the_tokens_of_its_issuer_for_its_audience() {
    let key = Key::new("key", Algorithm::RS256);
    let server = issuers(key.public()).await;
    let authority = Authority::new();
    let address = tls_front(server.address, |host| authority.issue(host)).await;
    let local = |text: &str| {
        text.replace("https://", &format!("https://{address}/"))
            .replace("\"accounts.", &format!("\"{address}/accounts."))
            .replace(
                "/etc/weir/cluster-ca.pem",
                authority.path().to_str().unwrap(),
            )
    };
    let blocks = MANUAL
        .split("```")
        .filter_map(|block| block.strip_prefix("toml\n"));
    let recipes: Vec<_> = blocks
        .filter(|block| block.starts_with("[[auth]]"))
        .collect();
    let mut names = Vec::from(tokens().map(|(_, _, client)| client.split('/').next().unwrap()));
    names.dedup();
    assert_eq!(recipes.len(), names.len());
    let backend = Backend::echo().await;
    let requests = backend.requests(&format!(
        "[defaults]\nauth = {names:?}\nrequest_headers.set.x-client = '{{auth}}/{{customer}}/{{plan}}'\n\
         [[route]]\nname = 'scoped'\npath = '/scoped'\nservice = 'backend'\nscopes = ['read']\n\
         [[limit]]\nname = 'plans'\nper = 'customer'\nrate = '99 requests/s'\nplans.gold = 'unlimited'\n{}",
        local(&recipes.concat())
    ));
    let gate = Gate::new(&requests);
    let gate = gate
        .with("SSL_CERT_FILE", authority.path().display())
        .start()
        .await;
    for (claims, path, client) in tokens() {
        let claims = changed(
            json!({ "sub": "ada", "exp": now() + 3_600.0 }),
            local(&claims.to_string()).parse().unwrap(),
        );
        let send = async |changes| {
            let bearer = key.bearer(json!({}), &changed(claims.clone(), changes));
            let header = match client.starts_with("cloudflare") {
                true => ("cf-access-jwt-assertion", &bearer["Bearer ".len()..]),
                false => ("authorization", &*bearer),
            };
            gate.get(path, &[header]).await
        };
        let reply = send(json!({})).await;
        assert_eq!(reply.json()["headers"]["x-client"], client, "{reply:?}");
        for changes in [
            json!({ "aud": "other" }),
            json!({ "aud": null, "client_id": "other" }),
        ] {
            assert_eq!(send(changes).await.status, 401, "{client}");
        }
    }
}

//! API keys.

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::issuer::{Issuer, changed};
use crate::gateway::support::{Backend, Gate, until};

/// Returns a line of the file with keys.
pub(super) fn stored(key: &str, owner: Value) -> String {
    let hash = digest(&SHA256, key.as_bytes());
    let hex: String = hash
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    format!("{}\n", changed(owner, json!({ "sha256": hex })))
}

#[tokio::test]
async fn the_first_credential_decides_and_no_key_is_forwarded() {
    let (issuer, backend) = (Issuer::start().await, Backend::echo().await);
    let keys = |name, header| {
        format!("[[auth]]\nname = \"{name}\"\napi_keys = {{ header = \"{header}\" }}\n")
    };
    let more = [
        "auth = [\"staff\", \"partners\", \"agents\"]\nscopes = [\"orders\"]\n\
         request_headers = { set = { x-client = \"{auth} {customer} {plan}.\" } }\n\
         [[route]]\nname = \"open\"\npath = \"/open\"\nservice = \"backend\"\nauth = []\n",
        &issuer.auth("staff"),
        &keys("partners", "X-Api-Key"),
        &keys("agents", "authorization"),
    ];
    let gate = Gate::new(&backend.requests(&more.concat()));
    let file = [
        stored(
            "k1",
            json!({ "auth": "partners", "customer": "acme", "plan": "gold", "scopes": ["orders"] }),
        ),
        stored("k2", json!({ "auth": "partners", "customer": "zenith" })),
        stored(
            "k3",
            json!({ "auth": "agents", "customer": "bot", "scopes": ["orders"] }),
        ),
    ];
    gate.write("edge.keys", &file.concat());
    let gate = gate.start().await;
    let token = issuer.bearer(json!({ "scope": "orders" }));
    for (path, key, authorization, status, client) in [
        ("/", "k1", "", 200, Some("partners acme gold.")),
        ("/", "k1", "Basic YTpi", 200, Some("partners acme gold.")),
        ("/", "k1", &token, 200, Some("staff acme .")),
        ("/", "", "bearer  k3", 200, Some("agents bot .")),
        ("/", "k1", "Bearer wrong", 401, None),
        ("/", "K1", "", 401, None),
        ("/", "k3", "", 401, None),
        ("/", "", "", 401, None),
        ("/", "k2", "", 403, None),
        ("/open", "k1", "Bearer k3", 200, None),
    ] {
        let reply = gate
            .get(
                path,
                &[("x-api-key", key), ("authorization", authorization)],
            )
            .await;
        let found = reply.json()["headers"]["x-client"].clone();
        assert_eq!(
            (reply.status, found.as_str()),
            (status, client),
            "{key} {authorization}"
        );
    }
    let forwarded = backend.received().into_iter().map(|request| {
        assert_eq!(request.header("x-api-key"), None);
        request
            .header("authorization")
            .unwrap_or_default()
            .to_owned()
    });
    assert_eq!(
        forwarded.collect::<Vec<_>>(),
        ["", "Basic YTpi", &token, "", ""]
    );

    gate.write("edge.keys", &file[1..].concat());
    until("the key is revoked", async || {
        gate.get("/", &[("x-api-key", "k1")]).await.status == 401
    })
    .await;
    let challenges = r#"Bearer realm="staff", ApiKey realm="partners", header="x-api-key", Bearer realm="agents""#;
    assert_eq!(
        gate.get("/", &[]).await.header("www-authenticate"),
        Some(challenges)
    );
}

#[tokio::test]
async fn a_damaged_file_fails_the_check_and_a_reload() {
    let backend = Backend::echo().await;
    let more = "auth = 'partners'\n[[auth]]\nname = 'partners'\napi_keys = {}";
    let gate = Gate::new(&backend.requests(more));
    let file = stored("k1", json!({ "auth": "partners", "customer": "acme" }));
    gate.write("edge.keys", &file);
    let gate = gate.start().await;
    gate.write("edge.keys", &(file + "oops"));
    let checked = gate.command(&[]).arg("--check").output().unwrap();
    assert_eq!(checked.status.code(), Some(1));
    gate.signal(nix::sys::signal::Signal::SIGHUP);
    gate.logs("this process goes on").await;
    assert_eq!(gate.get("/", &[("x-api-key", "k1")]).await.status, 200);
}

#[tokio::test]
async fn gates_with_peers_report_files_of_keys_that_differ() {
    let backend = Backend::echo().await;
    let more = "auth = 'partners'\n[[auth]]\nname = 'partners'\napi_keys = {}";
    let gates = Gate::several::<2>(&backend.requests(more));
    let line = |key, created: u64| {
        stored(
            key,
            json!({ "auth": "partners", "customer": "acme", "created_at_seconds": created }),
        )
    };
    gates[0].write("edge.keys", &(line("k1", 1) + &line("k2", 1)));
    gates[1].write("edge.keys", &(line("k3", 2) + &line("k1", 2)));
    let gates = Gate::start_all(gates).await;
    for gate in &gates {
        gate.logs("edge.keys differs from the file of the gate at 127.")
            .await;
        assert_eq!(gate.metric("weir_peers_with_other_file").await, 1.0);
        gate.status().expect(1, &["edge.keys differs"]);
    }

    gates[1].write("edge.keys", &(line("k2", 2) + &line("k1", 2)));
    for gate in &gates {
        gate.metric_falls_to_zero("weir_peers_with_other_file")
            .await;
    }
}

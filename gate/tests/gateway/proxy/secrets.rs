//! `{secret:NAME}`.

use std::{fs, os::unix::fs::symlink};

use super::setup::{authorize, explain, inspected_gate, logged, route};
use crate::gateway::support::{Backend, Gate, answer, until};

const KEYS: &str = "strip_prefix = '/model'\nadd_prefix = '/v1'\n\
    request_headers.set = { authorization = 'Bearer {secret:key}', x-plain = '{secret:key}:{secret:key}' }\n";

async fn prepare(more: &str) -> (Backend, Gate) {
    let backend = Backend::with(async |_| answer(200, "")).await;
    let requests = backend.requests(&(route("model", "/model", KEYS) + more));
    let gate = inspected_gate(&requests.replace("http://", "h2c://")).with("LOG_LEVEL", "trace");
    let directory = gate.directory().join("secrets");
    (backend, gate.set_text("secrets", directory.display()))
}

/// Changes the secret as Kubernetes does: it swaps a link to a directory.
fn rotate(gate: &Gate, version: u8) {
    gate.write(
        &format!("secrets/..{version}/key"),
        &format!("sesame{version}\n"),
    );
    let directory = gate.directory().join("secrets");
    symlink(format!("..{version}"), directory.join("..next")).unwrap();
    fs::rename(directory.join("..next"), directory.join("..data")).unwrap();
}

#[tokio::test]
async fn only_the_service_gets_a_secret_and_its_new_values() {
    let (backend, gate) = prepare("").await;
    rotate(&gate, 1);
    symlink("..data/key", gate.directory().join("secrets/key")).unwrap();
    let gate = gate.start().await;
    let send = async |path| {
        let forged = [("authorization", "mine"), ("x-plain", "{secret:key}")];
        assert_eq!(gate.get(path, &forged).await.status, 200);
        backend.received().pop().unwrap()
    };
    assert_eq!(
        send("/model").await.header("x-plain"),
        Some("sesame1:sesame1")
    );
    assert_eq!(send("/").await.header("x-plain"), None);
    rotate(&gate, 2);
    until("the new value is sent", async || {
        send("/model").await.header("authorization") == Some("Bearer sesame2")
    })
    .await;

    let permission = authorize(&gate, "GET", "/model").await;
    assert_eq!(
        (permission.status, permission.header("x-plain")),
        (200, None)
    );
    let (json, text) = explain(&gate, "/model/chat").await;
    assert!(
        json["service_path"] == "/v1/chat" && text.contains("/v1/chat"),
        "{json}"
    );
    for output in [
        format!("{permission:?}"),
        json.to_string(),
        text,
        logged(&gate, "/model").await.to_string(),
        gate.page("/metrics").await.body,
        gate.log(),
    ] {
        assert!(!output.contains("sesame"), "{output}");
    }
}

#[tokio::test]
async fn a_missing_secret_closes_only_its_route_and_costs_nothing() {
    let (backend, gate) =
        prepare("[[limit]]\nname = 'once'\nroutes = 'model'\nrate = '1 requests/day'").await;
    let gate = gate.start().await;
    gate.logs("secrets/key: No such file").await;
    assert_eq!(gate.get("/model", &[]).await.status, 503);
    assert_eq!(authorize(&gate, "GET", "/model").await.status, 503);
    assert_eq!(logged(&gate, "/model").await["reason"], "no_secret");
    let (json, text) = explain(&gate, "/model").await;
    assert!(
        json["reason"] == "no_secret" && text.contains("\"key\""),
        "{text}"
    );
    assert!(backend.received().is_empty());
    assert_eq!(gate.get("/", &[]).await.status, 200);
    gate.write("secrets/key", "sesame");
    gate.logs("read a new value of a secret").await;
    assert_eq!(gate.get("/model", &[]).await.status, 200);
}

#[tokio::test]
async fn a_check_names_the_flaw_without_the_content() {
    let check = |gate: &Gate, code, expected| {
        let output = gate.command(&[]).arg("--check").output().unwrap();
        let text = format!("{output:?}");
        assert_eq!(output.status.code(), Some(code), "{text}");
        assert!(
            text.contains(expected) && !text.contains("sesame"),
            "{text}"
        );
    };
    let (_backend, gate) = prepare("").await;
    check(&gate, 1, "is not a directory");
    gate.write("secrets/key", "sesame\nsesame");
    check(&gate, 1, "has several lines");
    gate.write("secrets/key", "sesame\r\n");
    check(&gate, 0, "");
    check(&gate.without("secrets"), 1, "the gate file");
}

#[test]
fn a_check_reads_the_files_of_issuers() {
    let gate = Gate::new("version = 2");
    let requests = gate.directory().join("issuers.toml");
    let keys = gate.directory().join("keys.json");
    let gate = gate.set_text("requests", requests.display());
    let hidden = "jwks = '/run/credentials/weir-test.service/keys.json'".to_owned();
    for (setting, content, code, expected) in [
        (
            format!("ca_file = {keys:?}"),
            None,
            1,
            "cannot use the ca_file",
        ),
        (
            format!("jwks = {keys:?}"),
            None,
            1,
            "keys.json: No such file",
        ),
        (
            format!("jwks = {keys:?}"),
            Some("{}"),
            1,
            "expected a JWK Set",
        ),
        (format!("jwks = {keys:?}"), Some(r#"{"keys":[]}"#), 0, ""),
        (hidden, None, 0, "was not checked"),
    ] {
        let jwt = format!("{{ issuer = 'https://id.test', audience = 'api', {setting} }}");
        fs::write(
            &requests,
            format!("version = 2\n[[auth]]\nname = 'users'\njwt = {jwt}"),
        )
        .unwrap();
        if let Some(content) = content {
            fs::write(&keys, content).unwrap();
        }
        let output = gate.command(&[]).arg("--check").output().unwrap();
        let text = format!("{output:?}");
        assert!(
            output.status.code() == Some(code) && text.contains(expected),
            "{text}"
        );
    }
}

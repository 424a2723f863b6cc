//! Host names with several addresses. The gate has its own `/etc/hosts`, and no name server.

use std::{fs, net::SocketAddr};

use super::{file, has_healthy, named, responders};
use crate::gateway::support::{Backend, Gate, answer, free_address};

async fn start(requests: &str, hosts: &str) -> Gate {
    let mut gate = Gate::new(requests);
    let mut script = String::new();
    for (name, text) in [("hosts", hosts), ("nsswitch.conf", "hosts: files\n")] {
        let own = gate.write(name, text);
        script += &format!("/bin/mount --bind {} /etc/{name} && ", own.display());
    }
    script += "RESOLV_MULTI=on exec \"$@\"";
    gate.spawn_as(gate.command(&[
        "/usr/bin/unshare",
        "--mount",
        "/bin/sh",
        "-c",
        &script,
        "sh",
    ]));
    gate.serving().await;
    gate
}

#[tokio::test]
async fn each_address_is_an_endpoint_and_a_failed_lookup_keeps_them() {
    let a = named("a").await;
    let port = a.address.port();
    let beside = SocketAddr::new(free_address().ip(), port);
    let b = Backend::streaming(beside, async |_| Ok(answer(200, "b"))).await;
    let line = |backend: &Backend| format!("{} replicas.test\n", backend.address.ip());
    let requests = file(&format!("endpoints = 'http://replicas.test:{port}'"), "");
    let gate = start(
        &requests.replace("version = 2", "version = 1"),
        &(line(&a) + &line(&b)),
    )
    .await;
    assert_eq!(gate.metric("weir_upstream_healthy").await, 1.0);

    gate.apply(&requests).await;
    has_healthy(&gate, 2.0).await;
    let hosts = gate.directory().join("hosts");
    fs::write(&hosts, "").unwrap();
    gate.apply(&requests).await;
    gate.logs("keeping its last addresses").await;
    assert_eq!(responders(&gate).await.len(), 2);

    fs::write(&hosts, line(&b)).unwrap();
    has_healthy(&gate, 1.0).await;
    assert!(responders(&gate).await.iter().eq(["b"]));
}

#[tokio::test]
async fn servers_that_listen_in_one_family_lose_no_request() {
    let [a, b] = [named("a").await, named("b").await];
    let mut hosts = String::new();
    let urls = [("a.test", &a), ("b.test", &b)].map(|(name, backend)| {
        // An address of the test's own in the form of IPv6, at which nothing listens.
        hosts += &format!("::ffff:{} {name}\n", free_address().ip());
        hosts += &format!("{} {name}\n", backend.address.ip());
        format!("http://{name}:{}", backend.address.port())
    });
    let gate = start(&file(&format!("endpoints = {urls:?}"), ""), &hosts).await;
    has_healthy(&gate, 4.0).await;
    assert_eq!(responders(&gate).await.len(), 2);
    assert!(!gate.log().contains("cannot connect"));

    // Each of them has its slots once.
    let keys = format!("endpoints = {urls:?}\nslots.per_endpoint = 1");
    gate.apply(&file(&keys, "")).await;
    has_healthy(&gate, 2.0).await;
    assert_eq!(responders(&gate).await.len(), 2);
}

//! Endpoints with Unix sockets, and with an authority of their own.

use std::{fs, os::unix::fs::symlink, path::Path};

use http::Version;
use tokio::{
    io::copy_bidirectional,
    net::{TcpStream, UnixListener},
};

use super::{file, named};
use crate::gateway::support::{Authority, Backend, Gate, free_address, until};

/// Lets a backend listen on a Unix socket too.
fn listen(backend: &Backend, path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let listener = UnixListener::bind(path).unwrap();
    let address = backend.address;
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            tokio::spawn(async move {
                copy_bidirectional(&mut near, &mut TcpStream::connect(address).await?).await
            });
        }
    });
}

#[tokio::test]
async fn a_socket_carries_requests_grpc_and_checks() {
    let backend = Backend::echo().await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("App.sock");
    listen(&backend, &path);
    let service = format!("endpoints = 'unix:{}'\nhealth = '/up'", path.display());
    let gate = Gate::new(&file(&service, "")).start().await;
    let received = |target| {
        backend
            .received()
            .into_iter()
            .find(|one| one.target == target)
    };
    for (target, kind, version) in [
        ("/page", "text/plain", Version::HTTP_11),
        ("/call", "application/grpc", Version::HTTP_2),
    ] {
        assert_eq!(
            gate.get(target, &[("content-type", kind)]).await.status,
            200
        );
        assert_eq!(received(target).unwrap().version, version);
    }
    until("a check arrives", async || received("/up").is_some()).await;
    assert_eq!(received("/up").unwrap().header("host"), Some("localhost"));
}

#[tokio::test]
async fn only_sockets_in_the_allowed_directories_are_used() {
    let [public, private] = [named("public").await, named("private").await];
    let gate = Gate::new("version = 2");
    let root = gate.directory().to_owned();
    listen(&public, &root.join("app/http"));
    listen(&private, &root.join("app-admin/http"));
    listen(&private, &root.join("app/admin/http"));
    symlink(root.join("app-admin/http"), root.join("app/link")).unwrap();
    let gate = gate.set_text("services.socket_directories", root.join("app/").display());
    let gate = gate.start().await;
    for (path, status) in [
        ("app/http", 200),
        ("app-admin/http", 503),
        ("app/admin/http", 503),
        ("app/link", 502),
    ] {
        let service = format!("endpoints = 'unix:{}'", root.join(path).display());
        gate.apply(&file(&service, "")).await;
        assert_eq!(gate.get("/", &[]).await.status, status, "{path}");
    }
    gate.logs("add its directory to `socket_directories`").await;
    gate.logs("it is a link").await;
    assert!(private.received().is_empty());
}

#[tokio::test]
async fn a_service_has_its_own_name_and_authority() {
    let backend = Backend::echo().await;
    let authority = Authority::new();
    let (certificate, key) = authority.issue("app.test");
    let https = free_address();
    let server = Gate::new(&backend.requests(""));
    let directory = server.directory().to_owned();
    fs::copy(&certificate, directory.join("fullchain.pem")).unwrap();
    fs::copy(key, directory.join("privkey.pem")).unwrap();
    let server = server
        .set_text("https.listen", https)
        .set_text("https.certificates", directory.display());
    let gate = Gate::new("version = 2").with("SSL_CERT_FILE", authority.path().display());
    let (_server, gate) = tokio::join!(server.start(), gate.start());

    let stranger = Authority::new();
    let late = directory.join("late.pem");
    // Each refusal follows a success, whose connection must not be used again.
    for (name, ca_file, status) in [
        ("app.test", authority.path(), 200),
        ("other.test", authority.path(), 502),
        ("app.test", certificate, 200),
        ("app.test", stranger.path(), 502),
        ("app.test", authority.path(), 200),
        ("app.test", late.clone(), 502),
    ] {
        let tls = format!("tls = {{ name = '{name}', ca_file = {ca_file:?} }}");
        gate.apply(&file(
            &format!("endpoints = 'https://{https}'\nidle = '1h'\n{tls}"),
            "",
        ))
        .await;
        assert_eq!(gate.get("/", &[]).await.status, status, "{tls}");
    }
    let checked = gate.command(&[]).arg("--check").output().unwrap();
    assert!(!checked.status.success());
    assert!(String::from_utf8_lossy(&checked.stderr).contains("late.pem"));
    fs::copy(authority.path(), late).unwrap();
    assert_eq!(gate.get("/", &[]).await.status, 200);
}

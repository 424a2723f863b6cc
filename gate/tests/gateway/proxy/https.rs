//! TLS towards clients and towards services.

use std::{fs, net::SocketAddr, os::unix::fs::symlink, sync::Arc};

use http::Version;
use rustls::{
    ClientConfig, RootCertStore,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use weir_testkit::free_port;

use super::setup::{GRPC, service};
use crate::gateway::support::{Authority, Backend, Client, Gate, free_address, get, until};

/// A gate with TLS in front of an echo.
struct Site {
    gate: Gate,
    https: SocketAddr,
    authority: Authority,
    backend: Backend,
}

impl Site {
    async fn start(https: SocketAddr, names: &[(&str, &str)]) -> Self {
        let backend = Backend::echo().await;
        let gate = Gate::new(&backend.requests("")).set("http.redirect", true);
        let directory = gate.directory().join("certificates");
        let gate = gate
            .set_text("https.listen", https)
            .set_text("https.certificates", directory.display());
        let mut site = Self {
            gate,
            https,
            authority: Authority::new(),
            backend,
        };
        site.gate.write(
            "certificates/ca.crt",
            "a certificate without a key is no pair",
        );
        for (file, name) in names {
            site.install(file, name);
        }
        site.gate = site.gate.start().await;
        site
    }

    /// Writes a new pair, and returns its certificate.
    fn install(&self, file: &str, name: &str) -> CertificateDer<'static> {
        let (certificate, key) = self.authority.issue(name);
        for (ending, path) in [("crt", &certificate), ("key", &key)] {
            self.gate.write(
                &format!("certificates/{file}.{ending}"),
                &fs::read_to_string(path).unwrap(),
            );
        }
        CertificateDer::from_pem_file(certificate).unwrap()
    }

    /// Stores a new pair as certbot does, with links into an archive, and returns its certificate.
    fn link(&self, directory: &str, name: &str, expiry_year: i32) -> CertificateDer<'static> {
        let (certificate, key) = self.authority.issue_until(name, expiry_year);
        let live = self.gate.directory().join("certificates").join(directory);
        fs::create_dir_all(&live).unwrap();
        for (file, path) in [("privkey.pem", &key), ("fullchain.pem", &certificate)] {
            let archived = format!("archive/{directory}/{expiry_year}-{file}");
            let archived = self
                .gate
                .write(&archived, &fs::read_to_string(path).unwrap());
            let _ = fs::remove_file(live.join(file));
            symlink(archived, live.join(file)).unwrap();
        }
        CertificateDer::from_pem_file(certificate).unwrap()
    }

    /// Sends a request on a new connection, and returns the certificate. Fails if that lacks `name`.
    async fn ask(
        &self,
        name: &str,
        protocols: &[&str],
    ) -> std::io::Result<CertificateDer<'static>> {
        let mut roots = RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_file(self.authority.path()).unwrap())
            .unwrap();
        let config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into());
        let config = config.with_safe_default_protocol_versions().unwrap();
        let mut config = config.with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = protocols.iter().map(|&name| name.into()).collect();
        let socket = TcpStream::connect(self.https).await?;
        let name = name.to_owned().try_into().unwrap();
        let stream = TlsConnector::from(Arc::new(config))
            .connect(name, socket)
            .await?;
        let certificate = stream.get_ref().1.peer_certificates().unwrap()[0].clone();
        let version = if protocols.contains(&"h2") {
            Version::HTTP_2
        } else {
            Version::HTTP_11
        };
        let reply = Client::over(stream, version)
            .await
            .send(get("/", &[]))
            .await;
        assert_eq!(reply.json()["headers"]["x-forwarded-proto"], "https");
        Ok(certificate)
    }
}

#[tokio::test]
async fn the_name_selects_the_certificate_and_plain_text_is_redirected() {
    let https = free_address();
    let address = https.ip().to_string();
    let site = Site::start(
        https,
        &[("a", "a.test"), ("b", "*.b.test"), ("default", &address)],
    )
    .await;
    for name in ["a.test", "www.b.test", &address] {
        for protocols in [&[][..], &["http/1.1"], &["http/1.1", "h2"]] {
            site.ask(name, protocols).await.expect(name);
        }
    }
    assert!(site.ask("c.test", &[]).await.is_err());
    let reply = site.gate.get("/a?b", &[("host", "a.test:80")]).await;
    let location = format!("https://a.test:{}/a?b", https.port());
    assert_eq!(
        (reply.status, reply.header("location")),
        (308, Some(&*location))
    );
    let reply = site.gate.get("/Zoë", &[("host", "a.test")]).await;
    assert!(
        reply.headers["location"]
            .as_bytes()
            .ends_with("/Zoë".as_bytes())
    );
    assert_eq!(site.gate.get("/weir/authorize", &[]).await.status, 404);
    for (token, status) in [("abc", 200), ("../../a", 308)] {
        let path = format!("/.well-known/acme-challenge/{token}");
        assert_eq!(site.gate.get(&path, &[]).await.status, status);
    }
}

#[tokio::test]
async fn a_redirect_names_the_public_port() {
    let mut site = Site::start(free_address(), &[("a", "a.test")]).await;
    for (port, location) in [
        (443, "https://a.test/a?b"),
        (4443, "https://a.test:4443/a?b"),
    ] {
        site.gate = site.gate.set("http.redirect_port", port).start().await;
        let reply = site.gate.get("/a?b", &[("host", "a.test:8080")]).await;
        assert_eq!(reply.header("location"), Some(location));
    }
}

#[tokio::test]
async fn the_command_line_gives_http_its_address() {
    let backend = Backend::echo().await;
    let mut gate = Gate::new(&backend.requests(""))
        .without("http.listen")
        .set("http.redirect", true);
    let mut command = gate.command(&[]);
    command.arg("--listen").arg(gate.http.to_string());
    gate.spawn_as(command);
    gate.serving().await;
    assert_eq!(
        gate.get("/a", &[]).await.header("location"),
        Some("https://gate.test/a")
    );
}

#[tokio::test]
async fn no_request_fails_while_certificates_change() {
    let site = Site::start(free_address(), &[("a", "a.test")]).await;
    let shown = async || site.ask("a.test", &["h2"]).await.unwrap();
    let old = shown().await;
    let (unmatched, _) = site.authority.issue("a.test");
    site.gate.write(
        "certificates/a.crt",
        &fs::read_to_string(unmatched).unwrap(),
    );
    site.gate.logs("keeping the previous certificate").await;
    assert_eq!(shown().await, old);
    let new = site.install("a", "a.test");
    site.install("b", "b.test");
    until("the new pair is in use", async || shown().await == new).await;
    until("the new name is served", async || {
        site.ask("b.test", &[]).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn subdirectories_are_read_and_renewed_and_leftovers_do_no_harm() {
    let pairs = [
        ("own", "*.own.test"),
        ("secret/tls", "mounted.test"),
        ("..data/tls", "hidden.test"),
    ];
    let mut site = Site::start(free_address(), &pairs).await;
    site.link("shop", "shop.test", 2020);
    let current = site.link("shop-0001", "shop.test", 2049);
    site.link("shop-0002", "shop.test", 1999);
    site.link("backup", "www.own.test", 2020);
    site.gate.write("certificates/broken/tls.crt", "");
    site.gate.write("certificates/broken/tls.key", "");
    site.gate = site.gate.start().await;
    site.gate.logs("leaving out a certificate").await;
    for name in ["www.own.test", "mounted.test"] {
        site.ask(name, &[]).await.expect(name);
    }
    assert!(site.ask("hidden.test", &[]).await.is_err());

    let shown = async || site.ask("shop.test", &[]).await.unwrap();
    assert_eq!(shown().await, current);
    let renewed = site.link("shop-0001", "shop.test", 2051);
    until("the renewal is in use", async || shown().await == renewed).await;
}

#[tokio::test]
async fn a_service_with_tls_must_have_a_trusted_certificate_for_its_name() {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
    let site = Site::start(address, &[("a", "localhost")]).await;
    let requests = |host| service(&[format!("https://{host}:{}", address.port())], "");
    let trusting =
        Gate::new(&requests("localhost")).with("SSL_CERT_FILE", site.authority.path().display());
    let stranger = Authority::new();
    let wary = Gate::new(&requests("localhost")).with("SSL_CERT_FILE", stranger.path().display());
    let (trusting, wary) = tokio::join!(trusting.start(), wary.start());
    for headers in [&[][..], &[GRPC]] {
        assert_eq!(
            trusting.get("/", headers).await.json()["headers"]["host"],
            "gate.test"
        );
    }
    assert_eq!(wary.get("/", &[]).await.status, 502);
    trusting.apply(&requests("127.0.0.1")).await;
    assert_eq!(trusting.get("/", &[]).await.status, 502);
    trusting.logs("not valid for name").await;
    assert_eq!(site.backend.received().len(), 2);
}

//! Bad edits of followed files, in `weir status`, the console and the metrics.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use weir_testkit::{Gate, Node, Options, Ran, Signal, ZooKeeperServer, http, wait_until};

use super::support::{document, service, weir, weir_in, with_file};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";
/// An edit that no reader accepts, and that must not be shown.
const BAD: &str = "\"hush\"\n<b>";
/// The public key of RFC 8037, appendix A.2.
const JWKS: &str =
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

fn bad_edit(file: &Path) -> &'static str {
    match file.extension().and_then(|end| end.to_str()) {
        Some("toml") => "password = hush",
        // A descriptor file has no secrets, so its errors may quote it.
        Some("yaml") => "<b>",
        _ => BAD,
    }
}

fn series(path: &Path) -> String {
    format!("weir_file_rejected{{file=\"{}\"}}", path.display())
}

#[test]
fn each_file_of_a_gate_shows_until_it_is_repaired() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    weir_in(directory.path(), "cert ca --out sites").text();
    fs::rename(path("sites/ca.pem"), path("sites/ca.crt")).unwrap();
    fs::copy(path("sites/ca.crt"), path("ca.pem")).unwrap();
    fs::create_dir(path("descriptors")).unwrap();
    for (name, text) in [
        ("secret", "a"),
        ("token", TOKEN),
        ("jwks", JWKS),
        ("descriptors/a.yaml", "domain: a"),
    ] {
        fs::write(path(name), text).unwrap();
    }
    let issuer = format!(
        "[[auth]]\nname = 'users'\njwt = {{ issuer = 'https://example.net', audience = 'a', jwks = {:?} }}",
        path("jwks")
    );
    let requests = document(service(), "{secret:secret}")
        .replace("[\"partners\"]", "['partners', 'users']")
        + &issuer;
    let requests = format!(
        "{requests}\n[[service]]\nname = 'idle'\nendpoints = 'https://127.0.0.1:1'\ntls.ca_file = {:?}",
        path("ca.pem")
    );
    let gate = Gate::alone(&requests, |launcher| {
        launcher.set_path("secrets", directory.path());
        launcher.set_path("admin.token_file", &path("token"));
        launcher.set_text("https.listen", "127.0.0.1:0");
        launcher.set_path("https.certificates", &path("sites"));
        launcher.set_text("ratelimit.listen", "127.0.0.1:0");
        launcher.set_path("ratelimit.files", &path("descriptors"));
    });
    let status = || Ran::of(&mut gate.weir(&["status"]));
    let own = ["edge.toml", "edge.keys", "edge.customers"].map(|name| gate.path(name));
    let files = [
        &own[..],
        &[
            "secret",
            "token",
            "jwks",
            "ca.pem",
            "sites/ca.crt",
            "descriptors/a.yaml",
        ]
        .map(path),
    ]
    .concat();
    let labels = [&files[..files.len() - 1], &[path("descriptors")]].concat();
    let wait_for = |value| {
        for label in &labels {
            let line = format!("{} {value}", series(label));
            wait_until(&line, || {
                http::get(gate.admin, "/metrics", "")
                    .unwrap()
                    .body
                    .contains(&line)
            });
        }
    };
    wait_for(0);
    status().text();

    let good = Vec::from_iter(files.iter().map(|file| fs::read(file).unwrap_or_default()));
    files
        .iter()
        .for_each(|file| fs::write(file, bad_edit(file)).unwrap());
    wait_for(1);
    let problems = status();
    let pages = ["/requests", "/changes"].map(|page| {
        http::get(
            gate.admin,
            page,
            &format!("authorization: Bearer {TOKEN}\r\n"),
        )
        .unwrap()
        .body
    });
    problems.expect(1, &["not in force: line 1, column "]);
    assert!(!problems.printed().contains("hush") && !pages.concat().contains("hush"));
    for label in labels.iter().map(|label| label.display()) {
        problems.expect(1, &[&format!("the gate rejected {label} ")]);
        assert!(
            pages
                .iter()
                .all(|page| page.contains(&format!("{label}</code> was rejected"))),
            "{label}"
        );
    }

    files
        .iter()
        .zip(good)
        .for_each(|(file, bytes)| fs::write(file, bytes).unwrap());
    wait_for(0);
    status().text();
}

#[test]
fn every_node_of_a_fleet_shows_the_files_of_the_others() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let directory = tempfile::tempdir().unwrap();
    // The node reads the file as another user.
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
    let token = directory.path().join("token");
    fs::write(&token, TOKEN).unwrap();
    let [leader] = Node::fleet(&zookeeper.connect_string());
    let other = Node::start(
        &zookeeper.connect_string(),
        "other",
        &format!("token_file = {token:?}"),
    );
    other.wait_until_ready();
    with_file(&leader, "apply -", &document(service(), "mark")).text();
    let mut gate = Gate::beside(&other, |_| {});
    gate.wait_until_ready();

    fs::write(&token, BAD).unwrap();
    let gate_file = fs::read(gate.path("gate.toml")).unwrap();
    fs::write(gate.path("gate.toml"), "wrkers = 1").unwrap();
    gate.process.signal(Signal::SIGHUP);
    let of_node = "the node of other has rejected an edited file";
    for (node, expected) in [
        (&leader, of_node),
        (&leader, "the gate of other rejected"),
        (&leader, "the reload has failed"),
        (&other, &format!("this node rejected {}", token.display())),
    ] {
        wait_until(expected, || {
            weir(node, "status").printed().contains(expected)
        });
    }
    assert_eq!(gate.metric(&series(&gate.path("gate.toml"))), 1);
    assert!(
        other
            .page_with("/metrics", &format!("authorization: Bearer {TOKEN}\r\n"))
            .unwrap()
            .contains(&format!("{} 1", series(&token)))
    );
    fs::write(&token, TOKEN).unwrap();
    fs::write(gate.path("gate.toml"), gate_file).unwrap();
    wait_until("the files are accepted", || {
        !weir(&leader, "status").printed().contains("rejected")
    });
}

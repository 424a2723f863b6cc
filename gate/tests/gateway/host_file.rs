//! `weir-gate --check`, and the gate files and units in `deploy/`.

use std::{fs, process::Command, time::Duration};

use weir_gate::config::{self, Port};
use weir_model::NodeId;
use weir_serving::SocketAddress;
use weir_tls::issue::{Authority, Subject};

use super::support::{Gate, PROGRAM};

const EXAMPLE: &str = include_str!("../../../deploy/examples/gate.toml");
const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy");

/// Returns the exit code and all output of `--check` for a gate file. `DIR` stands for its directory.
fn check(gate: &Gate, host_file: &str) -> (i32, String) {
    let directory = gate.directory().display().to_string();
    gate.write("gate.toml", &host_file.replace("DIR", &directory));
    let output = gate.command(&[]).arg("--check").output().unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    (
        output.status.code().unwrap(),
        text.replace(&directory, "DIR"),
    )
}

#[test]
fn the_example_is_valid_and_shows_the_defaults() {
    let read = |text: &str| {
        let outcome = config::check(text);
        assert_eq!(outcome.problems, []);
        outcome.value.unwrap()
    };
    let is_default = |line: &str| line.contains(" = ") && !line.contains("unset");
    let uncommented = EXAMPLE.lines().map(|line| match line.strip_prefix("# ") {
        Some(rest) if is_default(rest) => format!("{rest}\n"),
        _ => format!("{line}\n"),
    });
    let (short, long) = (read(EXAMPLE), read(&uncommented.collect::<String>()));
    assert_eq!(format!("{:?}", short.proxy), format!("{:?}", long.proxy));
    assert_eq!(short.state_dir, long.state_dir);
    assert_eq!(short.node_socket, long.node_socket);
    assert!(matches!((short.admin, long.admin), (Port::Default(a), Port::Given(b)) if a == b));
    assert!(short.proxy.redirect && short.peers_tls.is_some());
    let socket = include_str!("../../../deploy/systemd/weir-gate.socket");
    let SocketAddress::Unix(path) = short.ratelimit.unwrap().listen else {
        panic!("expected a Unix socket");
    };
    let ports = [short.http[0], short.https[0]].map(|address| address.port().to_string());
    for address in ports.into_iter().chain([path.display().to_string()]) {
        assert!(socket.contains(&format!("ListenStream={address}\n")));
    }
    let other = read("timeouts.idle = \"2m\"\npeers.members = [\"a\", \"2001:db8::1\", \"b:1\"]");
    assert_eq!(other.proxy.bounds.idle, Duration::from_secs(120));
    assert_eq!(other.members, ["a:7947", "[2001:db8::1]:7947", "b:1"]);
}

#[test]
fn the_other_examples_are_valid() {
    for arguments in [
        "--requests examples/edge.toml",
        "--requests compose/config/edge.toml --config compose/config/gate.toml",
    ] {
        let mut command = Command::new(PROGRAM);
        command.arg("--check").args(arguments.split(' '));
        let output = command.current_dir(DEPLOY).env_clear().output().unwrap();
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{output:?}"
        );
    }
}

#[test]
fn errors_have_a_place_and_a_suggestion() {
    let gate = Gate::new("version = 2");
    let limit = "[[limit]]\nname = \"a\"\nrate = \"1 requests/s\"\npromise = \"strict\"";
    gate.write("strict.toml", &format!("version = 2\n{limit}"));
    gate.write("ratelimit/edge.yaml", "domain: edge\ndescriptor: []");
    let authority = Authority::create(Duration::from_secs(600)).unwrap();
    let node = Subject::Node(NodeId::from_u128(1));
    let node = authority
        .issue(node, "node", Duration::from_secs(60))
        .unwrap();
    gate.write("empty", "\n");
    gate.write("ca.pem", authority.certificate());
    gate.write("node.pem", &(node.certificate + &node.key));
    for (text, expected) in [
        (
            "[htpp]",
            &["gate.toml:1:2: error: unknown key `htpp`", "`http`?"][..],
        ),
        (
            "[http]\nlisten = \"192.0.2.1\"\n[admin]\nlisten = 9601",
            &[":2:10: error", "\"192.0.2.1:80\"", ":4:10: error"],
        ),
        ("[https]\nlisten = \"[::]:443\"", &["has no `certificates`"]),
        ("[http]\nredirect = true", &["has no `listen`"]),
        (
            "[http]\nlisten = '[::]:80'\nredirect = true\nredirect_port = 65536",
            &[":4:17: error"],
        ),
        (
            "[https]\nclient_ca = '/a'",
            &[
                ":2:1: error",
                "Weir does not have this",
                "`trusted_headers`",
            ],
        ),
        ("[acme]", &["Weir does not have this", "certbot"]),
        ("[[route]]", &["this is a requests file"]),
        ("[log]\n[[route]]", &["write it in the requests file"]),
        ("[log]\n[[action]]", &["write it in the requests file"]),
        (
            "api.redis = \"0.0.0.0:9603\"",
            &[":1:13: error", "add `token_file"],
        ),
        ("api.http = \"[::]:9602\"", &["not a loopback address"]),
        (
            "api.http = \"[::ffff:192.0.2.1]:9602\"",
            &["not a loopback address"],
        ),
        (
            "api.redis = \"localhost:9603\"",
            &["like \"127.0.0.1:9603\""],
        ),
        (
            "api = { redis = \"/a\", http = \"unix:/a\" }",
            &["the same address"],
        ),
        ("api.token_file = \"token\"", &["not an absolute path"]),
        (
            "api.token_file = \"DIR/none\"",
            &["`token_file`", "DIR/none"],
        ),
        ("api.token_file = \"DIR/empty\"", &["DIR/empty is empty"]),
        ("api.token_file = \"DIR/ca.pem\"", &["has several lines"]),
        ("state_dir = \"state\"", &["not an absolute path"]),
        (
            "client.trusted_proxies = [\"192.0.2.1/24\"]",
            &["192.0.2.0/24"],
        ),
        ("client.proxy_protocol = true", &["add `trusted_proxies"]),
        ("max_buffered = '9 MB'", &["write it in [client]"]),
        ("client.redirect_port = 443", &["write it in [http]"]),
        (
            "[client]\ntrusted_headers = [\n'a',\n'Host']",
            &[":4:1: error", "remove it from the list"],
        ),
        (
            "client.trusted_headers = ['x_forwarded_for']",
            &["cannot pass"],
        ),
        ("client.trusted_headers = ['X-Real-IP']", &["cannot pass"]),
        ("client.trusted_headers = ['connection']", &["cannot pass"]),
        (
            "client = { header = 'x-ip', trusted_headers = ['x-ip'] }",
            &["cannot pass"],
        ),
        (
            "client.trusted_headers = ['x-forwarded-*']",
            &["list each header in full"],
        ),
        (
            "client.trusted_headers = ['x-a', 'X_A']",
            &["already, as \"x-a\""],
        ),
        (
            "[client]\ntrusted_proxies = ['::1']\ntrusted_headers = ['x-a']\nproxy_protocol = true",
            &[":3:1: error", "remove `proxy_protocol`"],
        ),
        ("client.trusted_headers = ['Forwarded']", &["cannot pass"]),
        (
            "client.trusted_headers = ['X-Forwarded-Host']",
            &["cannot pass"],
        ),
        (
            "client.trusted_headers = ['x.forwarded.proto']",
            &["cannot pass"],
        ),
        ("client.header = \"x forwarded\"", &["name of a header"]),
        ("timeouts.idle = \"soon\"", &[":1:17: error"]),
        (
            "node.socket = \"unix:gate.sock\"",
            &["absolute path of a socket"],
        ),
        (
            "[peers]\nmembers = [\"a\"]\nadvertise = \"a\"",
            &["remove one"],
        ),
        (
            "peers.members = [\"192.0.2.1\"]\nrequests = \"DIR/edge.toml\"",
            &["weir secret new", "WEIR_INSECURE"],
        ),
        (
            "peers.members = [\"a\"]\nhttp.listen = \"[::]:80\"",
            &["add `requests"],
        ),
        (
            "peers.members = [\"a\"]\nrequests = \"DIR/strict.toml\"",
            &["strict.toml:5:", "without ZooKeeper limits are elastic"],
        ),
        (
            "requests = \"DIR/none.toml\"",
            &["none.toml: error: cannot read"],
        ),
        ("requests = \"/dev/zero\"", &["larger than 32000000 bytes"]),
        (
            "https = { listen = \"[::]:443\", certificates = \"DIR/none\" }",
            &["DIR/none"],
        ),
        (
            "ratelimit = { listen = \"[::]:8081\", files = \"DIR/ratelimit\" }",
            &["edge.yaml:2:1"],
        ),
        (
            "[peers.tls]\nca_file = \"DIR/ca.pem\"\ncertificate_file = \"DIR/node.pem\"\n\
             key_file = \"DIR/node.pem\"",
            &["names weir:node:", "`weir cert gate`"],
        ),
    ] {
        let (code, output) = check(&gate, text);
        let has_all = expected.iter().all(|part| output.contains(part));
        assert!(code == 1 && has_all, "{text}\n{output}");
        assert!(output.contains("\"valid\":false"), "{output}");
    }
}

#[test]
fn an_empty_host_file_gets_a_warning() {
    let (code, output) = check(&Gate::new("version = 2"), "");
    assert!(
        code == 0 && output.contains("serves no clients"),
        "{output}"
    );
}

#[test]
fn trusted_headers_without_proxies_get_a_warning() {
    let (code, output) = check(
        &Gate::new("version = 2"),
        "client.trusted_headers = ['x-a']",
    );
    assert!(
        code == 0 && output.contains("add `trusted_proxies"),
        "{output}"
    );
}

#[test]
fn warnings_do_not_fail_the_check() {
    let gate = Gate::new("version = 2")
        .with("WEIR_PEER", "a:1")
        .with("WEIR_PEERS_LISTEN", "127.0.0.1:7947");
    let text = "requests = \"DIR/edge.toml\"\nclient.trusted_proxies = [\"::/0\", \"127.0.0.1\"]";
    let (code, output) = check(&gate, text);
    assert_eq!(code, 0, "{output}");
    for warning in [
        "did you mean WEIR_PEERS?",
        "no effect without WEIR_PEERS",
        "every client is trusted",
    ] {
        assert!(output.contains(warning), "{output}");
    }
}

#[test]
fn systemd_accepts_the_units() {
    let directory = tempfile::tempdir().unwrap();
    let paths = [
        "weir-gate.service",
        "weir-gate.socket",
        "weir-gate-api.socket",
    ]
    .map(|unit| {
        let text = fs::read_to_string(format!("{DEPLOY}/systemd/{unit}")).unwrap();
        let path = directory.path().join(unit);
        fs::write(&path, text.replace("/usr/bin/weir-gate", PROGRAM)).unwrap();
        path
    });
    let mut command = Command::new("systemd-analyze");
    let output = command.args(["verify", "--man=no"]).args(paths).output();
    let output = output.unwrap();
    let complaints = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && !complaints.contains("weir-gate"),
        "{complaints}"
    );
}

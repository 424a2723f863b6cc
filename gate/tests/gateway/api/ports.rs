//! The sockets for applications, their defaults, and the token file.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Command};

use http::Version;
use nix::sys::signal::Signal;
use tokio::net::UnixStream;

use super::{HEADERS, SMS, TOKEN, with_token};
use crate::gateway::support::{Client, Gate, PROGRAM, Process, request, until};

const CALL: &str = r#"{"action":"summarize"}"#;
const ROUTE: &str = r#"route = [{ name = "all", path = "/", respond = { status = 204 } }]"#;

/// A network of a test's own, in which the usual ports are free.
struct Network<'a> {
    holder: Process,
    files: &'a Gate,
}

impl<'a> Network<'a> {
    async fn new(files: &'a Gate) -> Self {
        let mut command = Command::new("unshare");
        command.args([
            "--net",
            "sh",
            "-ec",
            "ip link set lo up; echo is up; exec sleep 600",
        ]);
        let holder = Process::spawn(&mut command, &files.directory().join("network.log"));
        logs(&holder, "is up").await;
        Self { holder, files }
    }

    /// Starts a command of the shell, in which `$0` is `weir-gate`, and waits until its output has a text.
    async fn run(&self, script: &str, awaited: &str) -> Process {
        let mut command = Command::new("/usr/bin/nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", self.holder.id()));
        command.args(["sh", "-c", &format!("exec {script}"), PROGRAM]);
        let directory = self.files.directory();
        command
            .current_dir(directory)
            .env_clear()
            .env("HOME", directory);
        let process = Process::spawn(
            &mut command,
            &directory.join(format!("{}.log", fastrand::u64(..))),
        );
        logs(&process, awaited).await;
        process
    }
}

async fn logs(process: &Process, text: &str) {
    until(text, async || process.log().contains(text)).await;
}

#[tokio::test]
async fn a_file_with_actions_gets_the_usual_ports_and_the_printed_call_works() {
    let requests = r#"version = 2
        action = [{ name = "export", attributes = ["kind"] }]
        limit = [{ name = "few", actions = ["export"], per = ["kind", "customer", "address"], concurrent = "1 requests" }]
    "#;
    let files = Gate::new(requests);
    let network = Network::new(&files).await;
    let start = r#""$0" --requests edge.toml"#;
    let gate = network.run(start, "http://127.0.0.1:9602/v1/take\n").await;
    let log = gate.log();
    assert!(
        log.contains("redis://127.0.0.1:9603") && !log.contains(":8080"),
        "{log}"
    );
    let call = log
        .lines()
        .find_map(|line| line.strip_prefix("try: "))
        .unwrap();
    network.run(call, r#""allowed":true"#).await;
    // A second gate would serve nothing, unless it has routes.
    let mut second = network.run(start, "another program has it").await;
    assert_eq!(second.wait().code(), Some(1));
    files.write("edge.toml", &format!("{requests}{ROUTE}"));
    logs(&gate, "has routes, but this gate has no port").await;
    let second = network
        .run(start, "listening on http://127.0.0.1:8080")
        .await;
    assert!(second.log().contains("cannot listen for applications"));
}

#[tokio::test]
async fn the_ports_are_closed_by_default_and_the_log_says_when_actions_need_them() {
    let files = Gate::new("version = 2");
    let network = Network::new(&files).await;
    let gate = network
        .run(r#""$0" --requests edge.toml"#, "metrics on")
        .await;
    files.write("edge.toml", SMS);
    let with_host_file = network
        .run(r#""$0" --config gate.toml"#, "metrics on")
        .await;
    for process in [gate, with_host_file] {
        logs(&process, "no port for applications").await;
        assert!(!process.log().contains("decisions on"));
    }
}

#[tokio::test]
async fn a_socket_from_systemd_on_all_addresses_does_not_stand_in_for_loopback() {
    let files = Gate::new(SMS).set_text("api.http", "127.0.0.1:9602");
    let network = Network::new(&files).await;
    let start = r#"systemd-socket-activate --listen=0.0.0.0:9602 "$0" --config gate.toml"#;
    let mut gate = network.run(start, "Listening on").await;
    network.run("curl -sS 127.0.0.1:9602", "curl: (").await;
    assert!(!gate.wait().success());
    assert!(
        gate.log().contains("systemd has opened 0.0.0.0:9602"),
        "{}",
        gate.log()
    );
}

#[tokio::test]
async fn a_unix_socket_is_for_user_and_group_and_outlasts_a_reload_and_a_kill() {
    let gate = Gate::new(SMS);
    let path = gate.directory().join("api.sock");
    let mut gate = gate
        .set_text("api.http", format!("unix:{}", path.display()))
        .start()
        .await;
    let serves_with_mode = async |mode| {
        let stream = UnixStream::connect(&path).await.unwrap();
        let mut client = Client::over(stream, Version::HTTP_11).await;
        assert_eq!(
            client
                .send(request("POST", "/v1/take", &HEADERS, CALL))
                .await
                .status,
            200
        );
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, mode);
    };
    serves_with_mode(0o660).await;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    gate.reload().await;
    serves_with_mode(0o600).await;
    gate.spawn();
    gate.serving().await;
    serves_with_mode(0o660).await;
}

#[tokio::test]
async fn a_reload_reads_the_token_again_and_fails_without_one() {
    let gate = with_token(SMS).start().await;
    let status = async |token: &str| {
        let credential = format!("Bearer {token}");
        let call = request(
            "POST",
            "/v1/take",
            &[HEADERS[1], ("authorization", &credential)],
            CALL,
        );
        Client::http1(gate.api_http()).await.send(call).await.status
    };
    gate.write("api-token", "\r\n");
    gate.signal(Signal::SIGHUP);
    gate.logs("this process goes on").await;
    assert_eq!((status(TOKEN).await, status("").await), (200, 401));
    gate.write("api-token", "\u{feff}saved-on-windows \r\n\r\n");
    gate.reload().await;
    until("the old process has ended", async || {
        gate.running().len() == 1
    })
    .await;
    assert_eq!(
        (status(TOKEN).await, status("saved-on-windows").await),
        (401, 200)
    );
}

//! Health, ports, changes of the files, and the stop.

use std::{
    fs,
    net::TcpListener,
    os::unix::{fs::symlink, net::UnixListener},
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
};

use nix::sys::signal::Signal;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tonic::Code;
use weir_serving::health::{HealthCheckRequest, ServingStatus, health_client::HealthClient};

use super::support::{
    DEADLINE, EnvoyConfig, PROGRAM, Process, Server, free_address, http, limits, request, until,
};

const LOADED: &str = "ratelimit.service.config_load_success";
const REFUSED: &str = "ratelimit.service.config_load_error";
const TENANT: [(&str, &str); 1] = [("x-tenant", "acme")];

fn asking(service: &str) -> HealthCheckRequest {
    let service = service.to_owned();
    HealthCheckRequest { service }
}

/// Returns true if the server is healthy. gRPC and HTTP must agree.
async fn is_healthy(server: &Server) -> bool {
    let mut client = HealthClient::new(server.channel().await);
    let mut check = async |name| {
        let response = client.check(asking(name)).await;
        response
            .map(|response| response.into_inner().status())
            .map_err(|error| error.code())
    };
    assert_eq!(check("").await, Ok(ServingStatus::Serving));
    assert_eq!(check("other").await, Err(Code::NotFound));
    let reply = http(server.http, "/healthcheck", &[], "").await.unwrap();
    match (check("ratelimit").await, reply.status, &*reply.body) {
        (Ok(ServingStatus::Serving), 200, "OK") => true,
        (Ok(ServingStatus::NotServing), 500, _) => false,
        other => panic!("{other:?}"),
    }
}

async fn remaining(server: &Server, descriptor: &str) -> u32 {
    server.ask(request(descriptor)).await.unwrap().statuses[0].limit_remaining
}

#[tokio::test]
async fn health_may_depend_on_a_domain() {
    assert!(is_healthy(&Server::new("broken: [").start().await).await);
    let server = Server::new("broken: [").with("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", true);
    let server = server.start().await;
    assert!(!is_healthy(&server).await);
    server.write_limits("domain: edge");
    server.metric_reaches(LOADED, 1).await;
    assert!(is_healthy(&server).await);
    fs::remove_file(server.limits_directory().join("limits.yaml")).unwrap();
    server.metric_reaches(LOADED, 2).await;
    assert!(!is_healthy(&server).await);
}

#[tokio::test]
async fn a_stopping_server_fails_health_checks_and_still_answers() {
    let server = Server::new(&limits("- {key: k, <9>}")).with("WEIR_STOP_DELAY", "1h");
    let mut server = server.start().await;
    server.signal(Signal::SIGTERM);
    until("it stops", async || {
        http(server.http, "/healthcheck", &[], "")
            .await
            .unwrap()
            .status
            == 500
    })
    .await;
    assert!(!is_healthy(&server).await);
    assert_eq!(remaining(&server, "k=v").await, 8);
}

#[tokio::test]
async fn user_signals_are_ignored() {
    let mut server = Server::new("domain: edge").start().await;
    server.signal(Signal::SIGUSR1);
    server.signal(Signal::SIGUSR2);
    assert!(is_healthy(&server).await);
    server.signal(Signal::SIGTERM);
    assert!(server.ended().await.success());
}

#[tokio::test]
async fn three_signals_stop_the_server_and_end_watches() {
    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
        let mut server = Server::new("domain: edge").start().await;
        let mut client = HealthClient::new(server.channel().await);
        let mut watch = client
            .watch(asking("ratelimit"))
            .await
            .unwrap()
            .into_inner();
        let mut next = async || {
            let message = timeout(DEADLINE, watch.message()).await.unwrap();
            message.unwrap().map(|message| message.status())
        };
        assert_eq!(next().await, Some(ServingStatus::Serving));
        server.signal(signal);
        assert_eq!(next().await, Some(ServingStatus::NotServing));
        assert_eq!(next().await, None);
        assert!(server.ended().await.success());
    }
}

#[tokio::test]
async fn the_debug_port_lists_limits() {
    let file = limits(
        "- {key: tenant, value: acme, descriptors: [{key: path, shadow_mode: true, <3>}]}
         - {key: free, quota_mode: true, rate_limit: {unlimited: true}}",
    );
    let server = Server::new(&file).start().await;
    let page = async |address, path| http(address, path, &[], "").await.unwrap();
    assert_eq!(
        page(server.debug, "/rlconfig").await.body,
        "edge.tenant_acme.path: unit=YEAR requests_per_unit=3, shadow_mode: true, quota_mode: false\n\
         edge.free: unit=UNKNOWN requests_per_unit=0, shadow_mode: false, quota_mode: true\n"
    );
    assert!(page(server.debug, "/").await.body.contains("/rlconfig: "));
    assert_eq!(page(server.debug, "/debug/pprof/").await.status, 404);
    assert_eq!(page(server.http, "/rlconfig").await.status, 404);
}

#[tokio::test]
async fn a_port_in_use_is_named() {
    let mut server = Server::new("domain: edge");
    let _taken = TcpListener::bind(server.grpc).unwrap();
    server.spawn();
    assert_eq!(server.ended().await.code(), Some(1));
    let message = format!(
        "cannot listen for gRPC on {}: Address already in use",
        server.grpc
    );
    assert!(server.log().contains(&message));
}

#[tokio::test]
async fn envoy_uses_a_unix_socket_that_a_killed_server_left() {
    let server = Server::new(&limits("- {key: tenant, <1>}"));
    let path = server.directory().join("ratelimit.sock");
    drop(UnixListener::bind(&path).unwrap());
    // Processes that other tests start hold a copy of the socket for a moment.
    let is_dead = async || std::os::unix::net::UnixStream::connect(&path).is_err();
    until("the old socket is closed", is_dead).await;
    let mut config = EnvoyConfig::new(&[server.grpc]);
    let endpoint = &mut config.cluster["load_assignment"]["endpoints"][0]["lb_endpoints"][0];
    endpoint["endpoint"]["address"] = json!({ "pipe": { "path": path } });
    let server = server.with("GRPC_UDS", path.display());
    let (mut server, envoy) = tokio::join!(server.start(), config.start());
    assert_eq!(envoy.statuses(2, "/", &TENANT).await, [200, 429]);
    server.signal(Signal::SIGTERM);
    assert!(server.ended().await.success() && !path.exists());
}

#[tokio::test]
async fn an_old_connection_gets_a_goaway() {
    let server = Server::new("domain: edge").with("GRPC_MAX_CONNECTION_AGE", "50ms");
    let server = server.start().await;
    let stream = TcpStream::connect(server.grpc).await.unwrap();
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    timeout(DEADLINE, connection).await.unwrap().unwrap();
    assert!(client.ready().await.unwrap_err().is_go_away());
}

#[tokio::test]
async fn a_client_that_ignores_the_goaway_is_disconnected() {
    let server = Server::new("domain: edge")
        .with("GRPC_MAX_CONNECTION_AGE", "50ms")
        .with("GRPC_MAX_CONNECTION_AGE_GRACE", "50ms");
    let server = server.start().await;
    let mut stream = TcpStream::connect(server.grpc).await.unwrap();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    stream.write_all(preface).await.unwrap();
    let read = timeout(DEADLINE, stream.read_to_end(&mut Vec::new())).await;
    assert!(read.unwrap().unwrap() > 0);
}

#[tokio::test]
async fn a_broken_file_is_named_and_the_old_limits_stay() {
    let server = Server::new(&limits("- {key: k, <9>}")).start().await;
    assert_eq!(remaining(&server, "k=v").await, 8);
    server.write_limits("domain: edge\ndescriptors:\n- kye: k\n");
    server.metric_reaches(REFUSED, 1).await;
    assert!(
        server
            .log()
            .contains("config/limits.yaml:3:3: unknown key 'kye'")
    );
    assert_eq!(remaining(&server, "k=v").await, 7);
    server.write_limits(&limits("- {key: k, <20>}"));
    server.metric_reaches(LOADED, 2).await;
    assert_eq!(remaining(&server, "k=v").await, 17);
    assert_eq!(server.metric(REFUSED).await, 1);
}

#[tokio::test]
async fn a_new_target_of_the_root_link_is_loaded() {
    let server = Server::new("");
    let root = server.directory().join("current");
    let release = |name: &str, requests: u32| {
        let directory = root.with_file_name(name).join("ratelimit/config");
        fs::create_dir_all(&directory).unwrap();
        let file = limits(&format!("- {{key: k, <{requests}>}}"));
        fs::write(directory.join("limits.yaml"), file).unwrap();
        symlink(name, root.with_file_name("next")).unwrap();
        fs::rename(root.with_file_name("next"), &root).unwrap();
    };
    release("first", 10);
    let server = server.with("RUNTIME_ROOT", root.display());
    let server = server.with("RUNTIME_WATCH_ROOT", true).start().await;
    assert_eq!(remaining(&server, "k=v").await, 9);
    release("second", 20);
    server.metric_reaches(LOADED, 2).await;
    assert_eq!(remaining(&server, "k=v").await, 18);
}

#[tokio::test]
async fn twenty_changes_of_the_file_cause_no_error_and_keep_counters() {
    const QUOTA: usize = 1_000_000;
    let file = |other| {
        limits(&format!(
            "- {{key: tenant, <{QUOTA}>}}\n- {{key: k{other}, <{other}>}}"
        ))
    };
    let server = Server::new(&file(0));
    let config = EnvoyConfig::new(&[server.grpc]);
    let (server, envoy) = tokio::join!(server.start(), config.start());
    let is_done = AtomicBool::new(false);
    let changes = async {
        for change in 1..=20 {
            server.write_limits(&file(change));
            server.metric_reaches(LOADED, change + 1).await;
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let traffic = async {
        for used in (1..QUOTA).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let reply = envoy.send("/", &TENANT).await;
            assert_eq!(
                reply.headers["x-ratelimit-remaining"],
                (QUOTA - used).to_string()
            );
        }
    };
    tokio::join!(changes, traffic);
    assert_eq!((envoy.errors().await, server.metric(REFUSED).await), (0, 0));
    assert_eq!(remaining(&server, "k20=v").await, 19);
}

#[tokio::test]
async fn arguments_and_a_busy_port_for_metrics_do_not_prevent_the_start() {
    let address = free_address();
    let _taken = TcpListener::bind(address).unwrap();
    let server = Server::new(&limits("- {key: k, <9>}"))
        .with("USE_PROMETHEUS", true)
        .with("PROMETHEUS_ADDR", address);
    let mut command = Command::new(PROGRAM);
    command
        .env_clear()
        .envs(&server.variables)
        .args(["/bin/ratelimit", "-auth=s3cret"]);
    let process = Process::spawn(&mut command, &server.directory().join("log"));
    until("it serves", async || process.log().contains("serving\n")).await;
    assert_eq!(remaining(&server, "k=v").await, 8);
    let log = process.log();
    assert!(
        log.contains(r#"ignored: ["/bin/ratelimit", "-auth"]"#),
        "{log}"
    );
    assert!(log.contains("cannot listen for Prometheus"), "{log}");
}

#[test]
fn the_command_of_a_container_is_a_program_or_arguments_for_the_server() {
    let script = include_str!("../../../deploy/container/ratelimit-entry");
    let script = script.replace("/bin/ratelimit", "echo server");
    for (command, expected) in [
        (&[][..], "server\n"),
        (&["-config_dir", "a  b"], "server -config_dir a  b\n"),
        (&["/etc"], "server /etc\n"),
        (&["/bin/echo", "-x"], "-x\n"),
        (&["sh", "-c", "echo shell"], "shell\n"),
    ] {
        let mut shell = Command::new("bash");
        let output = shell.args(["-c", &script, "entry"]).args(command).output();
        assert_eq!(output.unwrap().stdout, expected.as_bytes(), "{command:?}");
    }
}

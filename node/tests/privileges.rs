//! The daemon runs without any privileges after start-up, and can still enforce limits, apply policies, save
//! its state, and be replaced by a new one.

use std::{
    fs,
    os::unix::{
        fs::{FileTypeExt as _, MetadataExt as _, chown},
        net::UnixStream,
    },
    path::Path,
};

use tonic::transport::Endpoint;
use weir_proto::admin::v1::{ApplyRequest, LimitsRequest, admin_client::AdminClient};
use weir_testkit::{Ran, wait_until};

use crate::daemon_support::{Daemon, Host, default_account};

/// `overflowuid`: a user that owns no files.
const OVERFLOW: u32 = 65534;
const EMBEDDED: &str = "[coordinator]\nkind = \"embedded\"\n";
const UNIT: &str = include_str!("../../deploy/systemd/weir-node.service");
/// The capabilities of a container that may load programs, but not change its user.
const OF_CONTAINER: &str = "--bounding-set=-all,+net_admin,+sys_admin";
const TO_LOAD: &str = "-all,+bpf,+net_admin,+perfmon";

const LIMIT: &str = "version = 1\n[[limit]]\nname = \"udp\"\nproto = \"udp\"\nports = [9999]\n";

fn limit(rate: &str, burst: &str) -> String {
    format!("{LIMIT}rate = \"{rate} packets/s\"\nburst = \"{burst} packets\"\n")
}

/// Returns the argument of `setpriv` for the capabilities that the systemd unit grants.
fn of_the_unit() -> String {
    let mut lines = UNIT.lines();
    let set = lines.find_map(|line| line.strip_prefix("CapabilityBoundingSet="));
    let names = set.unwrap().split(' ').map(|name| {
        let name = name.strip_prefix("CAP_").unwrap();
        format!(",+{}", name.to_lowercase())
    });
    format!("--bounding-set=-all{}", names.collect::<String>())
}

/// Writes a node file for `host` with this user.
fn node_file(host: &Host, user: &str) -> String {
    let config = host.node_file(&format!("{EMBEDDED}[timing]\nlease = \"500ms\"\n"));
    let text = fs::read_to_string(&config).unwrap();
    fs::write(
        &config,
        text.replace("[node]\n", &format!("[node]\n{user}")),
    )
    .unwrap();
    config.to_str().unwrap().to_owned()
}

fn started(host: &Host, privileges: &[&str], config: &str) -> Daemon {
    let daemon = host.start_command(host.command_as(privileges, &["--config", config]));
    daemon.wait_for_log("enforcing");
    daemon
}

/// Returns one field of each thread's `/proc/PID/task/TID/status`, with single spaces.
fn of_threads(process: u32, field: &str) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).unwrap();
    threads
        .map(|thread| {
            let status = fs::read_to_string(thread.unwrap().path().join("status")).unwrap();
            let line = status.lines().find_map(|line| line.strip_prefix(field));
            let words: Vec<&str> = line.unwrap().split_whitespace().collect();
            words.join(" ")
        })
        .collect()
}

#[track_caller]
fn assert_threads(process: u32, field: &str, expected: &str) {
    let found = of_threads(process, field);
    assert!(!found.is_empty());
    assert!(
        found.iter().all(|value| value == expected),
        "{field} {found:?}, expected {expected:?} of each thread"
    );
}

#[track_caller]
fn assert_no_capability(process: u32) {
    for set in ["CapInh:", "CapPrm:", "CapEff:", "CapAmb:"] {
        assert_threads(process, set, "0000000000000000");
    }
    assert_threads(process, "NoNewPrivs:", "1");
    // A link's descriptor is enough to detach the program.
    for descriptor in fs::read_dir(format!("/proc/{process}/fdinfo")).unwrap() {
        let about = fs::read_to_string(descriptor.unwrap().path()).unwrap_or_default();
        assert!(!about.contains("link_type"), "holds a link: {about}");
    }
}

#[track_caller]
fn assert_unprivileged(process: u32, (user, group): (u32, u32)) {
    assert_no_capability(process);
    assert_threads(process, "CapBnd:", "0000000000000000");
    // Real, effective, saved and file system ids.
    let four = |number: u32| [number.to_string().as_str(); 4].join(" ");
    assert_threads(process, "Uid:", &four(user));
    assert_threads(process, "Gid:", &four(group));
    assert_threads(process, "Groups:", "");
}

fn ask<T>(
    socket: &Path,
    question: impl AsyncFnOnce(AdminClient<tonic::transport::Channel>) -> T,
) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.enable_all().build().unwrap();
    runtime.block_on(async {
        let endpoint = Endpoint::from_shared(format!("unix:{}", socket.display())).unwrap();
        question(AdminClient::new(endpoint.connect().await.unwrap())).await
    })
}

/// Applies a document, and returns its version.
fn apply(host: &Host, document: &str) -> u64 {
    let request = ApplyRequest {
        document: document.to_owned(),
        ..ApplyRequest::default()
    };
    ask(&host.path("node.sock"), async |mut client| {
        client.apply(request).await.unwrap().into_inner().version
    })
}

/// Returns the rate of dropped packets of the only limit.
fn dropped(host: &Host) -> f64 {
    ask(&host.path("node.sock"), async |mut client| {
        let reply = client.limits(LimitsRequest::default()).await.unwrap();
        reply.into_inner().limits[0].dropped
    })
}

#[test]
fn the_running_daemon_has_no_privileges() {
    let host = Host::new();
    // Supplementary groups, as after a login, which the daemon must drop.
    let mut command = host.command_as(&["--groups=0,4"], &["--config", &node_file(&host, "")]);
    command.env("RUST_LOG", "info,weir_node::privileges=debug");
    let daemon = host.start_command(command);
    daemon.wait_for_log("enforcing");
    assert_unprivileged(daemon.process(), default_account());
    let log = daemon.log();
    let proof = log
        .lines()
        .find(|line| line.contains("refusal=Operation not permitted"));
    assert!(proof.is_some_and(|line| line.contains("DEBUG")), "{log}");
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &["stopped"]);
}

#[test]
fn the_node_file_selects_the_user() {
    let host = Host::new();
    let daemon = started(&host, &[], &node_file(&host, "user = \"daemon\"\n"));
    assert_unprivileged(daemon.process(), (1, 1));
    assert_eq!(fs::metadata(host.path("state")).unwrap().uid(), 1);
}

/// Shell commands that create a private user and group `weir`, and an empty `/run`.
const WITH_WEIR: &str = "mount --bind passwd /etc/passwd && mount --bind group /etc/group && \
                         mount -t tmpfs none /run && mkdir /run/weir && exec \"$@\"";

#[test]
fn the_user_weir_is_the_default() {
    let host = Host::new();
    host.mount_bpffs(0);
    for (file, line) in [
        ("passwd", "weir:x:4242:4343::/nonexistent:/usr/sbin/nologin"),
        ("group", "weir:x:4343:"),
    ] {
        // The first line with a name takes precedence.
        let others = fs::read_to_string(format!("/etc/{file}")).unwrap();
        fs::write(host.path(file), format!("{line}\n{others}")).unwrap();
    }
    let config = node_file(&host, "");
    let socket = "/run/weir/node.sock";
    let arguments = ["--config", config.as_str(), "--admin-socket", socket];
    let mut command = host.command_within(&["unshare", "--mount", "sh", "-c", WITH_WEIR, "sh"]);
    command.args(arguments).current_dir(host.directory.path());
    let daemon = host.start_command(command);
    daemon.wait_for_log("enforcing");
    assert_unprivileged(daemon.process(), (4242, 4343));
    let inside = format!("/proc/{}/root{socket}", daemon.process());
    let found = fs::metadata(inside).unwrap();
    let owner = (found.uid(), found.gid(), found.mode() & 0o777);
    assert_eq!(owner, (4242, 4343, 0o660));
    daemon.signal(libc::SIGTERM);
    let ended = daemon.ended();
    ended.expect(0, &["stopped"]);
    assert!(
        !ended
            .printed()
            .contains("could not remove the local socket"),
        "{}",
        ended.printed()
    );
}

#[test]
fn an_unknown_user_is_an_error() {
    let host = Host::new();
    let config = node_file(&host, "user = \"weir-none\"\n");
    let text = "node.toml:6:8: error: there is no user \"weir-none\"";
    host.run(&["--config", &config]).expect(2, &[text]);
    assert!(!host.is_attached());
}

/// The unprivileged process renews grants, activates policies, reads counters and writes files. The next
/// daemon, which is privileged while it starts, takes over its state.
#[test]
fn an_unprivileged_daemon_works() {
    let host = Host::new();
    let config = node_file(&host, "");
    let daemon = started(&host, &[], &config);
    assert_eq!(apply(&host, &limit("10k", "500")), 1);
    // During one lease of half a second, 5,500 packets pass. More than that needs renewed grants.
    let mut passed = 0;
    wait_until("leases are renewed", || {
        passed += host.flood(500);
        passed > 12_000
    });
    assert_eq!(apply(&host, &limit("1", "64")), 2);
    wait_until("the new policy is enforced", || host.flood(500) <= 64);
    wait_until("drops are counted", || {
        host.flood(500);
        dropped(&host) > 0.0
    });
    // After SIGKILL, only pinned and saved state is left.
    daemon.signal(libc::SIGKILL);
    assert_eq!(daemon.ended().code, None);
    assert!(host.is_attached());
    let next = started(&host, &[], &config);
    assert!(
        next.log().contains("policy in force version=2"),
        "{}",
        next.log()
    );
    assert_unprivileged(next.process(), default_account());
    assert!(host.flood(500) <= 10, "the bucket is still empty");
}

/// Started as by systemd: root with seven capabilities, none of which allows looking up programs by id, or
/// ignoring the owners of files.
#[test]
fn the_units_capabilities_are_enough() {
    let of_the_unit = of_the_unit();
    let privileges = [of_the_unit.as_str()];
    let host = Host::new();
    host.mount_bpffs(0);
    let config = node_file(&host, "");
    for life in ["the first start", "a restart"] {
        let daemon = started(&host, &privileges, &config);
        assert_unprivileged(daemon.process(), default_account());
        apply(&host, &limit("1", "64"));
        daemon.signal(libc::SIGTERM);
        let log = daemon.ended();
        assert_eq!(log.code, Some(0), "{life}: {}", log.printed());
        assert!(host.is_attached(), "{life}");
    }
    let detach = Ran::of(&mut host.command_as(&privileges, &["--config", &config, "--detach"]));
    detach.expect(0, &["no limits apply"]);
    assert!(!host.is_attached());
}

/// Started as by systemd with `User=` and `AmbientCapabilities=`.
#[test]
fn ambient_capabilities_are_dropped() {
    let host = Host::new();
    host.mount_bpffs(OVERFLOW);
    chown(host.directory.path(), Some(OVERFLOW), Some(OVERFLOW)).unwrap();
    let sets =
        ["--inh-caps=", "--ambient-caps=", "--bounding-set="].map(|set| format!("{set}{TO_LOAD}"));
    let user = ["--reuid=65534", "--regid=65534", "--clear-groups"];
    let privileges: Vec<&str> = user
        .into_iter()
        .chain(sets.iter().map(String::as_str))
        .collect();
    let config = node_file(&host, "");
    let daemon = started(&host, &privileges, &config);
    assert_no_capability(daemon.process());
    assert_threads(daemon.process(), "Uid:", "65534 65534 65534 65534");
    apply(&host, &limit("1", "64"));
    wait_until("the policy is enforced", || host.flood(500) <= 10);
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &["stopped"]);
    assert!(!host.path("node.sock").exists(), "it can remove its socket");

    let config = node_file(&host, "user = \"daemon\"\n");
    let other = host.start_command(host.command_as(&privileges, &["--config", &config]));
    other
        .ended()
        .expect(1, &["cannot become user daemon", "CAP_SETUID"]);
}

/// Started as in a container. Root without capabilities still owns root's files, so there is a warning.
#[test]
fn capabilities_are_dropped_if_the_user_cannot_change() {
    let host = Host::new();
    let daemon = started(&host, &[OF_CONTAINER], &node_file(&host, ""));
    assert_no_capability(daemon.process());
    assert_threads(daemon.process(), "Uid:", "0 0 0 0");
    assert!(daemon.log().contains("running as root"), "{}", daemon.log());
}

#[test]
fn the_gates_lock_file_of_an_earlier_start_gets_the_group_of_their_socket() {
    let host = Host::new();
    fs::write(host.path("gate.lock"), "").unwrap();
    chown(host.path("gate.lock"), None, Some(OVERFLOW)).unwrap();
    let config = host.node_file(
        "[zookeeper]\nservers = \"127.0.0.1:2181\"\n[grpc]\nlisten = \"127.0.0.1:7946\"\n",
    );
    let _daemon = started(&host, &[], config.to_str().unwrap());
    let group = |name| fs::metadata(host.path(name)).unwrap().gid();
    assert_eq!(group("gate.lock"), group("gate.sock"));
}

#[test]
fn a_shared_directory_is_not_given_away() {
    let host = Host::new();
    let config = node_file(&host, "");
    fs::create_dir_all(host.path("state/of-others")).unwrap();
    let refused = host.start(Path::new(&config)).ended();
    refused.expect(1, &["state", "of-others"]);
    assert_eq!(fs::metadata(host.path("state")).unwrap().uid(), 0);
    assert!(!host.is_attached());
}

/// A process that can write to the state directory must not be able to redirect root's writes to another file.
#[test]
fn state_is_written_as_the_user() {
    let host = Host::new();
    let config = node_file(&host, "");
    drop(started(&host, &[], &config));
    let precious = host.path("precious");
    fs::write(&precious, "precious").unwrap();
    std::os::unix::fs::symlink(&precious, host.path("state/node.json.next")).unwrap();
    let refused = host.start(Path::new(&config)).ended();
    let has_weir = default_account().0 != OVERFLOW;
    let user = if has_weir { "weir" } else { "65534" };
    refused.expect(1, &[&format!("as user {user}"), "denied"]);
    assert_eq!(fs::read_to_string(&precious).unwrap(), "precious");
}

struct Alone {
    host: Host,
    arguments: Vec<String>,
}

impl Alone {
    fn new() -> Self {
        let host = Host::new();
        fs::write(host.path("limits.toml"), limit("1", "64")).unwrap();
        let path = |name: &str| host.path(name).to_str().unwrap().to_owned();
        let limits = path("limits.toml");
        let (bpffs, socket) = (path("bpf"), path("node.sock"));
        let arguments = [
            "run", "--iface", "eth0", "--limits", &limits, "--bpffs", &bpffs,
        ];
        let mut arguments = arguments.map(str::to_owned).to_vec();
        arguments.extend(["--admin-socket".to_owned(), socket]);
        Self { host, arguments }
    }

    /// Starts `weir-node run`. Returns the waiting process, and the id of the daemon.
    fn start(&self) -> (Daemon, u32) {
        let arguments: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        let parent = self.host.start_with(&arguments);
        parent.wait_for_log("dropped ");
        let process = parent.process();
        let children = fs::read_to_string(format!("/proc/{process}/task/{process}/children"));
        let child = children.unwrap().trim().parse().unwrap();
        (parent, child)
    }

    #[track_caller]
    fn assert_nothing_left(&self) {
        assert!(!self.host.is_attached());
        assert!(!self.host.path("node.sock").exists());
        assert!(!self.host.path("bpf/weir").exists());
    }
}

fn kill(process: u32, signal: i32) {
    // SAFETY: the signal goes to a process of this test.
    unsafe { libc::kill(process.cast_signed(), signal) };
}

#[test]
fn run_works_without_privileges_and_leaves_nothing() {
    let alone = Alone::new();
    let (parent, child) = alone.start();
    assert_unprivileged(child, default_account());
    let socket = fs::metadata(alone.host.path("node.sock")).unwrap();
    assert!(socket.file_type().is_socket() && socket.mode() & 0o777 == 0o660);
    parent.signal(libc::SIGTERM);
    parent.ended().expect(0, &["stopping on SIGTERM"]);
    alone.assert_nothing_left();
}

#[test]
fn a_killed_daemon_leaves_nothing() {
    let alone = Alone::new();
    let (parent, child) = alone.start();
    kill(child, libc::SIGKILL);
    parent.ended().expect(1, &["killed by SIGKILL"]);
    alone.assert_nothing_left();
}

/// If the waiting process is killed, the daemon ends too, and the next run removes what is left.
#[test]
fn the_next_run_cleans_up_after_a_killed_parent() {
    let alone = Alone::new();
    let (parent, _) = alone.start();
    parent.signal(libc::SIGKILL);
    assert_eq!(parent.ended().code, None);
    let socket = alone.host.path("node.sock");
    let host = &alone.host;
    wait_until("the daemon has ended", || {
        UnixStream::connect(&socket).is_err()
    });
    assert!(host.is_attached(), "the program is left");
    let (parent, _) = alone.start();
    parent.signal(libc::SIGINT);
    parent.ended().expect(0, &[]);
    alone.assert_nothing_left();
}

//! Interfaces that disappear, return, are renamed, or lose their program while the daemon runs.

use std::{
    fs,
    io::Read as _,
    os::unix::net::UnixStream,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use weir_proto::admin::v1::{ApplyRequest, Interface, StatusRequest};
use weir_testkit::{Ran, http, wait_until};

use crate::daemon_support::{Daemon, Host, ask, default_account};

const LIMITS: &str = "version = 1\n[[limit]]\nname = \"udp\"\nproto = \"udp\"\n\
                      ports = [9999]\nrate = \"10 packets/s\"\nburst = \"20 packets\"\n";
/// More datagrams than the burst, and than the tokens that arrive during a slow test.
const MANY: u32 = 150;

/// A host alone that enforces [`LIMITS`] on these interfaces.
struct Alone {
    host: Host,
    config: PathBuf,
    daemon: Option<Daemon>,
}

impl Alone {
    fn on(interfaces: &str, prepare: impl FnOnce(&Host)) -> Self {
        let host = Host::new();
        prepare(&host);
        let http = format!(
            "[http]\nlisten = \"{}:9100\"\ninsecure = true\n",
            host.address()
        );
        let config = host.node_file(&format!("[coordinator]\nkind = \"embedded\"\n{http}"));
        let mut alone = Self {
            host,
            config,
            daemon: None,
        };
        alone.rewrite("\"eth0\"", interfaces);
        alone.start();
        let request = ApplyRequest {
            document: LIMITS.to_owned(),
            ..ApplyRequest::default()
        };
        ask(&alone.host, async |mut client| {
            client.apply(request).await.map(drop)
        })
        .unwrap();
        alone
    }

    fn rewrite(&self, from: &str, to: &str) {
        let text = fs::read_to_string(&self.config).unwrap();
        fs::write(&self.config, text.replace(from, to)).unwrap();
    }

    fn start(&mut self) {
        let daemon = self.host.start(&self.config);
        daemon.wait_for_log("enforcing");
        self.daemon = Some(daemon);
    }

    fn daemon(&self) -> &Daemon {
        self.daemon.as_ref().unwrap()
    }

    /// Waits until the daemon exits for this reason, and starts it again, like the systemd unit.
    fn starts_again_after(&mut self, reason: &str) {
        self.daemon.take().unwrap().ended().expect(1, &[reason]);
        self.start();
    }

    fn interfaces(&self) -> Vec<(String, bool)> {
        let status = ask(&self.host, async |mut client| {
            client.status(StatusRequest {}).await
        });
        let interfaces = status.unwrap().into_inner().interfaces.into_iter();
        interfaces
            .map(
                |Interface {
                     name, is_enforced, ..
                 }| (name, is_enforced),
            )
            .collect()
    }

    /// Returns the status line and body of an HTTP response; empty while the server does not answer.
    fn get(&self, path: &str) -> String {
        let response = http::get(self.host.socket_address(9_100), path, "");
        response
            .map(|response| response.to_string())
            .unwrap_or_default()
    }

    fn metric(&self, interface: &str) -> Option<String> {
        let labels = format!("weir_xdp_attached{{iface=\"{interface}\",mode=\"native\"}} ");
        let metrics = self.get("/metrics");
        let mut lines = metrics.lines();
        lines.find_map(|line| Some(line.strip_prefix(&labels)?.to_owned()))
    }

    /// Returns the saved floor in packets a second.
    fn remembered_floor(&self) -> Option<u64> {
        let state = fs::read(self.host.path("state/node.json")).ok()?;
        let state: serde_json::Value = serde_json::from_slice(&state).ok()?;
        let floor = state["floors"].as_object()?.values().next()?;
        Some(floor["amount"]["rate"].as_u64()? >> floor["scale"].as_u64()?)
    }

    /// Checks that some datagrams arrive, but not all.
    #[track_caller]
    fn assert_limited(&self) {
        wait_until("some pass", || {
            let passed = self.host.flood(500);
            assert!(passed < MANY, "{passed} of 500 passed");
            passed > 0
        });
    }
}

fn run(command: &str, arguments: &[&str]) {
    let status = Command::new(command).args(arguments).status().unwrap();
    assert!(status.success(), "{command} {}", arguments.join(" "));
}

#[test]
fn other_interfaces_are_limited_if_one_is_missing() {
    let mut alone = Alone::on("\"eth0\", \"eth1\"", |_| {});
    let expected = |is_there| [("eth0".to_owned(), true), ("eth1".to_owned(), is_there)];
    assert_eq!(alone.interfaces(), expected(false), "missing at the start");
    assert_eq!(alone.metric("eth1").as_deref(), Some("0"));
    alone.assert_limited();

    alone.host.add_spare_interface("eth1");
    alone.starts_again_after("eth1 is back");
    assert_eq!(alone.interfaces(), expected(true));

    alone.host.in_namespace(&["link", "del", "eth1"]);
    alone.daemon().wait_for_log("interface is missing");
    assert_eq!(alone.interfaces(), expected(false));
    assert!(alone.get("/readyz").contains("200"), "the host is ready");
    alone.assert_limited();
}

#[test]
fn a_renamed_interface_stays_limited() {
    let mut alone = Alone::on("\"eth0\"", |_| {});
    let link = alone.host.link_id();
    let rename = |from: &str, to: &str| {
        for change in [&["down"][..], &["name", to], &["up"]] {
            let name = if change == ["up"] { to } else { from };
            alone
                .host
                .in_namespace(&[&["link", "set", name], change].concat());
        }
    };
    rename("eth0", "wan0");
    assert_eq!(alone.interfaces(), [("eth0".to_owned(), true)]);
    alone.assert_limited();

    // First with the old name in the node file, then with the new one.
    for (from, to) in [("", ""), ("\"eth0\"", "\"wan0\"")] {
        alone.daemon().signal(libc::SIGTERM);
        alone.daemon.take().unwrap().ended().expect(0, &["stopped"]);
        if !from.is_empty() {
            alone.rewrite(from, to);
        }
        alone.start();
        assert!(alone.interfaces()[0].1);
        assert_eq!(alone.host.link_id(), link, "the link was never replaced");
        alone.assert_limited();
    }
    let config = alone.config.to_str().unwrap().to_owned();
    drop(alone.daemon.take());
    alone
        .host
        .run(&["--config", &config, "--detach"])
        .expect(0, &["wan0"]);
}

#[test]
fn the_same_index_in_another_namespace_is_no_renamed_interface() {
    let add = |host: &Host, name| {
        host.in_namespace(&["link", "add", name, "index", "77", "type", "veth"]);
    };
    let first = Alone::on("\"wan0\"", |host| add(host, "wan0"));
    let host = Host::new();
    add(&host, "wan1");
    let config = host.node_file("[coordinator]\nkind = \"embedded\"\n");
    let mut second = Alone {
        host,
        config,
        daemon: None,
    };
    let [own, shared] = [&second, &first].map(|one| one.host.path("bpf").display().to_string());
    second.rewrite(&own, &shared);
    second.rewrite("eth0", "wan1");
    second.start();
    assert_eq!(first.interfaces(), [("wan0".to_owned(), true)]);
    assert_eq!(second.interfaces(), [("wan1".to_owned(), true)]);
}

#[test]
fn a_removed_program_is_attached_again() {
    let mut alone = Alone::on("\"eth0\"", |_| {});
    let detach = |alone: &Alone| run("bpftool", &["link", "detach", "id", &alone.host.link_id()]);
    let delete_pins = |alone: &Alone| fs::remove_dir_all(alone.host.path("bpf/weir")).unwrap();
    for take_off in [&detach as &dyn Fn(&Alone), &delete_pins] {
        assert_eq!(alone.metric("eth0").as_deref(), Some("1"));
        wait_until("the host is ready", || alone.get("/readyz").contains("200"));
        take_off(&alone);
        wait_until("the metric is 0", || {
            alone.metric("eth0").as_deref() == Some("0")
        });
        assert!(!alone.get("/readyz").contains("200"));
        alone.starts_again_after("removed from interface eth0");
        assert!(alone.host.is_attached());
        alone.assert_limited();
    }
}

/// Limits of a host alone stay in force without its daemon, unless the file has a floor.
#[test]
fn limits_of_a_host_alone_outlive_its_daemon() {
    const PAST_LEASES: Duration = Duration::from_millis(2_500);
    const AT_MOST: Duration = Duration::from_secs(20);
    let mut alone = Alone::on("\"eth0\"", |_| {});
    let most_pass = |alone: &Alone| alone.host.flood(100) > 50;
    for (floor, packets, is_whole) in [("", 20_000, true), ("floor = \"0.1%\"\n", 20, false)] {
        let request = ApplyRequest {
            document: LIMITS
                .replace("10 packets/s", "20k packets/s")
                .replace("20 packets", "2k packets")
                + floor,
            ..ApplyRequest::default()
        };
        ask(&alone.host, async |mut client| {
            client.apply(request).await.map(drop)
        })
        .unwrap();
        wait_until("the rate is in use", || {
            alone.remembered_floor() == Some(packets) && most_pass(&alone)
        });
        alone.daemon().signal(libc::SIGKILL);
        alone.daemon.take().unwrap().ended();
        let ended = Instant::now();
        let mut passes = true;
        while ended.elapsed() < PAST_LEASES || passes != is_whole {
            assert!(ended.elapsed() < AT_MOST, "{floor:?}");
            passes = most_pass(&alone);
        }
        alone.start();
    }
}

#[test]
fn a_refusing_interface_is_reported_and_the_daemon_goes_on() {
    let mut alone = Alone::on("\"eth0\", \"lo\"", |_| {});
    let metrics = alone.get("/metrics");
    for line in [
        "weir_interface_hook{hook=\"native\",iface=\"eth0\"} 1",
        "weir_interface_hook{hook=\"tc\",iface=\"lo\"} 1",
        "weir_unprotected_interfaces 0",
    ] {
        assert!(metrics.contains(line), "{line} is not in {metrics}");
    }
    let config = alone.config.to_str().unwrap().to_owned();
    drop(alone.daemon.take());
    alone
        .host
        .run(&["--config", &config, "--detach"])
        .expect(0, &["eth0", "lo"]);

    alone.rewrite("[xdp]", "[xdp]\nmode = \"native\"");
    let nothing = ["--bounding-set=-all", "--inh-caps=-all"];
    let mut check = alone
        .host
        .command_as(&nothing, &["--config", &config, "--check"]);
    Ran::of(&mut check).expect(0, &["eth0: native", "lo: none"]);
    alone.start();
    alone.daemon().wait_for_log("no limit applies on lo");
    assert_eq!(
        alone.interfaces(),
        [("eth0".to_owned(), true), ("lo".to_owned(), false)]
    );
    assert!(
        alone
            .get("/metrics")
            .contains("weir_unprotected_interfaces 1")
    );
    wait_until("the leader knows it", || {
        let status = ask(&alone.host, async |mut client| {
            client.status(StatusRequest {}).await
        });
        status
            .unwrap()
            .into_inner()
            .members
            .iter()
            .any(|member| member.has_open_interface)
    });
    alone.assert_limited();

    // A start that no interface accepts would fail again, so the unit must not repeat it.
    drop(alone.daemon.take());
    alone
        .host
        .run(&["--config", &config, "--detach"])
        .expect(0, &["eth0"]);
    alone.rewrite("\"eth0\", ", "");
    let mut unit = alone.host.command(&["--config", &config]);
    unit.env("NOTIFY_SOCKET", alone.host.path("notify"));
    alone
        .host
        .start_command(unit)
        .ended()
        .expect(2, &["lo refuses"]);
}

#[test]
fn a_run_without_flags_protects_an_interface_when_it_gets_a_default_route() {
    let host = Host::new();
    fs::write(host.path("limits.toml"), LIMITS).unwrap();
    let paths =
        ["limits.toml", "bpf", "node.sock"].map(|name| host.path(name).display().to_string());
    let run = [
        "run",
        "--limits",
        &paths[0],
        "--bpffs",
        &paths[1],
        "--admin-socket",
        &paths[2],
    ];
    let dry_run = || host.run(&[&run[..], &["--dry-run"]].concat());
    dry_run().expect(1, &["no interface has a default route"]);
    let daemon = host.start_with(&run);
    daemon.wait_for_log("no interface has a default route");
    assert_eq!(host.flood(MANY), MANY);

    host.in_namespace(&["route", "add", "default", "dev", "eth0"]);
    dry_run().expect(0, &["eth0: native"]);
    daemon.wait_for_log("eth0 has the native hook");
    wait_until("some pass", || (1..MANY).contains(&host.flood(500)));
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &[]);
    assert!(!host.is_attached());
}

#[test]
fn a_run_names_the_interfaces_that_a_killed_one_has_left_with_limits() {
    let host = Host::new();
    host.add_spare_interface("eth1");
    fs::write(host.path("limits.toml"), LIMITS).unwrap();
    let start = |interface| {
        let run = "run --limits limits.toml --bpffs bpf --admin-socket node.sock --iface";
        let mut command = host.command(&Vec::from_iter(run.split(' ').chain([interface])));
        command.current_dir(host.path("."));
        let daemon = host.start_command(command);
        daemon.wait_for_log(&format!("{interface} has the native hook"));
        daemon
    };
    let killed = start("eth0");
    killed.signal(libc::SIGKILL);
    killed.ended();
    wait_until("its child has ended", || host.processes().is_empty());
    start("eth1").wait_for_log("eth0 still has the limits of a run that was killed");
}

#[test]
fn a_daemon_without_descriptors_goes_on_enforcing_and_serves_again() {
    let alone = Alone::on("\"eth0\"", |_| {});
    let limit_files = |most: &str| {
        let process = alone.daemon().process().to_string();
        // Only the daemon's own user needs no capability for that.
        let (user, group) = default_account();
        let ids = [format!("--reuid={user}"), format!("--regid={group}")];
        let limit = format!("--nofile={most}:");
        run(
            "setpriv",
            &[
                &ids[0],
                &ids[1],
                "--clear-groups",
                "prlimit",
                "--pid",
                &process,
                &limit,
            ],
        );
    };
    limit_files("3");
    let _waiting = UnixStream::connect(alone.host.path("node.sock")).unwrap();
    alone.daemon().wait_for_log("cannot accept a connection");
    wait_until("two checks of the interfaces", || {
        alone
            .daemon()
            .log()
            .matches("cannot read which program")
            .count()
            >= 2
    });
    alone.assert_limited();
    limit_files("1024");
    assert_eq!(alone.interfaces(), [("eth0".to_owned(), true)]);
    assert!(!alone.daemon().log().contains("missing"));
}

#[test]
fn connections_to_a_local_socket_leave_descriptors_to_the_daemon() {
    let host = Host::new();
    let config = host.node_file("[coordinator]\nkind = \"embedded\"\n");
    let mut command = host.command_within(&["prlimit", "--nofile=300:300"]);
    command.arg("--config").arg(config);
    let daemon = host.start_command(command);
    daemon.wait_for_log("enforcing");
    let connect = |_| UnixStream::connect(host.path("node.sock")).unwrap();
    let connections = Vec::from_iter((0..100).map(connect));
    // The daemon greets a connection that it serves, and closes the others.
    let is_served = |mut connection: &UnixStream| connection.read(&mut [0]).unwrap() == 1;
    assert_eq!(connections.iter().filter(|one| is_served(one)).count(), 50);
    daemon.wait_for_log("the socket for operators has 50 connections");
    drop(connections);
    wait_until("a command is served", || is_served(&connect(0)));
    ask(&host, async |mut client| {
        client.status(StatusRequest {}).await
    })
    .unwrap();
}

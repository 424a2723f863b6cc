//! Tests with valid and invalid node files.

use std::{path::Path, time::Duration};

use super::*;

pub(super) fn host() -> Host {
    Host {
        machine_id: Some("5f6ac2c0a1d14c3f9a2b7c8d9e0f1a2b\n".to_owned()),
        name: Some("edge-1".to_owned()),
        account,
    }
}

/// Looks up a user of the test host.
fn account(name: &str) -> Option<Account> {
    let users = [("root", 0), ("weir", 981), ("limiter", 982)];
    let (_, number) = users.into_iter().find(|(user, _)| *user == name)?;
    Some(Account {
        name: name.to_owned(),
        uid: number,
        gid: number,
    })
}

fn said(text: &str) -> Vec<String> {
    let outcome = check(text, &host(), &Overrides::default());
    assert!(outcome.value.is_none(), "accepted: {text}");
    outcome.problems.iter().map(ToString::to_string).collect()
}

const FULL: &str = r#"
fleet = "demo"
interfaces = ["eth0", "eth1"]
state_dir = "/tmp/node1"
management = [{ ports = [22, 2181, "7946-7947"], from = ["198.18.0.0/24"] }]
[node]
id = "6ba7b810-9dad-11d1-80b4-00c04fd430c8"
name = "host1"
weight = 3
user = "limiter"
leave_on_stop = false
[admin]
socket = "/tmp/node1/node.sock"
[coordinator]
kind = "zookeeper"
commit = "quorum"
[zookeeper]
servers = "198.18.0.10:2181"
session_timeout = "1s"
auth = { user = "weir", password_file = "/etc/weir/secret", scheme = "sasl" }
tls = { ca_file = "/etc/weir/ca.pem", certificate_file = "/etc/weir/node.pem", key_file = "/etc/weir/node.key" }
[grpc]
listen = "198.18.1.1:7946"
advertise = "host1.example.net:7946"
tls = { ca_file = "/etc/weir/fleet-ca.pem", certificate_file = "/etc/weir/fleet.pem", key_file = "/etc/weir/fleet.key" }
[timing]
tick = "50ms"
lease = "1s"
[xdp]
mode = "generic"
bpffs = "/tmp/bpf"
table_slots = 65536
known_sources = 10_000
limit_slots = 1000
[http]
listen = "127.0.0.1:9600"
"#;

/// The smallest node file of a fleet's member, on lines 1 to 7.
const LEAST: &str = "fleet = \"edge\"\ninterfaces = [\"eth0\"]\n\
                     management = [{ ports = [\"1-65535\"], from = [\"::/0\"] }]\n\
                     [zookeeper]\nservers = \"zk1,zk2:2182,2001:db8::1\"\n\
                     [grpc]\nlisten = \"192.0.2.1:7946\"\n";

fn named(names: &[&str]) -> weir_loader::Interfaces {
    weir_loader::Interfaces::Named(names.iter().map(ToString::to_string).collect())
}

#[test]
fn hooks_are_automatic_unless_the_file_says_more() {
    let read = |text: &str| check(text, &host(), &Overrides::default()).value.unwrap();
    let least = read(&LEAST.replace("[\"eth0\"]", "\"default-route\""));
    assert_eq!(least.interfaces, weir_loader::Interfaces::DefaultRoute);
    assert_eq!(least.xdp.mode, XdpMode::Auto);
    let more = read(&format!(
        "{LEAST}[xdp]\nchain = \"/sys/fs/bpf/chain\"\ninside = [\"docker0\", \"cali*\"]\n"
    ));
    assert_eq!(more.xdp.inside, ["docker0", "cali*"]);
    assert!(more.xdp.chain.is_some_and(|chain| !chain.has_frags));
}

#[test]
fn mistakes_about_hooks_are_named() {
    let interfaces = |value| LEAST.replace("[\"eth0\"]", value);
    let xdp = |keys| format!("{LEAST}[xdp]\n{keys}\n");
    for (text, cause) in [
        (interfaces("[\"default-route\"]"), "use it alone"),
        (
            xdp("mode = \"tc\"\nchain = \"/chain\""),
            "`chain` needs XDP",
        ),
        (xdp("chain = \"chain\""), "absolute"),
        (xdp("chain_frags = true"), "without `chain`"),
        (xdp("inside = [\"cali+\"]"), "like \"cali*\""),
    ] {
        let said = said(&text).concat();
        assert!(said.contains(cause), "{said}");
    }
}

#[test]
fn every_key_is_read() {
    let outcome = check(FULL, &host(), &Overrides::default());
    assert_eq!(outcome.problems, []);
    let config = outcome.value.unwrap();
    assert_eq!(config.fleet, "demo");
    assert_eq!(config.interfaces, named(&["eth0", "eth1"]));
    assert_eq!(config.state_dir, Path::new("/tmp/node1"));
    assert_eq!(config.management.len(), 1);
    assert_eq!(config.management[0].ports.len(), 3);
    assert_eq!(
        config.management[0].from,
        ["198.18.0.0/24".parse().unwrap()]
    );
    assert_eq!(
        config.node,
        NodeSettings {
            id: NodeId("6ba7b810-9dad-11d1-80b4-00c04fd430c8".parse().unwrap()),
            name: "host1".to_owned(),
            weight: 3,
            user: account("limiter"),
            zone: None,
        }
    );
    assert_eq!(config.admin_socket, Path::new("/tmp/node1/node.sock"));
    let expected = Coordinator::ZooKeeper(FleetSettings {
        zookeeper: ZooKeeperSettings {
            servers: "198.18.0.10:2181".to_owned(),
            session_timeout: Duration::from_secs(1),
            auth: Some(ZooKeeperAuth {
                user: "weir".to_owned(),
                password_file: "/etc/weir/secret".into(),
                scheme: Scheme::Sasl,
            }),
            tls: Some(NamedServerFiles {
                ca: "/etc/weir/ca.pem".into(),
                identity: Some(("/etc/weir/node.pem".into(), "/etc/weir/node.key".into())),
            }),
        },
        grpc: GrpcSettings {
            listen: "198.18.1.1:7946".parse().unwrap(),
            advertise: "host1.example.net:7946".to_owned(),
            tls: Some(weir_tls::TlsFiles {
                ca: Some("/etc/weir/fleet-ca.pem".into()),
                certificate: "/etc/weir/fleet.pem".into(),
                key: "/etc/weir/fleet.key".into(),
            }),
        },
    });
    assert_eq!(config.coordinator, expected);
    let timing = Timing {
        tick: Duration::from_millis(50),
        lease: Duration::from_secs(1),
    };
    assert_eq!(config.timing, timing);
    assert_eq!(config.xdp.mode, XdpMode::Generic);
    assert_eq!(config.xdp.bpffs, Path::new("/tmp/bpf"));
    let sizes = Sizes {
        limit_slots: 1_000,
        key_slots: 65_536,
        known_lines: 4_096,
    };
    assert_eq!(config.xdp.sizes, sizes);
    let http = config.http.map(|http| http.listen);
    assert_eq!(http, "127.0.0.1:9600".parse().ok());
}

#[test]
fn defaults_match_the_documentation() {
    let config = parse(LEAST, &host(), &Overrides::default()).unwrap();
    assert_eq!(config.state_dir, Path::new(DEFAULT_STATE_DIR));
    assert_eq!(config.admin_socket, Path::new(DEFAULT_SOCKET));
    assert_eq!(
        (config.timing.tick, config.timing.lease),
        (DEFAULT_TICK, DEFAULT_LEASE)
    );
    assert_eq!((config.xdp.mode, config.http), (XdpMode::Auto, None));
    assert_eq!(
        (config.node.name.as_str(), config.node.weight),
        ("edge-1", 1)
    );
    assert_eq!(config.node.user, None);
    let Coordinator::ZooKeeper(FleetSettings { zookeeper, grpc }) = config.coordinator else {
        panic!("the default coordinator is ZooKeeper")
    };
    assert_eq!(zookeeper.servers, "zk1:2181,zk2:2182,[2001:db8::1]:2181");
    assert_eq!(zookeeper.session_timeout, DEFAULT_SESSION_TIMEOUT);
    assert_eq!(grpc.advertise, "192.0.2.1:7946");
}

#[test]
fn an_embedded_coordinator_needs_only_an_interface() {
    let text = "interfaces = [\"eth0\"]\n[coordinator]\nkind = \"embedded\"\n";
    let config = parse(text, &host(), &Overrides::default()).unwrap();
    assert_eq!(
        (config.fleet.as_str(), config.coordinator),
        ("local", Coordinator::Embedded)
    );
}

#[test]
fn locks_need_absolute_paths_and_fleetlock_needs_http() {
    let http = "[http]\nlisten = \"127.0.0.1:9600\"\n";
    let text = format!("{LEAST}[locks]\npaths = [\" /app/locks/ \"]\nfleetlock = true\n");
    let config = parse(&format!("{text}{http}"), &host(), &Overrides::default()).unwrap();
    assert_eq!(config.locks.paths, ["/app/locks"]);
    assert!(config.locks.fleetlock);
    assert!(said(&text)[0].contains("`[http] listen` is missing"));
    let wrong = said(&format!(
        "{LEAST}[locks]\npaths = [\"app\", \"/\", \"/a//b\"]\n"
    ));
    let is_explained = |problem: &&String| problem.contains("write it like \"/app/locks\"");
    assert_eq!(wrong.iter().filter(is_explained).count(), 3, "{wrong:?}");
}

#[test]
fn a_fleet_can_use_a_chroot_path() {
    let text = LEAST.replace("2001:db8::1\"", "zk3/some/where\"");
    let config = parse(&text, &host(), &Overrides::default()).unwrap();
    let Coordinator::ZooKeeper(fleet) = config.coordinator else {
        panic!("{:?}", config.coordinator)
    };
    assert_eq!(
        fleet.zookeeper.servers,
        "zk1:2181,zk2:2182,zk3:2181/some/where"
    );
    let text = LEAST.replace("2001:db8::1\"", "zk3/some//where/\"");
    let problems = parse(&text, &host(), &Overrides::default()).unwrap_err();
    assert!(
        problems[0]
            .to_string()
            .contains("is not a valid znode path")
    );
}

#[test]
fn a_certificate_needs_its_key() {
    let with = |tls: &str| LEAST.replace("servers", &format!("tls = {{ {tls} }}\nservers"));
    let alone = with("ca_file = \"/ca.pem\", key_file = \"/node.key\"");
    let problems = parse(&alone, &host(), &Overrides::default()).unwrap_err();
    assert!(
        problems[0]
            .to_string()
            .contains("go together; set both or neither"),
        "{problems:?}"
    );
    assert!(parse(&with(""), &host(), &Overrides::default()).is_err());
    let good = with("ca_file = \"/ca.pem\"");
    assert!(parse(&good, &host(), &Overrides::default()).is_ok());
}

/// The TLS library would panic on the first, and resolve the second forever.
#[test]
fn unusable_server_names_are_refused_with_their_line() {
    let tls = "tls = { ca_file = \"/ca.pem\" }\nservers";
    for server in ["zk.1", "10.1.2:2181", "zk-.test", "300.1.1.1"] {
        let text = LEAST.replace("zk1,", &format!("{server},"));
        let reachable = said(&text.replace("servers", tls));
        assert!(reachable[0].starts_with("6:11: error: "), "{reachable:?}");
        assert!(
            reachable[0].contains("certificate can contain"),
            "{reachable:?}"
        );
        assert!(parse(&text, &host(), &Overrides::default()).is_ok());
    }
    let text = LEAST.replace("2001:db8::1\"", "zk3/some\\u0007where\"");
    assert!(said(&text)[0].contains("is not a valid znode path"));
}

#[test]
fn an_embedded_coordinator_refuses_the_commit_setting() {
    let text = "interfaces = [\"eth0\"]\n[coordinator]\nkind = \"embedded\"\ncommit = \"quorum\"\n";
    let problems = parse(text, &host(), &Overrides::default()).unwrap_err();
    assert_eq!(
        problems[0].to_string(),
        "4:1: error: `commit` does not apply to the embedded coordinator; remove it"
    );
}

#[test]
fn an_identity_is_stable_and_hides_the_machine_id() {
    let machine = "5f6ac2c0a1d14c3f9a2b7c8d9e0f1a2b";
    let id = id_of_machine(machine);
    assert_eq!(id, id_of_machine(&format!("{machine}\n")));
    assert_ne!(id, id_of_machine("5f6ac2c0a1d14c3f9a2b7c8d9e0f1a2c"));
    assert_eq!(id.0.get_version_num(), 5);
    assert!(!id.to_string().replace('-', "").contains(&machine[..8]));
    let config = parse(LEAST, &host(), &Overrides::default()).unwrap();
    assert_eq!(config.node.id, id);
}

#[test]
fn flags_take_precedence_over_the_file() {
    let overrides = Overrides {
        fleet: Some("other".to_owned()),
        interfaces: vec!["eth9".to_owned()],
        state_dir: Some("/other".into()),
        secret_file: Some("/other.secret".into()),
        insecure: Some(false),
        name: Some("other".to_owned()),
        admin_socket: Some("/other.sock".into()),
        zookeeper: Some("other:1".to_owned()),
        grpc_listen: "192.0.2.9:1".parse().ok(),
        grpc_advertise: Some("other:2".to_owned()),
        http_listen: "127.0.0.9:3".parse().ok(),
        xdp_mode: Some(XdpMode::Native),
        bpffs: Some("/other/bpf".into()),
        zone: None,
    };
    let short =
        "insecure = true\nsecret_file = '/a'\nmanagement = [{ ports = [22], from = [\"::/0\"] }]\n";
    for text in [FULL, short] {
        let config = parse(text, &host(), &overrides).unwrap();
        assert_eq!(config.secret_file, overrides.secret_file);
        assert!(!config.is_insecure);
        assert_eq!(
            (config.fleet.as_str(), config.node.name.as_str()),
            ("other", "other")
        );
        assert_eq!(config.interfaces, named(&["eth9"]));
        assert_eq!(config.state_dir, Path::new("/other"));
        assert_eq!(config.admin_socket, Path::new("/other.sock"));
        let http = config.http.map(|http| http.listen);
        assert_eq!(http, overrides.http_listen);
        assert_eq!(config.xdp.mode, XdpMode::Native);
        assert_eq!(config.xdp.bpffs, Path::new("/other/bpf"));
        let Coordinator::ZooKeeper(FleetSettings {
            zookeeper, grpc, ..
        }) = config.coordinator
        else {
            panic!("{:?}", config.coordinator)
        };
        assert_eq!(zookeeper.servers, "other:1");
        assert_eq!(Some(grpc.listen), overrides.grpc_listen);
        assert_eq!(grpc.advertise, "other:2");
    }
    let wrong = Overrides {
        fleet: Some("A B".to_owned()),
        ..Overrides::default()
    };
    let problems = parse(LEAST, &host(), &wrong).unwrap_err();
    assert_eq!(
        problems[0].to_string(),
        "1:1: error: --fleet: \"A B\" is not a name: 1 to 63 of a-z, 0-9 and -; write \"a-b\""
    );
}

/// Guarantee 6.
#[test]
fn bypasses_and_lock_outs_cause_warnings() {
    let warnings = |text: &str| -> Vec<String> {
        let outcome = check(text, &host(), &Overrides::default());
        assert!(outcome.value.is_some(), "{:?}", outcome.problems);
        outcome.problems.iter().map(ToString::to_string).collect()
    };
    let rest = "[zookeeper]\nservers = \"zk1\"\n[grpc]\nlisten = \"192.0.2.1:7946\"\n";
    let with = |management: &str| {
        format!("fleet = \"edge\"\ninterfaces = [\"eth0\"]\n{management}\n{rest}")
    };
    assert_eq!(
        warnings(&with("")),
        [
            "1:1: warning: no `management`: SSH, BGP, BFD, the fleet's own ports, and protocols of routing and VPNs pass from any source, unless a limit names their port or protocol; a ban stops only their new TCP connections; add `management = [{ ports = [22, 2181, 7946, 7947], from = [\"…\"] }]`"
        ]
    );
    let config = parse(&with(""), &host(), &Overrides::default()).unwrap();
    let ports: Vec<u16> = config.management[0]
        .ports
        .iter()
        .map(|range| range.first)
        .collect();
    assert_eq!(ports, [22, 179, 2181, 3784, 3785, 4784, 6784, 7946, 7947]);
    assert_eq!(
        warnings(&with("management = [{ ports = [2181] }]")),
        [
            "3:14: warning: no entry has port 22 (SSH): a broad limit would lock you out; add it, unless SSH has another port here",
            "3:14: warning: no entry has port 7946 (gRPC): a broad limit would cut this node off; add it",
            "3:14: warning: no entry has port 7947 (gates): a broad limit would cut this host's gate off; add it",
            "3:15: warning: an entry without `from` lets every source reach its ports, in spite of limits and bans; add the prefixes of your management hosts",
        ]
    );
}

#[test]
fn invalid_values_are_reported_with_advice() {
    let top = |line: &str| format!("{line}\n{LEAST}");
    let end = |lines: &str| format!("{LEAST}{lines}\n");
    for (text, expected) in [
        (
            top("colour = 1"),
            "1:1: error: unknown key `colour`; known here: coordinator, fleet, interfaces, state_dir, secret_file, insecure, node, admin, zookeeper, grpc, timing, xdp, http, locks, otlp, management",
        ),
        (
            LEAST.replace("fleet", "flet"),
            "1:1: error: unknown key `flet`; did you mean `fleet`?",
        ),
        (
            LEAST.replace("edge", "Edge"),
            "1:9: error: \"Edge\" is not a name: 1 to 63 of a-z, 0-9 and -; write \"edge\"",
        ),
        (
            "interfaces = []\nmanagement = [{ ports = [22], from = [\"::/0\"] }]\n[coordinator]\nkind = \"embedded\"\n".to_owned(),
            "1:14: error: `interfaces` is empty, but a host alone needs at least one; write it like [\"eth0\"]; `ip link` lists them",
        ),
        (
            LEAST.replace("[\"eth0\"]", "[\"eth0\", \"eth0\"]"),
            "2:23: error: \"eth0\" is listed twice; remove it",
        ),
        (
            LEAST.replace("eth0", "an interface"),
            "2:15: error: \"an interface\" is not an interface name: 1 to 15 bytes without space, / and :; `ip link` lists them",
        ),
        (
            LEAST.replace("zk1,", "zk1:x,"),
            "5:11: error: \"zk1:x\" is not a host and port; write it like \"zk1:2181\", \"192.0.2.1:2181\" or \"[2001:db8::1]:2181\"",
        ),
        (
            LEAST.replace("192.0.2.1:7946", "192.0.2.1"),
            "7:10: error: \"192.0.2.1\" is not an address and port; add a port, like \"192.0.2.1:7946\"",
        ),
        (
            LEAST.replace("192.0.2.1:7946", "0.0.0.0:7946"),
            "6:1: error: [grpc] listens on every address (0.0.0.0:7946), so other nodes do not know where to connect; add `advertise = \"ADDRESS:PORT\"`",
        ),
        (
            end("advertise = \"0.0.0.0:1\""),
            "8:13: error: \"0.0.0.0:1\" stands for every address, so other nodes cannot connect to it; write the address at which other nodes reach this one",
        ),
        (
            end("tls = true"),
            "8:7: error: `tls` is a boolean, expected a table, like { … }; begin with `tls = {}`",
        ),
        (
            end("[http]\nlisten = \"192.0.2.1:9600\""),
            "9:10: error: [http] listens on 192.0.2.1:9600, which other hosts can reach, without `tls` and `token_file`; add both, or listen on 127.0.0.1, or write `insecure = true` on an isolated network",
        ),
        (
            end("[http]\nlisten = \"[::]:9600\"\ntoken_file = \"/etc/weir/token\""),
            "9:10: error: [http] listens on [::]:9600, which other hosts can reach, without `tls` and `token_file`; add both, or listen on 127.0.0.1, or write `insecure = true` on an isolated network",
        ),
        (
            end("[timing]\ntick = \"fast\""),
            "9:8: error: \"fast\" is not a duration; write a duration like \"100ms\" or \"2s\"",
        ),
        (
            end("[timing]\ntick = \"1ms\""),
            "9:8: error: 1ms is out of bounds, expected 10ms to 10s; write \"10ms\"",
        ),
        (
            end("[timing]\ntick = \"500ms\""),
            "8:1: error: a lease of 2s is less than 5 ticks of 500ms, so a few lost messages would end it; write `lease = \"2.5s\"` or more",
        ),
        (
            end("[xdp]\nmode = \"fast\""),
            "9:8: error: `mode` is \"fast\", expected \"auto\", \"native\", \"tc\" or \"generic\"",
        ),
        (
            end("[xdp]\ntable_slots = 5"),
            "9:15: error: `table_slots` is 5, expected 16 to 134217728",
        ),
        (
            end("[xdp]\ntable_slots = 1000"),
            "9:15: error: 1000 is not a power of two; write 1024",
        ),
        (
            end("[xdp]\nlimit_slots = 200000"),
            "9:15: error: `limit_slots` is 200000, expected 2 to 131072",
        ),
        (
            end("[xdp]\nbpffs = \"bpf\""),
            "9:9: error: \"bpf\" is not an absolute path; begin it with /",
        ),
        (
            end("[http]\nlisten = 9600"),
            "9:10: error: \"9600\" is not an address and port; write it like \"192.0.2.1:7946\" or \"[2001:db8::1]:7946\"",
        ),
        (
            end("[coordinator]\nkind = \"etcd\""),
            "9:8: error: `kind` is \"etcd\", expected \"zookeeper\" or \"embedded\"",
        ),
        (
            end("[coordinator]\ncommit = \"raft\""),
            "9:10: error: `commit` is \"raft\", expected \"quorum\" or \"zookeeper\"",
        ),
        (
            end("[node]\nid = \"1\""),
            "9:6: error: \"1\" is not a UUID; create one with `uuidgen`, or remove the key to derive it from the machine id",
        ),
        (
            end("[node]\nweight = 0"),
            "9:10: error: `weight` is 0, expected 1 to 1000",
        ),
        (
            end("[node]\nuser = \"webster\""),
            "9:8: error: there is no user \"webster\" on this host; create one with `useradd --system`, or remove the key for the default",
        ),
        (
            end("[node]\nuser = \"root\""),
            "9:8: error: \"root\" is root, but the daemon needs no privileges after start-up; use another user, or remove the key for the default",
        ),
        (
            end("[node]\nleave_on_stop = true"),
            "9:17: error: `leave_on_stop = true` is not supported yet; remove it",
        ),
        (
            end("[node]\nleave_on_stop = \"yes\""),
            "9:17: error: `leave_on_stop` is a string, expected true or false",
        ),
        (
            LEAST.replace("ports = [\"1-65535\"], ", ""),
            "3:15: error: [management] has no `ports`; add `ports = [22]`",
        ),
    ] {
        assert_eq!(said(&text), [expected], "{text}");
    }
    let long = format!("/{}", "x".repeat(107));
    assert_eq!(
        said(&end(&format!("[admin]\nsocket = \"{long}\""))),
        [
            "9:10: error: a unix socket's path has at most 107 bytes, this one has 108; use a shorter directory"
        ]
    );
}

#[test]
fn values_may_have_the_forms_that_templates_produce() {
    let text = LEAST.replace("[\"eth0\"]", "\"eth0\"")
        + "advertise = \"2001:db8::7\"\n[node]\nweight = \"3\"\n[timing]\nlease = \"3 seconds\"\n\
           [xdp]\nmode = \"Generic\"\ntable_slots = 1.048576e+06\n";
    let config = parse(&text, &host(), &Overrides::default()).unwrap();
    assert_eq!(
        (config.interfaces, config.node.weight),
        (named(&["eth0"]), 3)
    );
    assert_eq!(config.timing.lease, Duration::from_secs(3));
    assert_eq!(
        (config.xdp.mode, config.xdp.sizes.key_slots),
        (XdpMode::Generic, 1 << 20)
    );
    let Coordinator::ZooKeeper(fleet) = config.coordinator else {
        panic!("no fleet")
    };
    assert_eq!(fleet.grpc.advertise, "[2001:db8::7]:7946");
    // The last group can be part of the address, or a port.
    let ambiguous = format!("{LEAST}advertise = \"2001:db8::7:7946\"\n");
    assert!(
        said(&ambiguous)[0]
            .ends_with("write \"[2001:db8::7]:7946\" or \"[2001:db8::7:7946]:7946\"")
    );
}

#[test]
fn an_empty_file_reports_every_missing_key() {
    let nothing_known = Host {
        machine_id: None,
        name: None,
        account: |_| None,
    };
    let outcome = check("", &nothing_known, &Overrides::default());
    let errors: Vec<String> = outcome
        .into_result()
        .unwrap_err()
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(
        errors,
        [
            "1:1: error: [grpc] has no `listen`; add `listen = \"192.0.2.1:7946\"`",
            "1:1: error: [zookeeper] has no `servers`; add `servers = \"zk1:2181,zk2:2181,zk3:2181\"`",
            "1:1: error: the file has no `fleet`; add `fleet = \"edge\"`",
            "1:1: error: the file has no `interfaces`; add `interfaces = \"default-route\"`",
            "1:1: error: the host has no /etc/machine-id to derive an identity from; add `[node] id = \"…\"`, with a different UUID for each host",
            "1:1: error: the host has no name; add `[node] name = \"…\"`",
        ]
    );
}

#[cfg(not(feature = "otlp"))]
#[test]
fn a_build_without_traces_refuses_the_otlp_table() {
    assert_eq!(
        said(&format!(
            "{LEAST}[otlp]\nendpoint = \"http://127.0.0.1:4317\"\n"
        )),
        [
            "8:2: error: [otlp] needs the feature `otlp`, and this daemon was built without it; remove it, \
             or build with `--features otlp`"
        ]
    );
}

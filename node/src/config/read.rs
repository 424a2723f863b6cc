//! Reads the node file key by key.

use std::{ops::RangeInclusive, path::PathBuf, time::Duration};

use weir_abi::{KnownLine, maps};
use weir_coord::zookeeper::Scheme;
use weir_language::{
    Diagnostic, Table, Value,
    quantity::{self, Reading},
};
use weir_loader::Sizes;
use weir_model::{
    NodeId,
    regions::{MAX_NAME_BYTES, is_region_name},
};

use super::{
    Account, Coordinator, DEFAULT_BPFFS, DEFAULT_LEASE, DEFAULT_SESSION_TIMEOUT, DEFAULT_SOCKET,
    DEFAULT_STATE_DIR, DEFAULT_TICK, FleetSettings, GrpcSettings, Host, MIN_TICKS_IN_LEASE,
    NodeConfig, NodeSettings, Overrides, Timing, XdpSettings, ZooKeeperAuth, ZooKeeperSettings,
    address, hooks, http, id_of_machine, locks, management, otlp, path::absolute_path, tls,
};

/// Longest path of a unix socket: `sun_path` without the terminating zero.
const SOCKET_PATH_BYTES: usize = 107;
const TICK: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(10);
const LEASE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(60);
const SESSION_TIMEOUT: RangeInclusive<Duration> =
    Duration::from_millis(200)..=Duration::from_secs(60);
const WEIGHT: RangeInclusive<u64> = 1..=1_000;

/// The kind of coordinator, without the settings of other tables.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    ZooKeeper,
    Embedded,
}

/// Reads the root of a node file; `None` if an error leaves no usable configuration.
pub(super) fn read(mut root: Table<'_>, host: &Host, overrides: &Overrides) -> Option<NodeConfig> {
    let kind = coordinator_kind(&mut root);
    let fleet = fleet(&mut root, kind, overrides);
    let interfaces = hooks::interfaces(&mut root, kind == Some(Kind::Embedded), overrides);
    let state_dir = path(
        root.optional("state_dir"),
        overrides.state_dir.as_ref(),
        DEFAULT_STATE_DIR,
    );
    let secret_file = root.optional_as("secret_file", absolute_path);
    let insecure = root.optional_as("insecure", |value| value.boolean());
    let node = node(&mut root, host, overrides);
    let admin_socket = admin_socket(&mut root, overrides);
    let coordinator = match kind {
        Some(Kind::ZooKeeper) => zookeeper(&mut root, overrides),
        Some(Kind::Embedded) => embedded(&mut root),
        None => {
            let _unread = (root.optional("zookeeper"), root.optional("grpc"));
            None
        }
    };
    let timing = timing(&mut root);
    let xdp = xdp(&mut root, overrides);
    let http = http::read(&mut root, overrides);
    let locks = locks::read(&mut root, http != Some(None));
    let otlp = otlp::read(&mut root);
    let coordination = coordination_ports(coordinator.as_ref());
    let management = management::read(&mut root, &coordination);
    root.finish();
    let (management, has_default_management) = management?;
    Some(NodeConfig {
        fleet: fleet?,
        interfaces: interfaces?,
        state_dir: state_dir?,
        secret_file: overrides.secret_file.clone().or(secret_file?),
        is_insecure: overrides.insecure.or(insecure?).unwrap_or(false),
        management,
        has_default_management,
        fleet_ports: management::fleet_ports(&coordination),
        node: node?,
        admin_socket: admin_socket?,
        coordinator: coordinator?,
        timing: timing?,
        xdp: xdp?,
        http: http?,
        locks: locks?,
        otlp: otlp?,
    })
}

fn coordinator_kind(root: &mut Table<'_>) -> Option<Kind> {
    let Some(mut table) = root.table("coordinator") else {
        return Some(Kind::ZooKeeper);
    };
    let is_embedded = table.optional("kind").map_or(Some(false), |kind| {
        kind.one_of(&[("zookeeper", false), ("embedded", true)])
    });
    if let Some(commit) = table.optional("commit") {
        if commit.one_of(&[("quorum", false), ("zookeeper", true)]) == Some(true) {
            commit.warning(
                Diagnostic::new(
                    "`commit = \"zookeeper\"` has no effect: a majority of voters commits",
                )
                .suggest("remove it"),
            );
        }
        if is_embedded == Some(true) {
            commit.key_error(
                Diagnostic::new("`commit` does not apply to the embedded coordinator")
                    .suggest("remove it"),
            );
        }
    }
    table.finish();
    Some(if is_embedded? {
        Kind::Embedded
    } else {
        Kind::ZooKeeper
    })
}

fn fleet(root: &mut Table<'_>, kind: Option<Kind>, overrides: &Overrides) -> Option<String> {
    if let Some(fleet) = &overrides.fleet {
        let _replaced = root.optional("fleet");
        return accepted(root, "--fleet", fleet_name(fleet));
    }
    if kind == Some(Kind::Embedded) {
        return match root.optional("fleet") {
            Some(value) => value.parsed(fleet_name),
            None => Some(String::from("local")),
        };
    }
    root.required("fleet", "\"edge\"")?.parsed(fleet_name)
}

fn fleet_name(text: &str) -> Result<String, Diagnostic> {
    check_name(text, is_region_name, "a-z, 0-9 and -")
}

fn node_name(text: &str) -> Result<String, Diagnostic> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_name =
        |text: &str| (1..=MAX_NAME_BYTES).contains(&text.len()) && text.bytes().all(allowed);
    check_name(text, is_name, "ASCII letters, digits, -, _ and .")
}

fn check_name(
    text: &str,
    is_name: impl Fn(&str) -> bool,
    what: &str,
) -> Result<String, Diagnostic> {
    if is_name(text.trim()) {
        return Ok(text.trim().to_owned());
    }
    let diagnostic = Diagnostic::new(format!(
        "\"{}\" is not a name: 1 to {MAX_NAME_BYTES} of {what}",
        text.escape_debug()
    ));
    let meant = text.trim().to_lowercase().replace(['_', ' ', '.'], "-");
    let meant = meant.trim_matches('-');
    Err(match is_name(meant) {
        true => diagnostic.suggest(format!("write \"{meant}\"")),
        false => diagnostic,
    })
}

fn node(root: &mut Table<'_>, host: &Host, overrides: &Overrides) -> Option<NodeSettings> {
    let mut table = root.table_or_empty("node")?;
    let id = match table.optional("id") {
        Some(value) => value.parsed(node_id),
        None => {
            let id = host
                .machine_id
                .as_deref()
                .filter(|id| !id.trim().is_empty());
            if id.is_none() {
                table.error(
                    Diagnostic::new("the host has no /etc/machine-id to derive an identity from")
                        .suggest("add `[node] id = \"…\"`, with a different UUID for each host"),
                );
            }
            id.map(id_of_machine)
        }
    };
    let in_file = table.optional("name");
    let name = match (&overrides.name, in_file, &host.name) {
        (Some(name), _, _) => accepted(root, "--name", node_name(name)),
        (None, Some(value), _) => value.parsed(node_name),
        (None, None, Some(name)) => accepted(root, "the host's name", node_name(name)),
        (None, None, None) => {
            table.error(
                Diagnostic::new("the host has no name").suggest("add `[node] name = \"…\"`"),
            );
            None
        }
    };
    let zone = table.optional_as("zone", |value| value.parsed(node_name));
    // A template leaves the variable empty for a host without a zone.
    let zone = match overrides
        .zone
        .as_deref()
        .filter(|zone| !zone.trim().is_empty())
    {
        Some(zone) => accepted(root, "--zone or WEIR_ZONE", node_name(zone)).map(Some),
        None => zone,
    };
    let weight = match table.optional("weight") {
        Some(value) => value.integer(WEIGHT),
        None => Some(1),
    };
    let user = table.optional_as("user", |value| value.parsed(|name| account(name, host)));
    if let Some(value) = table.optional("leave_on_stop")
        && value.boolean() == Some(true)
    {
        value.error(
            Diagnostic::new("`leave_on_stop = true` is not supported yet").suggest("remove it"),
        );
    }
    table.finish();
    Some(NodeSettings {
        id: id?,
        name: name?,
        zone: zone?,
        weight: u32::try_from(weight?).ok()?,
        user: user?,
    })
}

fn account(name: &str, host: &Host) -> Result<Account, Diagnostic> {
    let quoted = name.escape_debug();
    match (host.account)(name) {
        Some(account) if account.uid != 0 => Ok(account),
        Some(_) => Err(Diagnostic::new(format!(
            "\"{quoted}\" is root, but the daemon needs no privileges after start-up"
        ))
        .suggest("use another user, or remove the key for the default")),
        None => Err(
            Diagnostic::new(format!("there is no user \"{quoted}\" on this host"))
                .suggest("create one with `useradd --system`, or remove the key for the default"),
        ),
    }
}

fn node_id(text: &str) -> Result<NodeId, Diagnostic> {
    text.parse().map(NodeId).map_err(|_| {
        Diagnostic::new(format!("\"{}\" is not a UUID", text.escape_debug())).suggest(
            "create one with `uuidgen`, or remove the key to derive it from the machine id",
        )
    })
}

fn admin_socket(root: &mut Table<'_>, overrides: &Overrides) -> Option<PathBuf> {
    let mut table = root.table_or_empty("admin")?;
    let value = table.optional("socket");
    table.finish();
    let socket = path(
        value.clone(),
        overrides.admin_socket.as_ref(),
        DEFAULT_SOCKET,
    )?;
    if socket.as_os_str().len() <= SOCKET_PATH_BYTES {
        return Some(socket);
    }
    let diagnostic = Diagnostic::new(format!(
        "a unix socket's path has at most {SOCKET_PATH_BYTES} bytes, this one has {}",
        socket.as_os_str().len()
    ))
    .suggest("use a shorter directory");
    match value {
        Some(value) if overrides.admin_socket.is_none() => value.error(diagnostic),
        _ => root.error(diagnostic),
    }
    None
}

fn zookeeper(root: &mut Table<'_>, overrides: &Overrides) -> Option<Coordinator> {
    let zookeeper = zookeeper_settings(root, overrides);
    let grpc = grpc_settings(root, overrides);
    Some(Coordinator::ZooKeeper(FleetSettings {
        zookeeper: zookeeper?,
        grpc: grpc?,
    }))
}

fn embedded(root: &mut Table<'_>) -> Option<Coordinator> {
    for key in ["zookeeper", "grpc", "locks"] {
        if let Some(value) = root.optional(key) {
            value.key_error(
                Diagnostic::new(format!(
                    "[{key}] does not apply to the embedded coordinator"
                ))
                .suggest("remove one of the two"),
            );
        }
    }
    Some(Coordinator::Embedded)
}

fn zookeeper_settings(root: &mut Table<'_>, overrides: &Overrides) -> Option<ZooKeeperSettings> {
    let mut table = root.table_or_empty("zookeeper")?;
    let tls = table.optional("tls");
    let read_servers = |text: &str| address::servers(text, tls.is_some());
    let servers = match &overrides.zookeeper {
        Some(servers) => {
            let _replaced = table.optional("servers");
            accepted(&table, "--zookeeper", read_servers(servers))
        }
        None => table
            .required("servers", "\"zk1:2181,zk2:2181,zk3:2181\"")
            .and_then(|value| value.parsed(read_servers)),
    };
    let session_timeout = duration(
        table.optional("session_timeout"),
        DEFAULT_SESSION_TIMEOUT,
        SESSION_TIMEOUT,
    );
    let auth = table.optional_as("auth", auth);
    let tls = match tls {
        Some(value) => tls::zookeeper(value).map(Some),
        None => Some(None),
    };
    table.finish();
    Some(ZooKeeperSettings {
        servers: servers?,
        session_timeout: session_timeout?,
        auth: auth?,
        tls: tls?,
    })
}

fn auth(value: Value<'_>) -> Option<ZooKeeperAuth> {
    let mut table = value.table()?;
    let user = table
        .required("user", "\"weir\"")
        .and_then(|value| value.parsed(node_name));
    let password_file = table
        .required("password_file", "\"/etc/weir/zookeeper.secret\"")
        .and_then(absolute_path);
    let scheme = match table.optional("scheme") {
        Some(value) => value.one_of(&[("digest", Scheme::Digest), ("sasl", Scheme::Sasl)]),
        None => Some(Scheme::default()),
    };
    table.finish();
    Some(ZooKeeperAuth {
        user: user?,
        password_file: password_file?,
        scheme: scheme?,
    })
}

fn grpc_settings(root: &mut Table<'_>, overrides: &Overrides) -> Option<GrpcSettings> {
    let mut table = root.table_or_empty("grpc")?;
    let listen = match overrides.grpc_listen {
        Some(listen) => {
            let _replaced = table.optional("listen");
            Some(listen)
        }
        None => table
            .required("listen", "\"192.0.2.1:7946\"")
            .and_then(|value| value.parsed(address::socket_address)),
    };
    let in_file = table.optional("advertise");
    let advertise = match (&overrides.grpc_advertise, in_file, listen) {
        (Some(advertise), _, _) => {
            let advertise = address::reachable(advertise, listen);
            accepted(&table, "--grpc-advertise", advertise)
        }
        (None, Some(value), _) => value.parsed(|text| address::reachable(text, listen)),
        (None, None, Some(listen)) if listen.ip().is_unspecified() => {
            table.error(
                Diagnostic::new(format!(
                    "[grpc] listens on every address ({listen}), so other nodes do not know where to connect"
                ))
                .suggest("add `advertise = \"ADDRESS:PORT\"`"),
            );
            None
        }
        (None, None, listen) => listen.map(|listen| listen.to_string()),
    };
    let tls = table.optional_as("tls", tls::mutual);
    table.finish();
    Some(GrpcSettings {
        listen: listen?,
        advertise: advertise?,
        tls: tls?,
    })
}

fn timing(root: &mut Table<'_>) -> Option<Timing> {
    let mut table = root.table_or_empty("timing")?;
    let tick = duration(table.optional("tick"), DEFAULT_TICK, TICK);
    let lease = duration(table.optional("lease"), DEFAULT_LEASE, LEASE);
    if let (Some(tick), Some(lease)) = (tick, lease)
        && lease < tick * MIN_TICKS_IN_LEASE
    {
        table.error(
            Diagnostic::new(format!(
                "a lease of {lease:?} is less than {MIN_TICKS_IN_LEASE} ticks of {tick:?}, so \
                 a few lost messages would end it"
            ))
            .suggest(format!(
                "write `lease = \"{:?}\"` or more",
                tick * MIN_TICKS_IN_LEASE
            )),
        );
    }
    table.finish();
    Some(Timing {
        tick: tick?,
        lease: lease?,
    })
}

fn xdp(root: &mut Table<'_>, overrides: &Overrides) -> Option<XdpSettings> {
    let mut table = root.table_or_empty("xdp")?;
    let mode = hooks::mode(&mut table, overrides);
    let chain = hooks::chain(&mut table, mode);
    let inside = hooks::inside(&mut table);
    let bpffs = path(
        table.optional("bpffs"),
        overrides.bpffs.as_ref(),
        DEFAULT_BPFFS,
    );
    let limit_slots = match table.optional("limit_slots") {
        Some(value) => value.integer(2..=maps::MAX_SLOTS as u64),
        None => Some(u64::from(Sizes::default().limit_slots)),
    };
    let table_slots = match table.optional("table_slots") {
        Some(value) => power_of_two(&value, maps::MIN_KEY_SLOTS..=maps::MAX_KEY_SLOTS),
        None => Some(u64::from(Sizes::default().key_slots)),
    };
    let known_sources = match table.optional("known_sources") {
        Some(value) => {
            value.integer(maps::MIN_KNOWN_SOURCES.into()..=maps::MAX_KNOWN_SOURCES.into())
        }
        None => Some(u64::from(maps::DEFAULT_KNOWN_SOURCES)),
    };
    table.finish();
    Some(XdpSettings {
        mode: mode?,
        chain: chain?,
        inside: inside?,
        bpffs: bpffs?,
        sizes: Sizes {
            limit_slots: u32::try_from(limit_slots?).ok()?,
            key_slots: u32::try_from(table_slots?).ok()?,
            known_lines: KnownLine::lines_for(u32::try_from(known_sources?).ok()?),
        },
    })
}

fn power_of_two(value: &Value<'_>, bounds: RangeInclusive<usize>) -> Option<u64> {
    let found = value.integer(*bounds.start() as u64..=*bounds.end() as u64)?;
    if !found.is_power_of_two() {
        value.error(
            Diagnostic::new(format!("{found} is not a power of two"))
                .suggest(format!("write {}", found.next_power_of_two())),
        );
        return None;
    }
    Some(found)
}

/// Returns the ports that a node needs to reach its fleet, with their names.
fn coordination_ports(coordinator: Option<&Coordinator>) -> Vec<(u16, &'static str)> {
    let Some(Coordinator::ZooKeeper(FleetSettings {
        zookeeper, grpc, ..
    })) = coordinator
    else {
        return Vec::new();
    };
    let port = |server: &str| server.rsplit_once(':')?.1.parse().ok();
    let mut ports: Vec<(u16, &'static str)> = zookeeper
        .servers
        .split('/')
        .take(1)
        .flat_map(|servers| servers.split(','))
        .filter_map(port)
        .map(|port| (port, "ZooKeeper"))
        .chain([(grpc.listen.port(), "gRPC")])
        .chain(port(&grpc.advertise).map(|port| (port, "gRPC")))
        .collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

/// Returns the path that replaces the one in the file, the one in the file, or the default.
fn path(value: Option<Value<'_>>, instead: Option<&PathBuf>, default: &str) -> Option<PathBuf> {
    let in_file = value.map_or_else(|| Some(PathBuf::from(default)), absolute_path);
    instead.cloned().or(in_file)
}

fn duration(
    value: Option<Value<'_>>,
    default: Duration,
    bounds: RangeInclusive<Duration>,
) -> Option<Duration> {
    let Some(value) = value else {
        return Some(default);
    };
    value.amount(|text| {
        let duration = quantity::duration(text)?;
        let nearest = duration.clamp(*bounds.start(), *bounds.end());
        if nearest == duration {
            return Ok(Reading::plain(duration));
        }
        Err(Diagnostic::new(format!(
            "{duration:?} is out of bounds, expected {:?} to {:?}",
            bounds.start(),
            bounds.end()
        ))
        .suggest(format!("write \"{nearest:?}\"")))
    })
}

/// Accepts a value from a flag or a fact about the host; an error is reported at the table.
pub(super) fn accepted<T>(
    table: &Table<'_>,
    origin: &str,
    read: Result<T, Diagnostic>,
) -> Option<T> {
    match read {
        Ok(value) => Some(value),
        Err(diagnostic) => {
            let message = format!("{origin}: {}", diagnostic.message);
            table.error(Diagnostic {
                message,
                ..diagnostic
            });
            None
        }
    }
}

//! The daemon's data about sources, on a real host with real frames: the heaviest ones, and the reason for
//! drops. Sampling must not affect the counters.

use std::{fs, net::UdpSocket, process::Command};

use weir_proto::admin::v1::{
    ApplyRequest, DemandRequest, ExplainReply, ExplainRequest, LimitRow, LimitsRequest,
    NodesRequest, OverviewRequest, StatusRequest, admin_client::AdminClient,
};
use weir_testkit::{Options, ZooKeeperServer, http::get, wait_until};

use crate::daemon_support::{Daemon, Host, ask};

const LIMITS: &str = "version = 1\n\
    [[limit]]\nname = \"per-client\"\nper = { source_v4 = 32, source_v6 = 64 }\nproto = \"udp\"\n\
    ports = [9999]\npromise = \"local\"\nrate = \"1 packets/s\"\nburst = \"200 packets\"\n\
    [[limit]]\nname = \"elsewhere\"\nto = [\"2001:db8::53\"]\nrate = \"1k packets/s\"\n";
/// Number of packets that a source may send at once under [`LIMITS`].
const BURST: u32 = 200;
/// Maximum number of tokens that a key's bucket regains during the test.
const REFILLED: u32 = 60;

/// A host with limits for each source, and hosts that send to it.
pub(crate) struct Stage {
    pub(crate) host: Host,
    pub(crate) daemon: Daemon,
}

impl Stage {
    fn new() -> Self {
        Self::with(LIMITS)
    }

    pub(crate) fn with(document: &str) -> Self {
        let host = Host::new();
        let http = format!(
            "[http]\nlisten = \"{}:9100\"\ninsecure = true\n",
            host.address()
        );
        let config = host.node_file(&format!("[coordinator]\nkind = \"embedded\"\n{http}"));
        let daemon = host.start(&config);
        daemon.wait_for_log("enforcing");
        let stage = Self { host, daemon };
        let document = document.to_owned();
        stage.ask(async |mut client| {
            let request = ApplyRequest {
                document,
                ..ApplyRequest::default()
            };
            client.apply(request).await.unwrap();
        });
        wait_until("every packet is sampled", || {
            stage.explain("198.18.0.1").sampled_one_in == 1
        });
        stage
    }

    pub(crate) fn ask<T>(
        &self,
        question: impl AsyncFnOnce(AdminClient<tonic::transport::Channel>) -> T,
    ) -> T {
        ask(&self.host, question)
    }

    /// Returns the address of a host on the same wire.
    pub(crate) fn source(&self, number: u32) -> String {
        let own = self.host.address();
        format!("{}.{number}", own.rsplit_once('.').unwrap().0)
    }

    /// Returns a socket of that host.
    pub(crate) fn sender(&self, number: u32) -> UdpSocket {
        let show = Command::new("ip")
            .args(["-o", "-4", "address", "show", "to", &self.source(2)])
            .output()
            .unwrap();
        let shown = String::from_utf8(show.stdout).unwrap();
        let interface = shown.split_whitespace().nth(1).unwrap();
        let address = self.source(number);
        let add = [
            "address",
            "replace",
            &format!("{address}/24"),
            "dev",
            interface,
        ];
        assert!(Command::new("ip").args(add).status().unwrap().success());
        let socket = UdpSocket::bind((address, 0)).unwrap();
        socket.connect((self.host.address(), 9_999)).unwrap();
        socket
    }

    pub(crate) fn explain(&self, address: &str) -> ExplainReply {
        let address = address.to_owned();
        self.ask(async |mut client| {
            let reply = client.explain(ExplainRequest { address }).await;
            reply.unwrap().into_inner()
        })
    }

    /// Returns the keyed limit with its heaviest sources.
    fn heaviest(&self) -> LimitRow {
        self.ask(async |mut client| {
            let reply = client.limits(LimitsRequest { top: 5 }).await.unwrap();
            reply.into_inner().limits.swap_remove(0)
        })
    }

    pub(crate) fn metrics(&self) -> Metrics {
        let response = get(self.host.socket_address(9_100), "/metrics", "");
        Metrics(response.unwrap().body)
    }
}

pub(crate) struct Metrics(String);

impl Metrics {
    /// Returns the sum over all series that begin with this text.
    pub(crate) fn sum(&self, series: &str) -> f64 {
        let lines = self.0.lines().filter(|line| line.starts_with(series));
        let values = lines.map(|line| line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap());
        let values: Vec<f64> = values.collect();
        assert!(!values.is_empty(), "no {series} in\n{}", self.0);
        values.iter().sum()
    }
}

/// Sends packets of several hosts in turns: in each round, the given number from each.
pub(crate) fn send(senders: &[(UdpSocket, u32)], rounds: u32) {
    for _ in 0..rounds {
        for (socket, each_round) in senders {
            for _ in 0..*each_round {
                // `send` fails if the host reported a closed port; that does not matter.
                while socket.send(&[0; 32]).is_err() {}
            }
        }
    }
}

#[track_caller]
fn assert_near(found: f64, expected: u32, what: &str) {
    let expected = f64::from(expected);
    let is_near = (found - expected).abs() <= 0.2 * expected;
    assert!(is_near, "{what}: found {found}, expected {expected}");
}

#[test]
fn heaviest_sources_come_first_and_can_be_explained() {
    let stage = Stage::new();
    let [heavy, middle, light] = [31, 32, 33].map(|number| stage.source(number));
    let senders = [
        (stage.sender(31), 30),
        (stage.sender(32), 14),
        (stage.sender(33), 1),
    ];
    let counted =
        |row: &LimitRow| row.top.iter().map(|one| one.offered).sum::<f64>() * row.top_seconds;
    let mut row = LimitRow::default();
    // After a tick with more than 1,000 packets the daemon samples only some, and the count of the light source
    // would be a rough estimate. So each batch of 900 waits for its tick.
    for batches in 1..=5 {
        send(&senders, 20);
        wait_until("all packets were counted", || {
            row = stage.heaviest();
            counted(&row).round() >= f64::from(batches * 900)
        });
        assert_eq!(stage.explain(&light).sampled_one_in, 1);
    }
    let order: Vec<_> = row.top.iter().map(|one| one.source.as_str()).collect();
    assert_eq!(
        order,
        [&heavy, &middle, &light].map(|source| format!("{source}/32"))
    );
    for (one, sent) in row.top.iter().zip([3_000_u32, 1_400, 100]) {
        assert_near(one.offered * row.top_seconds, sent, &one.source);
        let due = sent.saturating_sub(BURST);
        let dropped = one.dropped * row.top_seconds;
        assert!(dropped <= f64::from(due) * 1.2, "{one:?}");
        assert!(
            dropped >= f64::from(due.saturating_sub(REFILLED)) * 0.8,
            "{one:?}"
        );
        assert_eq!(one.error, 0.0, "every source has a counter");
    }

    let said = stage.explain(&heavy);
    assert_eq!(said.limits[0].exempt, "");
    assert_eq!(said.limits[0].source, format!("{heavy}/32"));
    assert_eq!(
        (said.limits[0].rate, said.limits[0].burst),
        (1.0, f64::from(BURST))
    );
    assert!(said.limits[0].traffic.as_ref().unwrap().dropped > 0.0);
    assert!(said.limits[1].exempt.contains("IPv6"), "{said:?}");
    assert_eq!(said.limits[1].traffic, None);
    for drop in &said.drops {
        assert_eq!(
            (drop.limit.as_str(), drop.reason.as_str()),
            ("per-client", "over_limit")
        );
        assert_eq!(
            (drop.source.as_str(), drop.destination.as_str()),
            (heavy.as_str(), stage.host.address().as_str())
        );
        assert_eq!((drop.protocol, drop.port), (17, 9_999));
        // The burst plus one packet was sent, so one token is missing, which takes a second.
        assert!(drop.over > 0.0 && drop.over <= 1.0, "{drop:?}");
        assert!(drop.passes_in_ms.unwrap() <= 1_000.0, "{drop:?}");
    }
    assert_eq!(said.drops.len(), 20, "the maximum in a reply");

    let said = stage.explain(&light);
    let traffic = said.limits[0].traffic.as_ref().unwrap();
    assert!(
        traffic.offered > 0.0 && traffic.dropped == 0.0,
        "{traffic:?}"
    );
    assert!(said.drops.is_empty(), "{said:?}");
    let said = stage.explain("198.18.0.1");
    assert_eq!(said.limits[0].traffic.as_ref().unwrap().offered, 0.0);
    // The same address in IPv6 notation.
    assert_eq!(stage.explain("::ffff:198.18.0.1").address, "198.18.0.1");
    assert_eq!(stage.explain("2001:db8::1").limits[1].exempt, "");
}

#[test]
fn the_history_has_the_drops_by_another_limit() {
    let stage = Stage::with(&format!(
        "{LIMITS}[[limit]]\nname = 'wide'\nproto = 'udp'\nrate = '1M packets/s'\n"
    ));
    let sender = [(stage.sender(31), 1)];
    wait_until("the history has drops", || {
        send(&sender, 50);
        let response = get(
            stage.host.socket_address(9_100),
            "/history/packets/*",
            "host: localhost\r\n",
        );
        let chart: serde_json::Value = response.unwrap().body.parse().unwrap();
        let has = |limit: &str, line: &str| {
            chart["subjects"][format!("packets/{limit}")]["decisions"][line].is_array()
        };
        has("per-client", "dropped") && has("wide", "dropped_elsewhere")
    });
}

#[test]
fn the_last_minutes_are_available() {
    const SENT: u32 = 4_000;
    let stage = Stage::new();
    let source = stage.source(31);
    // Packets before the first reading are not part of the history.
    wait_until("the history has begun", || {
        let said = stage.explain(&source);
        said.limits
            .first()
            .is_some_and(|limit| !limit.past.is_empty())
    });
    send(&[(stage.sender(31), 1)], SENT);
    let dropped = |said: &ExplainReply| -> u64 {
        let minutes = said.limits[0]
            .past
            .iter()
            .flat_map(|minute| &minute.dropped);
        let over = minutes.filter(|dropped| dropped.reason == "over_limit");
        over.map(|dropped| dropped.packets).sum()
    };
    wait_until("the history has drops", || {
        dropped(&stage.explain(&source)) >= u64::from(SENT - BURST - REFILLED)
    });
    let said = stage.explain(&source);
    assert!(dropped(&said) <= u64::from(SENT - BURST), "{said:?}");
    let minute = &said.limits[0].past[0];
    assert_eq!(
        (minute.share_least, minute.share_most),
        (1.0, 1.0),
        "of one key"
    );
    assert_eq!(
        (said.limits[0].budget, said.term),
        (1.0, 1),
        "a host alone is its own leader"
    );
    assert!(
        said.limits[1].past.is_empty(),
        "limits that cannot apply have none"
    );

    let demand = stage.ask(async |mut client| {
        let reply = client.demand(DemandRequest {}).await.unwrap();
        reply.into_inner().limits
    });
    let of_limit = &demand[0];
    assert_eq!(of_limit.limit, "per-client");
    let spans = of_limit.seconds.iter().zip(&of_limit.offered);
    let offered: f32 = spans.map(|(seconds, rate)| seconds * rate).sum();
    assert_near(offered.into(), SENT, "all packets, second by second");
    assert!(
        of_limit.seconds.len() < 30,
        "equal rates are merged: {of_limit:?}"
    );

    let overview = stage.ask(async |mut client| {
        let request = OverviewRequest {
            limit: "per-client".to_owned(),
            node: String::new(),
            top: 5,
        };
        client.overview(request).await.unwrap().into_inner()
    });
    let fleet = overview.fleet.unwrap();
    assert!(
        fleet.limits.is_empty() && fleet.policy_version == 1,
        "{fleet:?}"
    );
    let names = |limit: &weir_proto::admin::v1::OverviewLimit| limit.row.clone().unwrap().name;
    let names: Vec<String> = overview.limits.iter().map(names).collect();
    assert_eq!(names, ["per-client", "elsewhere"]);
    assert!(overview.limits.iter().all(|limit| limit.promise_kept));
    assert_eq!(overview.nodes.len(), 1);
    let held: Vec<&str> = overview.nodes[0]
        .limits
        .iter()
        .map(|one| one.limit.as_str())
        .collect();
    assert_eq!(held, ["per-client"], "only the requested limit");
    assert_eq!(
        overview.sources[0].source.as_ref().unwrap().source,
        format!("{source}/32")
    );
}

#[test]
fn many_small_sources_are_named_by_their_network() {
    let stage = Stage::new();
    let senders: Vec<_> = (31..41).map(|number| (stage.sender(number), 1)).collect();
    send(&senders, 50);
    let mut row = LimitRow::default();
    wait_until("all packets were counted", || {
        row = stage.heaviest();
        (row.top_offered * row.top_seconds).round() >= 500.0
    });
    let [network] = &row.top_networks[..] else {
        panic!("expected one network in {row:?}");
    };
    assert_eq!(network.source, format!("{}/24", stage.source(0)));
    assert_eq!(network.offered, row.top_offered);
    assert_eq!(row.top_unlisted.unwrap().offered, 0.0);

    let overview = stage.ask(async |mut client| {
        let request = OverviewRequest {
            top: 5,
            ..OverviewRequest::default()
        };
        client.overview(request).await.unwrap().into_inner()
    });
    let named = overview.networks.into_iter().filter_map(|one| one.source);
    assert_eq!(
        Vec::from_iter(named.map(|one| one.source)),
        [&*network.source]
    );
}

#[test]
fn a_full_ring_buffer_only_loses_samples() {
    const SENT: u32 = 30_000;
    let stage = Stage::new();
    let before = stage.metrics();
    assert_eq!(before.sum("weir_events_lost_total"), 0.0);
    assert_eq!(before.sum("weir_table_slots"), f64::from(1 << 20));
    let sender = stage.sender(31);
    stage.daemon.signal(libc::SIGSTOP);
    send(&[(sender, 1)], SENT);
    stage.daemon.signal(libc::SIGCONT);

    let per_client = "weir_packets_total{limit=\"per-client\"";
    let mut metrics = stage.metrics();
    wait_until("all packets are counted", || {
        metrics = stage.metrics();
        metrics.sum(per_client) >= f64::from(SENT)
    });
    assert_eq!(metrics.sum(per_client), f64::from(SENT));
    let admitted = metrics.sum(&format!("{per_client},reason=\"admitted\""));
    assert!(admitted >= f64::from(BURST) && admitted <= f64::from(BURST + REFILLED));
    assert_eq!(metrics.sum("weir_tick_period_seconds"), 0.1);
    let lost = metrics.sum("weir_events_lost_total");
    assert!(lost > 0.0 && lost < f64::from(SENT), "{lost} samples lost");
    assert_eq!(
        metrics.sum("weir_table_pressure_total{limit=\"per-client\"}"),
        0.0
    );
    assert!(metrics.sum("weir_table_load_ratio") <= 1.0);

    // Samples are processed again, and sampling becomes less frequent for a while.
    wait_until("the sender was sampled", || {
        let row = stage.heaviest();
        row.top
            .first()
            .is_some_and(|one| one.offered * row.top_seconds > 5_000.0)
    });
    wait_until("every packet is sampled again", || {
        stage.explain("198.18.0.1").sampled_one_in == 1
    });
}

#[test]
fn a_limit_that_fails_open_breaks_its_guarantee() {
    let host = Host::new();
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = host.forward(&zookeeper.connect_string());
    let here = format!("{}:7946", host.address());
    let config = host.node_file(&format!(
        "[zookeeper]\nservers = \"{servers}\"\n\
         [grpc]\nlisten = \"{here}\"\nadvertise = \"{here}\"\n[timing]\nlease = \"1s\"\n"
    ));
    let limits = "version = 1\n[[limit]]\nname = \"open\"\nproto = \"udp\"\nports = [9999]\n\
                  rate = \"10k packets/s\"\nburst = \"500 packets\"\non_expiry = \"open\"\n";
    fs::create_dir_all(host.path("state")).unwrap();
    let memory = format!(
        "{{\"node\":\"7b0e2c1e-4c1f-4c3e-9d55-0f6a3f1d2a01\",\"fleet\":\"test\",\
         \"is_member\":true,\"policy\":[1,{limits:?}]}}"
    );
    fs::write(host.path("state/node.json"), memory).unwrap();
    let daemon = host.start(&config);
    daemon.wait_for_log("leading");
    let status = || {
        ask(&host, async |mut client| {
            let reply = client.status(StatusRequest {}).await.unwrap();
            reply.into_inner().limits.swap_remove(0)
        })
    };
    let lease_left_ms = || {
        ask(&host, async |mut client| {
            let reply = client.nodes(NodesRequest {}).await.unwrap();
            let nodes = reply.into_inner().nodes;
            nodes.first()?.limits.first()?.lease_left_ms
        })
    };
    wait_until("there is a lease", || {
        lease_left_ms().is_some_and(|left| left > 0)
    });
    wait_until("the promise is kept", || status().promise_kept);
    zookeeper.kill();
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &["stopped"]);
    // Without ZooKeeper nobody leads after this start, so the lease ends.
    let daemon = host.start(&config);
    daemon.wait_for_log("enforcing");
    wait_until("it fails open, and says so", || {
        let limit = status();
        !limit.promise_kept && limit.nodes_failing_open == 1
    });
    assert!(host.flood(5_000) > 4_000, "packets must pass");
    zookeeper.restart().unwrap();
    wait_until("the promise is kept again", || status().promise_kept);
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &["stopped"]);
}

/// Each member's unleased share of a key is an eighth of the rate. Half of the rate is for hot keys.
const MERGED: &str = "version = 1\n\
    [fleet]\nmax_members = 4\n\
    [[limit]]\nname = \"merged\"\nper = { source_v4 = 32, source_v6 = 64 }\nproto = \"udp\"\n\
    ports = [9999]\npromise = \"strict\"\nrate = \"400 packets/s\"\nburst = \"80 packets\"\n";

/// From packet samples to the leader on the same host, and back into the kernel.
#[test]
fn a_source_above_its_share_becomes_hot_and_is_demoted_again() {
    let stage = Stage::with(MERGED);
    let source = stage.source(7);
    let sender = stage.sender(7);
    let begin = std::time::Instant::now();
    let leased = || {
        let top = stage.heaviest().top;
        let own = top.into_iter().find(|one| one.source.starts_with(&source));
        own.and_then(|own| own.leased)
    };
    wait_until("a lease of its own", || {
        for _ in 0..200 {
            let _ = sender.send(&[0; 32]);
        }
        leased().is_some_and(|leased| leased >= 150.0)
    });
    let status = || {
        stage.ask(async |mut client| {
            let reply = client.status(StatusRequest {}).await.unwrap();
            reply.into_inner().limits.swap_remove(0)
        })
    };
    let limit = status();
    assert_eq!(limit.hot_keys, 1);
    let heaviest = limit.heaviest_hot.unwrap();
    assert_eq!(heaviest.source, format!("{source}/32"));
    assert!(heaviest.offered > 0.0, "{heaviest:?}");
    let explained = stage.explain(&source).limits.swap_remove(0);
    assert!(explained.hot);
    assert!(explained.rate >= 200.0, "lease and share: {explained:?}");
    assert!(explained.unspent.is_some() && explained.lease_left_ms.is_some());
    // The limit holds, whichever bucket the packets used.
    let metrics = stage.metrics();
    let passed = metrics.sum("weir_packets_total{limit=\"merged\",reason=\"admitted\"");
    let allowed = 400.0 * begin.elapsed().as_secs_f64() + 80.0;
    assert!(passed <= allowed, "{passed} of {allowed}");
    wait_until("the key is no longer hot", || leased().is_none());
    wait_until("there are no hot keys", || status().hot_keys == 0);
    assert!(!stage.explain(&source).limits.swap_remove(0).hot);
}

//! `drop_for`, with a real gate and the real kernel.

use std::{fs, time::Duration};

use weir_proto::{
    admin::v1::ExplainRequest,
    gate::v1::{OffenderReport, ReportedOffender, offenders_client::OffendersClient},
};
use weir_testkit::{Options, Ran, ZooKeeperServer, wait_until};

use super::support::{apply, get, orders, serve, start_gate, weir};
use crate::{
    bans::support::Operator,
    daemon_support::{Daemon, Host, ask},
};

const LIMITS: &str = r#"
[[limit]]
name = "address"
per = ["address"]
rate = "1 requests/min"
drop_for = "1h"
[[limit]]
name = "brief"
per = ["address"]
rate = "1000 requests/s"
drop_for = "4s"
[[limit]]
name = "harmless"
per = ["address"]
rate = "1000 requests/s"
"#;
const PACKETS: &str = "version = 1\n[[limit]]\nname = \"dns\"\nproto = \"udp\"\nports = [53]\nrate = \"10k packets/s\"\n";

/// A fleet of one host. This process is its client, and serves its ZooKeeper as management traffic.
struct Testbed {
    daemon: Daemon,
    host: Host,
    client: String,
    _zookeeper: ZooKeeperServer,
}

impl Testbed {
    fn start() -> Self {
        let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
        let host = Host::new();
        let (servers, here) = (host.forward(&zookeeper.connect_string()), host.address());
        let (client, port) = servers.split_once(':').unwrap();
        let config = host.node_file(&format!(
            "[zookeeper]\nservers = \"{servers}\"\n[grpc]\nlisten = \"{here}:7946\"\nadvertise = \"{here}:7946\"\n\
             [http]\nlisten = \"127.0.0.1:9600\"\n"
        ));
        let management = format!("[{port}, 7946] }}, {{ ports = [22], from = [\"192.0.2.0/24\"]");
        let text = fs::read_to_string(&config).unwrap();
        fs::write(
            &config,
            text.replace("[22], from = [\"198.18.0.0/16\"]", &management),
        )
        .unwrap();
        let daemon = host.start(&config);
        daemon.wait_for_log("leading");
        serve(host.listen(8000));
        apply(
            &host.path(""),
            &orders(&format!("endpoints = [\"http://{here}:8000\"]"), LIMITS),
        );
        Self {
            daemon,
            client: client.to_owned(),
            host,
            _zookeeper: zookeeper,
        }
    }

    fn is_dropped(&self) -> bool {
        self.host.flood(10) == 0
    }

    /// Reports an offender as a gate does.
    fn report(&self, address: &str, limit: &str) {
        let offenders = vec![ReportedOffender {
            address: address.to_owned(),
            limit: limit.to_owned(),
        }];
        let socket = format!("unix:{}", self.host.path("gate.sock").display());
        ask(&self.host, async |_| {
            let channel = tonic::transport::Endpoint::from_shared(socket)
                .unwrap()
                .connect()
                .await;
            OffendersClient::new(channel.unwrap())
                .report(OffenderReport { offenders })
                .await
                .unwrap();
        });
    }

    fn is_listed(&self, address: &str) -> bool {
        let request = ExplainRequest {
            address: address.to_owned(),
        };
        let explained = ask(&self.host, async |mut admin| admin.explain(request).await);
        explained.unwrap().into_inner().offence.is_some()
    }

    fn metric(&self, name: &str) -> u64 {
        let url = "http://127.0.0.1:9600/metrics";
        let page = Ran::of(
            self.host
                .enter()
                .args(["curl", "-s", "--noproxy", "*", url]),
        )
        .printed();
        page.lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
            .unwrap()
    }
}

#[test]
fn a_persistent_offender_is_dropped_also_without_the_daemon() {
    let testbed = Testbed::start();
    let host = &testbed.host;
    let listen = host.socket_address(8080);
    let [enter, namespace] = host.wrapper();
    let gate = start_gate(&[&enter, &namespace], &host.path(""), listen);
    let status = || get(listen, Duration::from_millis(500));
    wait_until("the gate refuses", || matches!(status(), Ok((429, _))));
    assert!(!testbed.is_dropped());

    wait_until("the client is dropped", || {
        status().is_err() && testbed.is_dropped()
    });
    let explained = Ran::of(weir(&host.path("")).args(["explain", &testbed.client]));
    explained.expect(
        0,
        &[
            "is being dropped",
            "the request limit address has `drop_for`",
        ],
    );
    assert_eq!(testbed.metric("weir_offenders"), 1);
    wait_until("drops are counted", || {
        testbed.metric("weir_offender_packets_total") >= 10
    });

    apply(&host.path(""), PACKETS);
    let has_policy = || testbed.daemon.log().contains("policy in force version=1");
    wait_until("the drop continues beside a new policy", || {
        has_policy() && testbed.is_dropped()
    });
    drop(gate);
    drop(testbed.daemon);
    assert_eq!(host.flood(10), 0);

    let daemon = host.start(&host.path("node.toml"));
    daemon.wait_for_log("leading");
    assert_eq!(host.flood(10), 0);
    let unbanned = Operator::of(host).unban(&testbed.client, None);
    assert_eq!(unbanned.removed[0].origin, "(drop_for)");
    assert_eq!(host.flood(10), 10);
}

#[test]
fn drops_end_by_themselves_and_spare_others() {
    let testbed = Testbed::start();
    wait_until("another address is dropped", || {
        testbed.report("2001:db8::", "address");
        testbed.is_listed("2001:db8::7")
    });
    testbed.report(&testbed.client, "harmless");
    testbed.report("192.0.2.7", "address");
    testbed.report("198.51.100.7", "address");
    wait_until("a third address is dropped", || {
        testbed.is_listed("198.51.100.7")
    });
    assert!(!testbed.is_listed("192.0.2.7") && !testbed.is_listed(&testbed.client));
    assert_eq!(
        testbed.metric("weir_offender_reports_total{outcome=\"protected\"}"),
        1
    );
    assert_eq!(testbed.host.flood(10), 10);

    wait_until("the client is dropped", || {
        testbed.report(&testbed.client, "brief");
        testbed.is_dropped()
    });
    wait_until("only its drop ends", || {
        testbed.host.flood(10) == 10 && testbed.metric("weir_offenders") == 2
    });
}

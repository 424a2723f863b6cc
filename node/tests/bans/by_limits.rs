//! `ban_for`, with a real daemon and real packets. This process is the heavy source.

use std::{
    fs,
    net::UdpSocket,
    sync::{
        atomic::AtomicU64,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use weir_bucket::KnownTable;
use weir_known::{KnownSources, LimitTraffic, PreferringLimit};
use weir_model::{Cost, LimitId, Nanos};
use weir_testkit::{Ran, wait_until};

use super::{
    kernel::{client_of, node_file, start},
    support::Operator,
};
use crate::{
    daemon_support::Host,
    registry::support::{apply, weir},
};

/// The limit has another port than that of [`Host::flood`].
const LIMITS: &str = r#"
version = 2
[[limit]]
name = "clients"
proto = "udp"
ports = [53]
per = { source_v4 = 32, source_v6 = 64 }
rate = "2 packets/s"
ban_for = "5min"
"#;

/// A limit that knows the sources of [`LIMITS`].
const PREFERRING: &str = r#"
[[limit]]
name = "dns"
proto = "udp"
ports = [53]
rate = "10k packets/s"
prefer = "known"
"#;
const TABLES: &str = "[coordinator]\nkind = \"embedded\"\n[http]\nlisten = \"127.0.0.1:9600\"\n";

/// Saves the history of a daemon to which this process has sent a packet a second for ten minutes.
fn save_history(host: &Host) {
    let words = Vec::from_iter((0..64).map(|_| AtomicU64::new(0)));
    let table = KnownTable::new(&words);
    let id = LimitId::of("dns");
    let limit = PreferringLimit {
        id,
        seed: 1,
        cost: Cost::Packets,
    };
    let mut known = KnownSources::new(32);
    known.set_limits(&[limit], table, Nanos::ZERO);
    for second in 0..=601 {
        known.observe(id, client_of(host).parse().unwrap(), 1);
        let traffic = LimitTraffic {
            id,
            share: 10_000.0,
            offered: second,
            admitted: second,
            ..LimitTraffic::default()
        };
        known.tick(&[traffic], table, Nanos(second * 1_000_000_000));
    }
    known.begin_save();
    let saved = Vec::from_iter(std::iter::from_fn(|| known.save_step()).flatten());
    fs::create_dir_all(host.path("state")).unwrap();
    fs::write(host.path("state/known-sources"), saved).unwrap();
}

/// Sends up to 100 packets a second to the limit's port, until the result is dropped or sends a message.
fn exceed(host: &Host) -> mpsc::SyncSender<()> {
    let socket = UdpSocket::bind((client_of(host), 0)).unwrap();
    let server = host.socket_address(53);
    let (running, stopped) = mpsc::sync_channel(0);
    thread::spawn(move || {
        while stopped.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
            let _ = socket.send_to(&[0; 64], server);
        }
    });
    running
}

fn metric(host: &Host, name: &str) -> u64 {
    let curl = ["curl", "-s", "--noproxy", "*", "127.0.0.1:9600/metrics"];
    let page = Ran::of(host.enter().args(curl)).printed();
    let value = |line: &str| line.strip_prefix(name)?.trim().parse().ok();
    page.lines().find_map(value).expect(name)
}

#[test]
fn a_heavy_source_is_banned_on_all_ports_until_it_is_unbanned() {
    let host = Host::new();
    node_file(&host, TABLES, "179");
    let daemon = start(&host);
    apply(&host.path(""), LIMITS);
    let client = client_of(&host);
    let weir = |arguments: &[&str]| Ran::of(weir(&host.path("")).args(arguments));
    assert_eq!(host.flood(10), 10);

    let sender = exceed(&host);
    daemon.wait_for_log("banned a heavy source");
    let operator = Operator::of(&host);
    let end_ms = || operator.list().unwrap().bans[0].ends_at_ms;
    let first_end_ms = end_ms();
    assert_eq!(host.flood(10), 0);
    let described = ["(ban_for)", "twice the rate of clients"];
    weir(&["bans"]).expect(0, &described);
    let explained = weir(&["explain", &client]);
    explained.expect(0, &["is banned at host", described[0], described[1]]);
    wait_until("the banned packets prolong the ban", || {
        end_ms() > first_end_ms + 1_000
    });
    drop(sender);
    for name in [
        "weir_heavy_sources_banned",
        "weir_heavy_sources_total{outcome=\"banned\"}",
    ] {
        assert_eq!(metric(&host, name), 1, "{name}");
    }
    let dropped = "weir_packets_total{limit=\"\",reason=\"banned_by_limit\",verdict=\"dropped\"}";
    assert!(metric(&host, dropped) > 10);
    for name in ["weir_offenders", "weir_offender_packets_total"] {
        assert_eq!(metric(&host, name), 0, "{name}");
    }

    drop(daemon);
    assert_eq!(host.flood(10), 0);
    let _daemon = start(&host);
    let listed = format!("{client}/32 (ban_for)");
    wait_until("the new daemon has the ban", || operator.lists(&[&listed]));
    weir(&["unban", &client, "--origin", "other"]).expect(0, &["still banned", "(ban_for)"]);
    assert_eq!(host.flood(10), 0);
    weir(&["unban", &client]).expect(0, &["lifted", "(ban_for)"]);
    assert_eq!(host.flood(10), 10);
}

#[test]
fn a_known_source_is_only_limited() {
    let host = Host::new();
    node_file(&host, TABLES, "179");
    let daemon = start(&host);
    // A daemon deletes the history while no limit has `prefer`, so the second one reads it.
    apply(&host.path(""), &format!("{LIMITS}{PREFERRING}"));
    drop(daemon);
    save_history(&host);
    let daemon = start(&host);
    daemon.wait_for_log("restored the known sources");

    let sender = exceed(&host);
    daemon.wait_for_log("did not ban a heavy source: it is known");
    // The packets that the limit admits would count with the next ones.
    sender.send(()).unwrap();
    assert_eq!(host.flood(10), 10);
    let outcomes = ["known", "banned"].map(|outcome| {
        let name = format!("weir_heavy_sources_total{{outcome=\"{outcome}\"}}");
        metric(&host, &name)
    });
    assert_eq!(outcomes, [1, 0]);
    assert_eq!(Operator::of(&host).list().unwrap().bans, []);
}

//! A simulated daemon, with a real HTTP server for the console.

mod experiments;
#[path = "../../../ctl/tests/support/feed.rs"]
pub(crate) mod feed;
mod gates;

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use feed::Feed;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::mpsc,
};
use weir_coord::grpc::Security;
use weir_node::{
    rpc::{DaemonRequest, MAX_WAITING_REQUESTS, Reply, TimeLine},
    serve::http::{self, AccessSettings, Secret},
};
use weir_proto::admin::v1;

/// The state of the simulated fleet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mood {
    #[default]
    Well,
    /// The local daemon does not answer.
    Silent,
    /// There is no leader.
    Leaderless,
    /// There is a leader, but the local daemon cannot reach it.
    CutOff,
    /// There are no limits.
    Idle,
    /// A limit's guarantee is broken, ZooKeeper is lost, and a policy is on trial.
    Troubled,
    /// All limits have `block = true`.
    Blocking,
}

/// A running HTTP server, with the number of requests for an overview.
#[derive(Clone, Debug)]
pub(crate) struct Served {
    pub(crate) address: SocketAddr,
    pub(crate) asked: Arc<AtomicU64>,
    mood: Arc<Mutex<Mood>>,
}

impl Served {
    pub(crate) fn is(&self, mood: Mood) {
        *self.mood.lock().unwrap() = mood;
    }
}

/// Serves a simulated fleet on a free port.
pub(crate) async fn serve(feed: Feed, token: Option<&str>, period: Duration) -> Served {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let asked = Arc::new(AtomicU64::new(0));
    let mood = Arc::default();
    let (request_sender, requests) = mpsc::channel(MAX_WAITING_REQUESTS);
    tokio::spawn(answer(feed, requests, asked.clone(), Arc::clone(&mood)));
    let guard = AccessSettings {
        token: token.map(Secret::new),
        ..AccessSettings::default()
    };
    tokio::spawn(http::serve_each(
        listener,
        guard,
        request_sender,
        Security::Plain,
        None,
        http::Stores::default(),
        period,
    ));
    Served {
        address,
        asked,
        mood,
    }
}

async fn answer(
    feed: Feed,
    mut requests: mpsc::Receiver<DaemonRequest>,
    asked: Arc<AtomicU64>,
    mood: Arc<Mutex<Mood>>,
) {
    let with_gates = gates::status().await;
    while let Some(daemon_request) = requests.recv().await {
        match daemon_request {
            DaemonRequest::Overview(request, reply_to) => {
                let moment = asked.fetch_add(1, Ordering::Relaxed);
                let mood = *mood.lock().unwrap();
                if mood != Mood::Silent {
                    let reply = in_mood(mood, feed.overview(moment, &request));
                    let _ = reply_to.send(Reply::Complete(reply));
                }
            }
            DaemonRequest::Status(reply_to) => {
                let is_silent = *mood.lock().unwrap() == Mood::Silent;
                if !is_silent {
                    let _ = reply_to.send(Reply::Complete(with_gates.clone()));
                }
            }
            DaemonRequest::History(reply_to) => {
                let _ = reply_to.send(Reply::Complete(history()));
            }
            DaemonRequest::Document(version, reply_to) => {
                let _ = reply_to.send(Ok(format!("version = 1\n[[limit]]\nname = 'dns'\nproto = 'udp'\nrate = '{version}0k packets/s'\n")));
            }
            DaemonRequest::Experiments(reply_to) => {
                let _ = reply_to.send(Ok(experiments::latest()));
            }
            DaemonRequest::TimeLine(limit, reply_to) => {
                let _ = reply_to.send((limit != "-").then(time_line));
            }
            DaemonRequest::Alive(reply_to) => {
                let _ = reply_to.send(());
            }
            DaemonRequest::Metrics(reply_to) => {
                let _ = reply_to.send("weir_up 1\n".to_owned());
            }
            other => panic!("nobody asks that: {other:?}"),
        }
    }
}

fn in_mood(mood: Mood, mut reply: v1::OverviewReply) -> v1::OverviewReply {
    let fleet = reply.fleet.as_mut().unwrap();
    let alone = |reply: &mut v1::OverviewReply| {
        reply.alone = true;
        reply.nodes.truncate(1);
    };
    match mood {
        Mood::Well | Mood::Silent => {}
        Mood::Leaderless => {
            fleet.leader = None;
            alone(&mut reply);
        }
        Mood::CutOff => alone(&mut reply),
        Mood::Idle => {
            fleet.policy_version = 0;
            reply.limits.clear();
            for node in &mut reply.nodes {
                node.limits.clear();
            }
        }
        Mood::Blocking => {
            for row in reply
                .limits
                .iter_mut()
                .filter_map(|limit| limit.row.as_mut())
            {
                row.block = Some(true);
            }
            for share in reply.nodes.iter_mut().flat_map(|node| &mut node.limits) {
                share.block = Some(true);
            }
        }
        Mood::Troubled => {
            if let Some(zookeeper) = &mut fleet.zookeeper {
                zookeeper.connected = false;
                zookeeper.since_ms = 42_000;
            }
            fleet.trial = Some(v1::Version {
                version: 12,
                confirm_within_ms: Some(42_000),
                ..v1::Version::default()
            });
            if let Some(limit) = reply.limits.first_mut() {
                limit.promise_kept = false;
                limit.nodes_failing_open = 2;
                let row = limit.row.as_mut().unwrap();
                (row.offered, row.admitted, row.dropped) = (360.0, 130.0, 130.0);
                row.per = Some(v1::Key {
                    source_v4: 32,
                    source_v6: 64,
                    ..v1::Key::default()
                });
            }
        }
    }
    reply
}

fn history() -> v1::HistoryReply {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let now = i64::try_from(now.as_millis()).unwrap();
    let hour = 3_600_000;
    let author = |name: &str, certified| {
        let name = name.to_owned();
        Some(v1::Author { name, certified })
    };
    let version = |ago: i64| v1::Version {
        version: u64::try_from(12 - ago).unwrap(),
        stored_at_ms: now - 47_000 - ago * ago * 7 * hour,
        in_force: ago == 0,
        confirm_within_ms: (ago == 0).then_some(42_000),
        author: match ago {
            0 | 4 | 5 => author("ada", true),
            1 => None,
            2 | 7 => author("grace", true),
            3 | 6 => author("root@edge-01", false),
            8 => author("grace@laptop", false),
            _ => None,
        },
        restores: match ago {
            1 => Some(9),
            5 => Some(4),
            _ => None,
        },
        confirmed_by: match ago {
            2 => author("ada", true),
            3 => author("root@edge-01", false),
            _ => None,
        },
    };
    v1::HistoryReply {
        versions: (0..12).map(version).collect(),
    }
}

fn time_line() -> TimeLine {
    let wave = |second: u16| {
        let second = f32::from(second);
        30_000.0 + 22_000.0 * (second / 70.0).sin() + 2_500.0 * (second / 3.0).sin()
    };
    let minute = |ago: u32| v1::PastMinute {
        minutes_ago: ago,
        share_least: 27_500.0 + 100.0 * f64::from(ago),
        share_most: 31_200.0 - 100.0 * f64::from(ago),
        offered: 33_100.0,
        admitted: 29_800.0,
        dropped: vec![v1::DroppedFor {
            reason: "over_limit".to_owned(),
            packets: 198_000 - u64::from(ago) * 9_000,
        }],
    };
    TimeLine {
        spans: (0..600).map(|second| (1.0, wave(second))).collect(),
        minutes: (0..10).map(minute).collect(),
    }
}

/// Opens a connection and sends a request.
pub(crate) async fn connected(address: SocketAddr, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

/// Sends a request, and returns the complete response.
pub(crate) async fn ask(address: SocketAddr, method: &str, path: &str, more: &str) -> String {
    let (headers, body) = more.split_once("\r\n\r\n").unwrap_or((more, ""));
    let headers = if headers.is_empty() || headers.ends_with("\r\n") {
        headers.to_owned()
    } else {
        format!("{headers}\r\n")
    };
    let length = body.len();
    let host = if headers.to_lowercase().starts_with("host:") {
        String::new()
    } else {
        format!("Host: {address}\r\n")
    };
    let request = format!(
        "{method} {path} HTTP/1.1\r\n{host}{headers}Content-Length: {length}\r\n\
         Connection: close\r\n\r\n{body}"
    );
    let mut stream = connected(address, &request).await;
    let mut answer = Vec::new();
    let read = stream.read_to_end(&mut answer);
    let read = tokio::time::timeout(Duration::from_secs(20), read).await;
    read.expect("an answer that ends").unwrap();
    String::from_utf8(answer).unwrap()
}

/// Reads from a stream until `is_enough` returns true.
pub(crate) async fn read_until(stream: &mut TcpStream, is_enough: impl Fn(&str) -> bool) -> String {
    let mut text = String::new();
    let mut buffer = vec![0; 1 << 16];
    while !is_enough(&text) {
        let read = tokio::time::timeout(Duration::from_secs(20), stream.read(&mut buffer)).await;
        let length = read.expect("something").unwrap();
        assert!(length > 0, "it ended: {text}");
        text.push_str(&String::from_utf8_lossy(&buffer[..length]));
    }
    text
}

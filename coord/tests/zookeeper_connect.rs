//! Connections while some servers, or some addresses of one, do not answer.
//! Guarantee 2.

use std::{fs, io, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::Notify,
    time::timeout,
};
use weir_coord::zookeeper::Event;
use weir_testkit::{Fault, Proxy, is_own_process, rerun_in_own_process};

use crate::support::{DEADLINE, Node, SESSION, SHORT_SESSION, server, settings};

/// The client waits two fifths of this for each server, which exceeds every time limit here.
const LONG_SESSION: Duration = Duration::from_secs(120);
const NODES: u128 = 8;

async fn proxies(server: &str) -> Vec<Proxy> {
    let proxies = [0, 1].map(|_| Proxy::start(server.to_owned()));
    let proxies = join_all(proxies).await.into_iter();
    proxies.collect::<Result<_, _>>().expect("two proxies")
}

fn named(proxies: &[Proxy]) -> String {
    let servers: Vec<String> = proxies.iter().map(Proxy::connect_string).collect();
    servers.join(",")
}

#[tokio::test]
async fn a_silent_server_does_not_delay_a_connection() {
    assert!(LONG_SESSION * 2 / 5 > DEADLINE);
    let server = server();
    let proxies = proxies(&server.connect_string()).await;
    proxies[0].set(Fault::BlackHole);
    let mut nodes: Vec<Node> = (1..=NODES)
        .map(|number| Node::spawn(number, settings(&named(&proxies), LONG_SESSION)))
        .collect();
    join_all(nodes.iter_mut().map(Node::registered)).await;

    // If both answer, the first one is used. From here on it loses all data.
    proxies[0].set(Fault::None);
    let late: Vec<Node> = (11..=20)
        .map(|number| Node::spawn(number, settings(&named(&proxies), SESSION)))
        .collect();
    let mut late = late;
    join_all(late.iter_mut().map(Node::registered)).await;
    proxies[0].set(Fault::BlackHole);
    join_all(
        late.iter_mut()
            .map(|node| node.until_event(Event::Disconnected)),
    )
    .await;
}

/// The resolver returns 127.0.0.1 first. The socket there has a full queue, so its packets are
/// dropped.
#[tokio::test]
async fn a_silent_address_does_not_delay_the_others_of_its_name() {
    if !is_own_process() {
        let hosts = tempfile::NamedTempFile::new().unwrap();
        fs::write(hosts.path(), "127.0.0.1 zk.test\n127.0.0.2 zk.test\n").unwrap();
        let script = "mount --bind \"$1\" /etc/hosts; shift; exec \"$@\"";
        let hosts = hosts.path().to_str().unwrap();
        rerun_in_own_process(&["unshare", "--mount", "sh", "-ec", script, "sh", hosts]);
        return;
    }
    let server = server();
    let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let behind = server.connect_string();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut far = TcpStream::connect(&behind).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut near, &mut far).await });
        }
    });
    let full = TcpSocket::new_v4().unwrap();
    full.bind(format!("127.0.0.1:{port}").parse().unwrap())
        .unwrap();
    let full = full.listen(0).unwrap();
    let full = full.local_addr().map(|address| (full, address)).unwrap();
    let mut waiting = Vec::new();
    while let Ok(connected) = timeout(Duration::from_millis(200), TcpStream::connect(full.1)).await
    {
        waiting.push(connected.unwrap());
    }
    // The first session of a new server can take seconds, which must not count against the connection.
    let first = Node::spawn(2, settings(&server.connect_string(), SESSION));
    first.close_when_registered().await;
    let mut node = Node::spawn(1, settings(&format!("zk.test:{port}"), SESSION));
    timeout(Duration::from_secs(5), node.registered())
        .await
        .unwrap();
}

/// Relays to a server that forgets sessions, as ClickHouse Keeper does: it creates a new one
/// instead.
async fn forgetful(server: String, cut: Arc<Notify>) -> String {
    async fn forget(near: &mut TcpStream, far: &mut TcpStream) -> io::Result<()> {
        let length = near.read_u32().await?;
        let mut request = vec![0; usize::try_from(length).unwrap()];
        near.read_exact(&mut request).await?;
        request[16..24].fill(0);
        far.write_u32(length).await?;
        far.write_all(&request).await
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut far = TcpStream::connect(&server).await.unwrap();
            let cut = cut.clone();
            tokio::spawn(async move {
                forget(&mut near, &mut far).await?;
                tokio::select! {
                    copied = copy_bidirectional(&mut near, &mut far) => copied.map(|_| ()),
                    () = cut.notified() => Ok(()),
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn a_new_session_at_a_reconnection_counts_as_an_expired_one() {
    let server = server();
    let cut = Arc::new(Notify::new());
    let address = forgetful(server.connect_string(), cut.clone()).await;
    let mut node = Node::spawn(1, settings(&address, SHORT_SESSION));
    let first = node.registered().await;
    node.until_event(Event::Standing).await;
    cut.notify_waiters();
    node.until_event(Event::SessionExpired).await;
    assert!(node.registered().await > first);
    let refused = |event: &Event| matches!(event, Event::Refused(_));
    assert!(
        !node.saw_any(refused),
        "no other daemon with its identity is reported"
    );
}

//! Sends metrics to statsd or DogStatsD, as the reference server does.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpStream, UdpSocket, lookup_host},
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tracing::warn;

use super::{
    names::RESPONSE_TIME,
    settings::{Statsd, Transport},
    snapshot::Snapshot,
    times::{Times, USUAL_BOUNDS},
};
use crate::address::Address;

/// Time limit for one flush. Its increments are then sent with the next one.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// Size up to which lines share a datagram. It fits an Ethernet frame.
const DATAGRAM_BYTES: usize = 1_432;

/// Sends metrics at each interval, and once more after `stop`.
pub(crate) async fn run(
    settings: Statsd,
    snapshot: impl Fn() -> Snapshot + Clone + Send + 'static,
    stop: impl Future<Output = ()>,
) {
    let settings = Arc::new(settings);
    let mut sent = Arc::new(Sent::default());
    let mut connection = None;
    let (mut is_last, mut has_failed) = (false, false);
    tokio::pin!(stop);
    while !is_last {
        tokio::select! {
            () = sleep(settings.interval) => {}
            () = &mut stop => is_last = true,
        }
        let formatted = {
            let (settings, snapshot, sent) = (settings.clone(), snapshot.clone(), sent.clone());
            spawn_blocking(move || lines(&settings, &snapshot(), &sent))
        };
        let Ok((lines, next)) = formatted.await else {
            return;
        };
        let flushed = timeout(FLUSH_TIMEOUT, flush(&settings, &mut connection, &lines)).await;
        let flushed = flushed.unwrap_or_else(|elapsed| Err(elapsed.into()));
        match &flushed {
            Ok(()) => sent = Arc::new(next),
            Err(error) if !has_failed => warn!(
                address = %settings.address,
                %error,
                "cannot send metrics; correct STATSD_HOST, STATSD_PORT and STATSD_PROTOCOL, or turn the sink off"
            ),
            Err(_) => {}
        }
        has_failed = flushed.is_err();
    }
}

/// The values at the last successful flush.
#[derive(Default)]
struct Sent {
    counters: BTreeMap<String, u64>,
    times: Times,
}

/// Returns the lines for all changes since `sent`, and the values that they bring it to.
fn lines(settings: &Statsd, snapshot: &Snapshot, sent: &Sent) -> (Vec<String>, Sent) {
    let line = |name: &str, value: String| settings.dialect.line(name, &value);
    let mut lines = Vec::new();
    let counters = snapshot.counters();
    for (name, value) in &counters {
        let before = sent.counters.get(name).copied().unwrap_or(0);
        // A counter starts again if its limit was dropped and has returned.
        let added = value.checked_sub(before).unwrap_or(*value);
        if added != 0 {
            lines.push(line(name, format!("{added}|c")));
        }
    }
    for (name, value) in snapshot.gauges() {
        lines.push(line(&name, format!("{value}|g")));
    }
    // One sample, the mean, stands for all calls of a bucket.
    for bucket in snapshot.times.since(&sent.times).grouped(USUAL_BOUNDS) {
        if bucket.calls > 0 {
            let mean = bucket.mean_milliseconds();
            let rate = (bucket.calls as f64).recip();
            lines.push(line(RESPONSE_TIME, format!("{mean:.3}|ms|@{rate}")));
        }
    }
    let times = snapshot.times.clone();
    (lines, Sent { counters, times })
}

async fn flush(
    settings: &Statsd,
    connection: &mut Option<TcpStream>,
    lines: &[String],
) -> io::Result<()> {
    let Address { host, port } = &settings.address;
    if let Transport::Udp { prefers_ipv6 } = settings.transport {
        return send_datagrams(&settings.address, prefers_ipv6, lines).await;
    }
    // statsd sends nothing, so anything to read is the end of the connection.
    let is_open = |stream: &TcpStream| {
        let read = stream.try_read(&mut [0]);
        read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    };
    let mut stream = match connection.take().filter(is_open) {
        Some(stream) => stream,
        None => weir_tls::dial(host, *port).await?,
    };
    stream.write_all(lines.concat().as_bytes()).await?;
    *connection = Some(stream);
    Ok(())
}

async fn send_datagrams(address: &Address, prefers_ipv6: bool, lines: &[String]) -> io::Result<()> {
    let found = lookup_host((address.host.as_str(), address.port)).await?;
    let target = found.min_by_key(|address| address.is_ipv6() != prefers_ipv6);
    let target = target.ok_or(io::ErrorKind::AddrNotAvailable)?;
    let any: IpAddr = match target {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    let mut datagram = String::new();
    for (index, line) in lines.iter().enumerate() {
        datagram += line;
        let next = lines.get(index + 1);
        if next.is_none_or(|next| datagram.len() + next.len() > DATAGRAM_BYTES) {
            socket.send_to(datagram.as_bytes(), target).await?;
            datagram.clear();
        }
    }
    Ok(())
}

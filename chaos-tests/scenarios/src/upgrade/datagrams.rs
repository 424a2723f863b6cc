//! Datagrams within their limit, which must all arrive, and those of a banned source, of which none may.

use std::{
    net::{Ipv4Addr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Result;

use super::{BANNED, none};
use crate::{
    clock,
    finding::{Finding, MORE},
    fleet::{Plan, plan::Site},
    traffic::requests::Worker,
};

const PORT: u16 = 5400;
/// Pause between two datagrams of one source to one host.
const PAUSE: Duration = Duration::from_millis(20);
/// Time for the last datagrams to arrive. Those that are missing then count as lost.
const ARRIVAL_WITHIN: Duration = Duration::from_secs(5);

/// Returns their limit.
pub(super) fn limit() -> String {
    format!(
        "\n[[limit]]\nname = \"calm\"\nproto = \"udp\"\nports = [{PORT}]\nrate = \"100k packets/s\"\npromise = \"strict\"\n"
    )
}

/// The sockets of all hosts, and the counts of datagrams.
struct Receivers {
    sockets: Vec<UdpSocket>,
    sent: AtomicUsize,
    arrived: AtomicUsize,
    arrived_despite_ban: AtomicUsize,
}

impl Receivers {
    /// Counts the datagrams that wait.
    fn read(&self) {
        for socket in &self.sockets {
            while let Ok((_, source)) = socket.recv_from(&mut [0]) {
                match source.ip() == BANNED {
                    true => self.arrived_despite_ban.fetch_add(1, Relaxed),
                    false => self.arrived.fetch_add(1, Relaxed),
                };
            }
        }
    }

    fn missing(&self) -> usize {
        (self.sent.load(Relaxed)).saturating_sub(self.arrived.load(Relaxed))
    }
}

/// Steady datagrams of both sources to every host.
pub(super) struct Datagrams {
    sender: Worker,
    receivers: Arc<Receivers>,
}

impl Datagrams {
    pub(super) fn start(plan: &Plan) -> Result<Self> {
        let bind = |site: &Site, address: Ipv4Addr, port| -> Result<UdpSocket> {
            let socket = site
                .namespace
                .inside(|| UdpSocket::bind((address, port)))??;
            socket.set_nonblocking(true)?;
            Ok(socket)
        };
        let sockets = plan.hosts.iter().map(|host| bind(host, host.v4(), PORT));
        let receivers = Arc::new(Receivers {
            sockets: sockets.collect::<Result<_>>()?,
            sent: 0.into(),
            arrived: 0.into(),
            arrived_despite_ban: 0.into(),
        });
        let client = &plan.clients[0];
        let honest = bind(client, client.v4(), 0)?;
        let banned = bind(client, BANNED, 0)?;
        let hosts = Vec::from_iter(plan.hosts.iter().map(Site::v4));
        let counts = receivers.clone();
        // One thread sends and reads, so no socket overflows while it waits for the CPU.
        let sender = Worker::start(client.namespace.clone(), PAUSE, move || {
            for host in &hosts {
                for source in [&honest, &banned] {
                    // A datagram that cannot be sent counts as lost.
                    let _ = source.send_to(&[0], (*host, PORT));
                }
            }
            counts.sent.fetch_add(hosts.len(), Relaxed);
            counts.read();
        });
        Ok(Self { sender, receivers })
    }

    /// Ends the traffic, and returns its figures.
    pub(super) fn judge(self) -> Result<[Finding; 3]> {
        let Self { sender, receivers } = self;
        drop(sender);
        let end = clock::boot_time() + ARRIVAL_WITHIN;
        while receivers.missing() > 0 && clock::boot_time() < end {
            clock::wait_until(clock::boot_time() + PAUSE)?;
            receivers.read();
        }
        let sent = receivers.sent.load(Relaxed) as f64;
        Ok([
            Finding::new("packets within their limit", sent, (1.0, MORE), ""),
            none("of these, lost", receivers.missing()),
            none(
                "packets that passed a ban",
                receivers.arrived_despite_ban.load(Relaxed),
            ),
        ])
    }
}

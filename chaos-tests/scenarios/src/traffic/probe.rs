//! Datagrams that show which hosts drop a source.

use std::{
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr, UdpSocket},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};

use crate::{
    clock,
    fleet::{
        Plan,
        plan::{SOURCES, Site},
    },
};

/// Time for a ban or an unban to take effect, also on a busy machine.
pub(crate) const EFFECT_WITHIN: Duration = Duration::from_secs(120);
/// Time for a datagram that no host drops to arrive.
const ARRIVAL_WITHIN: Duration = Duration::from_secs(10);

/// Lets the client of a fleet send from every address of the test traffic.
pub(crate) fn prepare(plan: &Plan) -> Result<()> {
    let route = format!("route add local {SOURCES} dev lo\n");
    plan.clients[0].namespace.ip(&route)
}

/// A source, and a receiver on each host.
pub(crate) struct Probe {
    pub(crate) address: Ipv4Addr,
    source: UdpSocket,
    /// A sender that is never banned. Its datagram follows that of the source, so a drop needs no timeout.
    witness: UdpSocket,
    receivers: Vec<UdpSocket>,
}

impl Probe {
    /// Creates a probe for an address in [`SOURCES`], which must pass all hosts.
    pub(crate) fn new(plan: &Plan, address: Ipv4Addr) -> Result<Self> {
        let bind = |site: &Site, address: Ipv4Addr| -> Result<UdpSocket> {
            let socket = site.namespace.inside(|| UdpSocket::bind((address, 0)))??;
            socket.set_read_timeout(Some(ARRIVAL_WITHIN))?;
            Ok(socket)
        };
        let client = &plan.clients[0];
        let receivers = plan.hosts.iter().map(|host| bind(host, host.v4()));
        let probe = Self {
            address,
            source: bind(client, address)?,
            witness: bind(client, client.v4())?,
            receivers: receivers.collect::<Result<_>>()?,
        };
        probe.wait_until_passed()?;
        Ok(probe)
    }

    /// Returns the number of hosts that drop the source now.
    pub(crate) fn count_dropping(&self) -> Result<usize> {
        let mut dropping = 0;
        for receiver in &self.receivers {
            for sender in [&self.source, &self.witness] {
                sender.send_to(&[0], receiver.local_addr()?)?;
            }
            let mut has_passed = false;
            while sender_of_next(receiver)? == self.address {
                has_passed = true;
            }
            dropping += usize::from(!has_passed);
        }
        Ok(dropping)
    }

    pub(crate) fn is_dropped_by_all(&self) -> Result<bool> {
        Ok(self.count_dropping()? == self.receivers.len())
    }

    /// Waits until all hosts drop the source, and returns the time that this took.
    pub(crate) fn wait_until_dropped(&self) -> Result<Duration> {
        self.wait_until_dropping(self.receivers.len())
    }

    /// Waits until no host drops the source, and returns the time that this took.
    pub(crate) fn wait_until_passed(&self) -> Result<Duration> {
        self.wait_until_dropping(0)
    }

    /// Waits until this many hosts drop the source, and returns the time that this took.
    pub(crate) fn wait_until_dropping(&self, hosts: usize) -> Result<Duration> {
        let begun = Instant::now();
        let what = format!("{hosts} hosts that drop {}", self.address);
        clock::wait_for(&what, EFFECT_WITHIN, || match self.count_dropping() {
            Ok(dropping) => (dropping == hosts).then(|| Ok(begun.elapsed())),
            Err(error) => Some(Err(error)),
        })?
    }
}

fn sender_of_next(receiver: &UdpSocket) -> Result<IpAddr> {
    loop {
        match receiver.recv_from(&mut [0]) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            received => {
                return Ok(received
                    .context("a host drops a source without a ban")?
                    .1
                    .ip());
            }
        }
    }
}

//! Traffic into an emulated machine. Its own kernel counts what arrives, behind the limiter.

use std::{
    io::Write as _,
    net::{Ipv4Addr, TcpStream},
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;

use super::emulator::{self, Emulator, TIMEOUT};
use crate::{finding::Finding, interrupt, traffic::FrameSocket};

/// The rate and the burst of each limit on datagrams, in packets.
pub(super) const RATE: u32 = 20;
/// The number of datagrams in a flood.
pub(super) const DATAGRAMS: u32 = 400;
/// The time between two of them, which an emulated processor can follow.
const INTERVAL: Duration = Duration::from_millis(3);
/// The rate and the burst of each limit on uploads, in packets.
pub(super) const UPLOAD_RATE: u32 = 200;
pub(super) const UPLOAD_BURST: u32 = 100;
/// The segments that an upload must at least get through.
pub(super) const MIN_UPLOAD: u32 = UPLOAD_BURST / 2;
const UPLOAD_TIME: Duration = Duration::from_secs(4);
/// The headers of IPv4 and TCP with time stamps.
const HEADER_BYTES: u32 = 52;

/// Datagrams to one port of the machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flood<'a> {
    /// The cards through which they arrive in turn. All go to the address of the first.
    pub(super) cards: &'a [usize],
    pub(super) vlan: Option<u16>,
    /// The last byte of the source in 198.51.100.0/24, and of the destination in 192.0.2.0/24.
    pub(super) source: u8,
    pub(super) destination: u8,
    pub(super) port: u16,
    pub(super) payload_bytes: u16,
}

impl<'a> Flood<'a> {
    pub(super) const fn through(cards: &'a [usize]) -> Self {
        Self {
            cards,
            vlan: None,
            source: 7,
            destination: 1,
            port: 5_000,
            payload_bytes: 32,
        }
    }

    /// Sends them, and compares the number that reached the sockets with the budget.
    pub(super) fn judge(&self, what: String, machine: &mut Emulator) -> Result<Finding> {
        let (arrived, elapsed) = self.count(machine, delivered)?;
        Ok(within_budget(what, arrived, elapsed))
    }

    /// Sends them, and returns the growth of a counter, with a time that includes all its events.
    pub(super) fn count(
        &self,
        machine: &mut Emulator,
        counter: impl Fn(&mut Emulator) -> Result<f64>,
    ) -> Result<(f64, Duration)> {
        let before = counter(machine)?;
        let begun = Instant::now();
        machine.outside.inside(|| self.send())??;
        // The machine's processors receive before they run the shell.
        machine.run("sleep 0.2")?;
        Ok((counter(machine)? - before, begun.elapsed()))
    }

    fn send(&self) -> Result<()> {
        let taps = self
            .cards
            .iter()
            .map(|card| FrameSocket::open(&format!("tap{card}")));
        let taps = taps.collect::<Result<Vec<_>>>()?;
        for (number, tap) in (0..DATAGRAMS).zip(taps.iter().cycle()) {
            interrupt::check()?;
            // Different source ports spread the datagrams over the queues.
            tap.send(&[&self.frame(20_000 + number as u16)])?;
            thread::sleep(INTERVAL);
        }
        Ok(())
    }

    fn frame(&self, source_port: u16) -> Vec<u8> {
        let word = |high, low| u16::from_be_bytes([high, low]);
        let length = 8 + self.payload_bytes;
        let addresses = [
            word(198, 51),
            word(100, self.source),
            word(192, 0),
            word(2, self.destination),
        ];
        let mut ip = [
            &[0x4500, 20 + length, 0, 0, word(64, 17), 0],
            &addresses[..],
        ]
        .concat();
        let sum: u32 = ip.iter().copied().map(u32::from).sum();
        ip[5] = !((sum % 0xffff) as u16);
        let tag = self.vlan.map_or(Vec::new(), |id| vec![0x8100, id]);
        let words = [
            &tag[..],
            &[0x0800],
            &ip,
            &[source_port, self.port, length, 0],
        ]
        .concat();
        let mut frame = [emulator::address(self.cards[0]), [2, 0, 0, 0, 0, 1]].concat();
        frame.extend(words.iter().flat_map(|word| word.to_be_bytes()));
        frame.resize(frame.len() + usize::from(self.payload_bytes), 0);
        frame
    }
}

/// Returns the number of datagrams that found no socket. It does not depend on Weir.
pub(super) fn delivered(machine: &mut Emulator) -> Result<f64> {
    machine.number("awk '$1 == \"Udp:\" { count = $3 } END { print count }' /proc/net/snmp")
}

/// Returns a number of datagrams with the bar of a limit at [`RATE`] that has had this much time.
pub(super) fn within_budget(what: String, arrived: f64, elapsed: Duration) -> Finding {
    let budget = (f64::from(RATE) * (1.0 + elapsed.as_secs_f64())).ceil();
    // A flood that passes whole must fail, however slow the machine is.
    let most = budget.min(f64::from(DATAGRAMS - 1));
    Finding::new(what, arrived, (f64::from(RATE / 2), most), "packets")
}

/// A TCP connection that sends as much as it can.
#[derive(Clone, Copy, Debug)]
pub(super) struct Upload {
    pub(super) card: usize,
    /// The MTU of the sender's path, which decides the size of its segments.
    pub(super) path_mtu: u32,
    pub(super) port: u16,
}

/// The result of an upload.
pub(super) struct Uploaded {
    pub(super) segments: f64,
    /// The most segments that the limit allows in the time that it took.
    pub(super) budget: f64,
    /// The mean length of the frames that the card received.
    pub(super) frame_bytes: f64,
}

impl Upload {
    pub(super) fn run(&self, machine: &mut Emulator) -> Result<Uploaded> {
        let Self {
            card,
            path_mtu,
            port,
        } = *self;
        let receiver = Ipv4Addr::new(10, 1, card as u8, 1);
        machine.outside.ip(&format!(
            "address replace 10.1.{card}.2/24 dev tap{card}\nroute replace {receiver} dev tap{card} mtu lock {path_mtu}\n"
        ))?;
        machine.run(&format!("ip address replace {receiver}/24 dev card{card}"))?;
        // The receiver ends with its input, so that stays open.
        machine.run(&format!(
            "(sleep 1000 | setsid nc -l -p {port} >/tmp/upload-{port} &)"
        ))?;
        machine.run(&format!(
            "until netstat -ltn | grep -q ':{port} '; do sleep 0.1; done"
        ))?;
        let statistics = |machine: &mut Emulator, name| {
            machine.number(&format!("cat /sys/class/net/card{card}/statistics/{name}"))
        };
        let (bytes, frames) = (
            statistics(machine, "rx_bytes")?,
            statistics(machine, "rx_packets")?,
        );
        let begun = Instant::now();
        let mut stream = machine
            .outside
            .inside(|| TcpStream::connect_timeout(&(receiver, port).into(), TIMEOUT))??;
        let segments = self.send(&mut stream, machine)?;
        let budget =
            f64::from(UPLOAD_BURST) + f64::from(UPLOAD_RATE) * begun.elapsed().as_secs_f64();
        drop(stream);
        // The receiver may have ended with the connection.
        machine.run("killall -q nc; killall sleep")?;
        Ok(Uploaded {
            segments,
            budget: budget.floor(),
            frame_bytes: (statistics(machine, "rx_bytes")? - bytes)
                / (statistics(machine, "rx_packets")? - frames),
        })
    }

    /// Sends for a while, and returns the segments that the receiver has read.
    ///
    /// A machine that lacks CPU time responds late, or leaves segments in the socket, behind the limiter. The upload
    /// then goes on until it has enough.
    fn send(&self, stream: &mut TcpStream, machine: &mut Emulator) -> Result<f64> {
        let (port, begun) = (self.port, Instant::now());
        loop {
            write_for(UPLOAD_TIME, stream)?;
            let asked = Instant::now();
            let unread = machine.number(&format!(
                "netstat -tn | awk '$4 ~ /:{port}$/ {{ bytes += $2 }} END {{ print bytes + 0 }}'"
            ))?;
            let read = machine.number(&format!("wc -c </tmp/upload-{port}"))?;
            let segments = (read / f64::from(self.path_mtu - HEADER_BYTES)).floor();
            let has_kept_up = unread == 0.0 && asked.elapsed() < UPLOAD_TIME / 2;
            if segments >= f64::from(MIN_UPLOAD) || has_kept_up || begun.elapsed() > TIMEOUT {
                return Ok(segments);
            }
        }
    }
}

fn write_for(time: Duration, stream: &mut TcpStream) -> Result<()> {
    stream.set_write_timeout(Some(time / 20))?;
    let begun = Instant::now();
    while begun.elapsed() < time {
        interrupt::check()?;
        // A write that times out is repeated.
        let _ = stream.write(&[0; 1 << 16]);
    }
    Ok(())
}

//! The memory of connections on which a head, a download or an upload has stopped.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    os::fd::{AsRawFd as _, OwnedFd},
    thread::sleep,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use nix::sys::socket::{self, AddressFamily, Backlog, SockFlag, SockType, SockaddrIn, sockopt};
use nix::sys::time::TimeVal;
use serde::Serialize;
use weir_bench_servers::Server;

use crate::case::Case;

/// The number of connections whose mean is a figure.
pub(crate) const MEAN_CONNECTIONS: u64 = 2_000;
/// The size of a body. It is just below the default `max_body`, and above what the kernel takes.
const BODY_BYTES: usize = 990_000;
/// The size of a head. It is just below that at which the gate refuses one.
const HEAD_BYTES: usize = 26_000;
/// The segment of Ethernet. With that of loopback, the kernel would buffer whole bodies.
const SEGMENT_BYTES: u32 = 1_460;
const SOCKET_BUFFER_BYTES: usize = 64 << 10;
/// The number of times that each body is offered again, after all connections are open.
const ROUNDS: usize = 10;
const ROUND_PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stall {
    /// The client does not finish its head.
    Head,
    /// The client does not read the response.
    Download,
    /// The service does not read the request.
    Upload,
}

/// The memory of a gate with stalled connections.
pub(crate) struct Memory {
    pub(crate) before: u64,
    pub(crate) peak: u64,
    /// The number of sockets and files that the gate has at the end.
    pub(crate) files: u64,
}

/// A side of a connection that writes a body as far as the gate takes it.
struct Sender {
    stream: TcpStream,
    bytes_left: usize,
}

impl Sender {
    fn new(mut stream: TcpStream, head: &str, bytes_left: usize) -> Result<Self> {
        stream.write_all(head.as_bytes())?;
        stream.set_nonblocking(true)?;
        let mut sender = Self { stream, bytes_left };
        sender.send_more();
        Ok(sender)
    }

    fn send_more(&mut self) {
        static BODY: [u8; BODY_BYTES] = [0; BODY_BYTES];
        // The gate may have closed the connection.
        while let Ok(sent @ 1..) = self.stream.write(&BODY[..self.bytes_left]) {
            self.bytes_left -= sent;
        }
    }
}

/// Returns the socket of the service.
pub(crate) fn listen() -> Result<TcpListener> {
    let socket = narrow_socket()?;
    socket::bind(socket.as_raw_fd(), &SockaddrIn::new(127, 0, 0, 1, 0))?;
    socket::listen(&socket, Backlog::MAXCONN)?;
    // This bounds the wait for a connection.
    socket::setsockopt(
        &socket,
        sockopt::ReceiveTimeout,
        &TimeVal::new(TIMEOUT.as_secs().try_into()?, 0),
    )?;
    Ok(socket.into())
}

fn narrow_socket() -> io::Result<OwnedFd> {
    let socket = socket::socket(
        AddressFamily::Inet,
        SockType::Stream,
        SockFlag::SOCK_CLOEXEC,
        None,
    )?;
    socket::setsockopt(&socket, sockopt::TcpMaxSeg, &SEGMENT_BYTES)?;
    socket::setsockopt(&socket, sockopt::RcvBuf, &SOCKET_BUFFER_BYTES)?;
    socket::setsockopt(&socket, sockopt::SndBuf, &SOCKET_BUFFER_BYTES)?;
    Ok(socket)
}

/// Stalls connections to a new gate in front of `service`. Fails unless a further client is served then.
pub(crate) fn measure(
    gate: &Server,
    service: &TcpListener,
    stall: Stall,
    connections: u64,
) -> Result<Memory> {
    let target = format!(
        "{}/item HTTP/1.1\r\nHost: localhost\r\n",
        Case::Http1.paths()[0]
    );
    let length = format!("Content-Length: {BODY_BYTES}\r\n\r\n");
    ask(gate, service, &target)?;
    let before = gate.process.private_memory()?;
    let (mut peak, mut senders) = (before, Vec::new());
    for _ in 0..connections {
        let client = narrow_socket()?;
        socket::connect(
            client.as_raw_fd(),
            &SockaddrIn::new(127, 0, 0, 1, gate.port),
        )?;
        let client = TcpStream::from(client);
        match stall {
            Stall::Head => {
                let head = format!("GET {target}X: {}", "x".repeat(HEAD_BYTES));
                senders.push(Sender::new(client, &head, 0)?);
            }
            Stall::Download => {
                senders.push(Sender::new(client, &format!("GET {target}\r\n"), 0)?);
                let head = format!("HTTP/1.1 200 OK\r\n{length}");
                senders.push(Sender::new(next_request(service)?, &head, BODY_BYTES)?);
            }
            Stall::Upload => {
                senders.push(Sender::new(
                    client,
                    &format!("PUT {target}{length}"),
                    BODY_BYTES,
                )?);
                senders.push(Sender::new(next_request(service)?, "", 0)?);
            }
        }
        peak = peak.max(gate.process.private_memory()?);
    }
    for _ in 0..ROUNDS {
        senders.iter_mut().for_each(Sender::send_more);
        sleep(ROUND_PAUSE);
        peak = peak.max(gate.process.private_memory()?);
    }
    let files = fs::read_dir(format!("/proc/{}/fd", gate.process.id()))?.count() as u64;
    ask(gate, service, &target).context("a new client is not served")?;
    Ok(Memory {
        before,
        peak,
        files,
    })
}

/// Accepts a connection of the gate, and reads the start of its request.
fn next_request(service: &TcpListener) -> Result<TcpStream> {
    let (mut stream, _) = service.accept().context("the gate has not connected")?;
    ensure!(
        stream.read(&mut [0; 1_024])? > 0,
        "the gate has sent no request"
    );
    Ok(stream)
}

/// Takes one request through the gate.
fn ask(gate: &Server, service: &TcpListener, target: &str) -> Result<()> {
    const STATUS: &[u8] = b"HTTP/1.1 204";
    let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, gate.port))?;
    client.set_read_timeout(Some(TIMEOUT))?;
    client.write_all(format!("GET {target}\r\n").as_bytes())?;
    next_request(service)?.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")?;
    let mut status = [0; STATUS.len()];
    client.read_exact(&mut status)?;
    ensure!(
        status == STATUS,
        "unexpected response: {}",
        status.escape_ascii()
    );
    Ok(())
}

//! The services behind the proxies.

use std::{io, net::Ipv4Addr, thread, time::Duration};

use anyhow::Result;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    runtime::Builder,
    time::sleep,
};
use weir_bench_servers::{Programs, Server, Setup};

const EVENTS: usize = 200;
/// The least time between two events. Without it, a slow proxy would find several at once, and seem to be cheaper.
const EVENT_PAUSE: Duration = Duration::from_millis(1);
const EVENT: &str = "data: {\"index\":0,\"delta\":{\"content\":\" word\"},\"finish\":null}\n\n";

/// The body of a backend's responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Content {
    Small,
    Chunked,
    Page,
    Large,
    Events,
}

impl Content {
    pub(crate) const fn bytes(self) -> usize {
        match self {
            Self::Small => 64,
            Self::Chunked => 2_000,
            Self::Page => 20_000,
            Self::Large => 1_000_000,
            Self::Events => EVENTS * EVENT.len(),
        }
    }
}

/// A service that gives every request the same response. It runs on the CPU of the thread that has started it.
pub(crate) struct Backend {
    pub(crate) port: u16,
    _nginx: Option<Server>,
}

impl Backend {
    pub(crate) async fn start(programs: &Programs, content: Content) -> Result<Self> {
        let setup = Setup::new(programs)?;
        let body = "x".repeat(content.bytes());
        setup.write("body", &body)?;
        let response = match content {
            Content::Small => format!("return 200 {body}"),
            // A filter makes the length unknown.
            Content::Chunked => format!("ssi on; ssi_types *; return 200 {body}"),
            Content::Page => "root .; open_file_cache max=1; try_files /body =404".to_owned(),
            Content::Large => "root .; sendfile on; try_files /body =404".to_owned(),
            Content::Events => return Self::start_events(),
        };
        let port = setup.port;
        let command = setup.nginx(&format!(
            "server {{ listen 127.0.0.1:{port} backlog=4096; {response}; }}"
        ))?;
        Ok(Self {
            port,
            _nginx: Some(setup.start(command).await?),
        })
    }

    /// Starts a thread that serves streams until the program ends. nginx cannot write events one by one.
    fn start_events() -> Result<Self> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        let runtime = Builder::new_current_thread().enable_all().build()?;
        thread::spawn(move || runtime.block_on(accept(listener)));
        Ok(Self { port, _nginx: None })
    }
}

async fn accept(listener: std::net::TcpListener) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        tokio::spawn(send_events(listener.accept().await?.0));
    }
}

/// Writes each event as a chunk in a segment of its own.
async fn send_events(stream: TcpStream) -> io::Result<()> {
    const HEAD: &str =
        "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n";
    stream.set_nodelay(true)?;
    let chunk = format!("{:x}\r\n{EVENT}\r\n", EVENT.len());
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines.next_line().await? {
        if line.is_empty() {
            let stream = lines.get_mut();
            stream.write_all(HEAD.as_bytes()).await?;
            for _ in 0..EVENTS {
                stream.write_all(chunk.as_bytes()).await?;
                sleep(EVENT_PAUSE).await;
            }
            stream.write_all(b"0\r\n\r\n").await?;
        }
    }
    Ok(())
}

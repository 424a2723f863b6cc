//! The memory of connections that have had one request in HTTP/1.1, and stay open.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    thread::sleep,
    time::Duration,
};

use anyhow::{Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use weir_bench_servers::Server;

use crate::case::Case;

const MAX_CONNECTIONS: u64 = 10_000;
/// Open files that a proxy needs for other purposes than two for each client.
const SPARE_FILES: u64 = 200;
/// The time in which a proxy may free memory.
const SETTLING_TIME: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Raises the limit of open files, and returns the number of connections that it allows.
pub(crate) fn connections() -> Result<u64> {
    let (_, files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files, files)?;
    Ok(MAX_CONNECTIONS.min(files.saturating_sub(SPARE_FILES) / 2))
}

/// Returns the bytes of resident memory that each connection adds to a new server.
pub(crate) fn bytes_each(server: &Server, connections: u64) -> Result<f64> {
    let request = format!(
        "GET {}/item HTTP/1.1\r\nHost: localhost\r\n\r\n",
        Case::Http1.paths()[0]
    );
    let open = |_| used_connection(server.port, &request);
    open(0)?;
    let before = server.process.private_memory()?;
    let all = (0..connections).map(open).collect::<Result<Vec<_>>>()?;
    sleep(SETTLING_TIME);
    let after = server.process.private_memory()?;
    for connection in &all {
        connection.set_nonblocking(true)?;
        let is_open = connection
            .peek(&mut [0])
            .is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        ensure!(is_open, "the proxy has closed an idle connection");
    }
    Ok(after.saturating_sub(before) as f64 / connections as f64)
}

fn used_connection(port: u16, request: &str) -> Result<TcpStream> {
    let mut connection = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    connection.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    connection.write_all(request.as_bytes())?;
    let (mut response, mut length) = ([0; 1_024], 0);
    while !response[..length].ends_with(&[b'x'; 64]) {
        let read = connection.read(&mut response[length..])?;
        ensure!(
            read > 0,
            "unexpected response: {}",
            response[..length].escape_ascii()
        );
        length += read;
    }
    Ok(connection)
}

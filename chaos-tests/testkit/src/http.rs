//! A blocking HTTP client.

use std::{
    fmt,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use crate::DEADLINE;

/// A response. It is displayed with its head, as it was received.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The status line and the headers, up to and including the empty line.
    head: String,
    /// The body.
    pub body: String,
}

impl Response {
    /// Returns the value of the first header with this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find_map(|(found, value)| found.eq_ignore_ascii_case(name).then_some(value))
    }
}

impl fmt::Display for Response {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", self.head, self.body)
    }
}

/// A connection for several requests.
#[derive(Debug)]
pub struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Connects to a server. The timeout also applies to each read.
    pub fn open(server: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&server, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends a request with HTTP/1.1. Each line of `headers` ends with `\r\n`. A response without a
    /// `content-length` is an error.
    pub fn get(&mut self, path: &str, headers: &str) -> io::Result<Response> {
        let request = format!("GET {path} HTTP/1.1\r\nhost: test\r\n{headers}\r\n");
        self.exchange(&request)
    }

    /// Sends JSON to the port for applications, likewise.
    pub fn post(&mut self, path: &str, json: &str) -> io::Result<Response> {
        let headers = format!(
            "host: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n",
            json.len()
        );
        self.exchange(&format!("POST {path} HTTP/1.1\r\n{headers}\r\n{json}"))
    }

    fn exchange(&mut self, request: &str) -> io::Result<Response> {
        let mut response = self.exchange_heads(request)?;
        let length = response
            .header("content-length")
            .and_then(|text| text.parse().ok());
        let length: u64 = length.ok_or(io::ErrorKind::InvalidData)?;
        self.0
            .by_ref()
            .take(length)
            .read_to_string(&mut response.body)?;
        Ok(response)
    }

    /// Sends a request, and returns the response before its body is read.
    fn exchange_heads(&mut self, request: &str) -> io::Result<Response> {
        self.0.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if self.0.read_line(&mut head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        Ok(Response {
            status: status.ok_or(io::ErrorKind::InvalidData)?,
            head,
            body: String::new(),
        })
    }
}

/// Sends one request with HTTP/1.0 on a connection of its own. Each line of `headers` ends with `\r\n`.
pub fn get(server: SocketAddr, path: &str, headers: &str) -> io::Result<Response> {
    send(server, "GET", path, headers)
}

/// Sends a request as [`get`] does, with any method.
pub fn send(server: SocketAddr, method: &str, path: &str, headers: &str) -> io::Result<Response> {
    let mut connection = Connection::open(server, DEADLINE)?;
    let request = format!("{method} {path} HTTP/1.0\r\n{headers}\r\n");
    let mut response = connection.exchange_heads(&request)?;
    connection.0.read_to_string(&mut response.body)?;
    Ok(response)
}

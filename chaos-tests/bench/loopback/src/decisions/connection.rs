//! A client of the Redis protocol, RESP2. It allocates nothing for a call, so that one CPU keeps a server busy.

use std::{fmt, io, net::Ipv4Addr, ops::Range};

use anyhow::{Context as _, Result, bail};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use weir_bench_servers::LAST_ANSWERS;

/// Room for one read.
const READ_BYTES: usize = 4_096;

/// A connection to a port of loopback. Only a failure of the connection itself is an [`io::Error`].
pub(super) struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
    /// Length of the part of `input` whose replies were returned.
    consumed: usize,
    values: Vec<Range<usize>>,
}

/// The strings and numbers of a reply in their order, without the arrays around them.
pub(super) struct Reply<'a> {
    bytes: &'a [u8],
    values: &'a [Range<usize>],
}

impl Connection {
    pub(super) async fn open(port: u16) -> Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            input: Vec::new(),
            consumed: 0,
            values: Vec::new(),
        })
    }

    /// Sends one command, and returns its reply.
    pub(super) async fn ask(&mut self, words: &[&str]) -> Result<Reply<'_>> {
        self.send(encode(words).as_bytes()).await?;
        self.receive().await
    }

    /// Sends encoded commands.
    pub(super) async fn send(&mut self, commands: &[u8]) -> Result<()> {
        Ok(self.stream.write_all(commands).await?)
    }

    /// Returns the next reply, or fails if it is an error.
    pub(super) async fn receive(&mut self) -> Result<Reply<'_>> {
        loop {
            if let Some(length) = parse(&self.input[self.consumed..], &mut self.values)? {
                let bytes = &self.input[self.consumed..][..length];
                self.consumed += length;
                return Ok(Reply {
                    bytes,
                    values: &self.values,
                });
            }
            self.input.drain(..self.consumed);
            self.consumed = 0;
            self.input.reserve(READ_BYTES);
            let read = timeout(LAST_ANSWERS, self.stream.read_buf(&mut self.input));
            if read.await.context("the server does not reply")?? == 0 {
                bail!(io::Error::from(io::ErrorKind::UnexpectedEof));
            }
        }
    }
}

impl<'a> Reply<'a> {
    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn text(&self, index: usize) -> Result<&'a str> {
        let range = self
            .values
            .get(index)
            .with_context(|| format!("{self} is too short"))?;
        Ok(str::from_utf8(&self.bytes[range.clone()])?)
    }

    pub(super) fn number(&self, index: usize) -> Result<i64> {
        self.text(index)?
            .parse()
            .with_context(|| format!("value {index} of {self} is no number"))
    }

    /// Returns the value of a name, in a reply that consists of names and values.
    pub(super) fn field(&self, name: &str) -> Option<&'a str> {
        let mut names = (0..self.len()).step_by(2);
        let index = names.find(|&index| self.text(index).is_ok_and(|found| found == name))?;
        self.text(index + 1).ok()
    }
}

impl fmt::Display for Reply<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the reply `{}`", self.bytes.escape_ascii())
    }
}

/// Encodes a command.
pub(super) fn encode(words: &[&str]) -> String {
    let strings = words
        .iter()
        .map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n{}", words.len(), strings.collect::<String>())
}

/// Finds the values of the first reply. Returns its length, or `None` if it is incomplete.
fn parse(input: &[u8], values: &mut Vec<Range<usize>>) -> Result<Option<usize>> {
    values.clear();
    let mut position = 0;
    let mut missing = 1;
    while missing > 0 {
        let rest = input.get(position..).unwrap_or_default();
        let Some(length) = rest.windows(2).position(|pair| pair == b"\r\n") else {
            return Ok(None);
        };
        let content = position + 1..position + length;
        let count = || anyhow::Ok(str::from_utf8(&rest[1..length])?.parse::<u32>()? as usize);
        position += length + 2;
        missing -= 1;
        match rest[0] {
            b'+' | b':' => values.push(content),
            b'*' => missing += count()?,
            b'$' => {
                let end = position + count()?;
                values.push(position..end);
                position = end + 2;
            }
            _ => bail!("the server replies `{}`", rest[..length].escape_ascii()),
        }
    }
    Ok((position <= input.len()).then_some(position))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_complete_with_its_last_byte() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let word: String = (0..seed % 13)
                .filter_map(|_| random.choice(['\r', '\n', '$', '*', '1']))
                .collect();
            let number = random.i64(..).to_string();
            let reply = format!("*2\r\n:{number}\r\n{}", encode(&["", &word]));
            let twice = reply.repeat(2);
            let mut values = Vec::new();
            for end in 0..twice.len() {
                let length = parse(&twice.as_bytes()[..end], &mut values).unwrap();
                assert_eq!(
                    length,
                    (end >= reply.len()).then_some(reply.len()),
                    "seed {seed}"
                );
            }
            let found: Vec<_> = values.into_iter().map(|range| &reply[range]).collect();
            assert_eq!(found, [&number, "", &word], "seed {seed}");
        }
    }

    #[test]
    fn an_error_is_no_reply() {
        for text in ["-ERR unknown\r\n", "\r\n", "$-1\r\n", "*x\r\n"] {
            assert!(parse(text.as_bytes(), &mut Vec::new()).is_err(), "{text:?}");
        }
    }
}

//! A Redis client that can also send bytes which no real one would.

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};

use crate::gateway::support::{DEADLINE, Gate};

pub(crate) struct Redis(pub BufReader<TcpStream>);

/// Encodes a command whose words are separated by single blanks.
pub(crate) fn encode(command: impl AsRef<[u8]>) -> Vec<u8> {
    let words = command.as_ref().split(|&byte| byte == b' ');
    let mut bytes = format!("*{}\r\n", words.clone().count()).into_bytes();
    for word in words {
        bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    bytes
}

/// Returns a requests file with the action `send`, and a limit on it for each name and its keys.
pub(crate) fn file(limits: &[(&str, &str)]) -> String {
    let limits = limits.iter().map(|(name, keys)| {
        format!(
            "[[limit]]\nname = '{name}'\nactions = ['send']\n{}\n",
            keys.replace("; ", "\n")
        )
    });
    "version = 2\n[[action]]\nname = 'send'\nattributes = ['to', 'topic']\n".to_owned()
        + &String::from_iter(limits)
}

impl Redis {
    pub(crate) async fn to(gate: &Gate) -> Self {
        let stream = TcpStream::connect(gate.api_redis()).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Self(BufReader::new(stream))
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.unwrap();
    }

    pub(crate) async fn call(&mut self, command: impl AsRef<[u8]>) -> Value {
        self.send(&encode(command)).await;
        self.reply().await
    }

    /// Sends commands, and checks the [`summary`] of each reply. That of an error only has to contain the text.
    pub(crate) async fn expect(&mut self, steps: &[(&str, &str)]) {
        for (command, expected) in steps {
            let found = summary(&self.call(command).await);
            let is_the_error = found.starts_with('-')
                && expected
                    .strip_prefix('-')
                    .is_some_and(|text| found.contains(text));
            assert!(
                found == *expected || is_the_error,
                "{command}: expected {expected}, found {found}"
            );
        }
    }

    /// Returns the next reply, or null at the end of the connection. A status and an error keep their marker.
    pub(crate) async fn reply(&mut self) -> Value {
        let mut line = String::new();
        timeout(DEADLINE, self.0.read_line(&mut line))
            .await
            .unwrap()
            .unwrap();
        let Some((marker, text)) = line.trim_end().split_at_checked(1) else {
            return Value::Null;
        };
        let length = || text.parse::<usize>().unwrap();
        match marker {
            ":" => text.parse().unwrap(),
            "$" => {
                let mut bytes = vec![0; length() + 2];
                self.0.read_exact(&mut bytes).await.unwrap();
                String::from_utf8_lossy(&bytes[..length()]).into()
            }
            "*" => self.replies(length()).await.into(),
            "%" => json!({ "map": self.replies(2 * length()).await }),
            _ => line.trim_end().into(),
        }
    }

    pub(crate) async fn replies(&mut self, count: usize) -> Vec<Value> {
        let mut replies = Vec::new();
        for _ in 0..count {
            replies.push(Box::pin(self.reply()).await);
        }
        replies
    }
}

/// Returns a text as it is, and a decision as its reason or `allowed`, its remainder and its limit.
pub(crate) fn summary(reply: &Value) -> String {
    let Some((limit, reason)) = reply[3].as_str().zip(reply[4].as_str()) else {
        return reply
            .as_str()
            .map_or_else(|| reply.to_string(), str::to_owned);
    };
    assert_eq!(reply[0], u8::from(reason.is_empty()), "{reply}");
    let verdict = if reason.is_empty() { "allowed" } else { reason };
    format!("{verdict} {} {limit}", reply[1])
        .trim_end()
        .to_owned()
}

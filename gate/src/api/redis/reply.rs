//! Replies and their encoding. Only that to `HELLO` differs between RESP2 and RESP3.

use std::fmt::Display;

use weir_admission::{CallDecision, CallError};
use weir_proto::gate::v1::CallLimit;

/// The version of Redis from which clients infer that RESP3 and `CLIENT SETINFO` are served.
const REDIS_VERSION: &str = "7.2.0";
const WEIR_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The version of the protocol on a connection.
#[derive(Clone, Copy, Default, serde::Deserialize, serde::Serialize)]
pub(super) enum Protocol {
    #[default]
    Resp2 = 2,
    Resp3 = 3,
}

/// The reply to one command.
pub(super) enum Reply {
    Status(&'static str),
    /// One line that begins with a code such as `ERR`.
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    /// The protocol and the id of the connection.
    Hello(Protocol, i64),
    Decision(CallDecision),
    Throttled([i64; 5]),
}

impl Reply {
    pub(super) const OK: Self = Self::Status("OK");

    pub(super) fn error(message: impl Display) -> Self {
        Self::Error(format!("ERR {message}"))
    }

    pub(super) fn usage(form: &str) -> Self {
        Self::error(format_args!("wrong arguments; expected {form}"))
    }

    pub(super) fn info() -> Self {
        let text = format!(
            "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:standalone\r\nserver_name:weir\r\n\
             weir_version:{WEIR_VERSION}\r\n\r\n# Persistence\r\nloading:0\r\n\r\n# Replication\r\nrole:master\r\n"
        );
        Self::Bulk(text.into_bytes())
    }

    pub(super) fn encode(&self, output: &mut Vec<u8>) {
        let mut encoder = Encoder(output);
        match self {
            Self::Status(text) => encoder.line(b'+', text),
            Self::Error(text) => encoder.line(b'-', text),
            Self::Integer(number) => encoder.integer(*number),
            Self::Bulk(bytes) => encoder.bulk(bytes),
            Self::Hello(protocol, id) => encoder.hello(*protocol, *id),
            Self::Decision(decision) => {
                let limits = decision.limits();
                encoder.number(b'*', 6 + i64::from(limits.is_some()));
                encoder.integer(decision.is_allowed().into());
                encoder.integer(decision.remaining());
                encoder.integer(decision.wait_ms());
                encoder.bulk(decision.limit());
                encoder.bulk(decision.reason());
                encoder.bulk(decision.ticket());
                if let Some(limits) = limits {
                    encoder.limits(limits);
                }
            }
            Self::Throttled(numbers) => {
                encoder.number(b'*', 5);
                numbers.iter().for_each(|&number| encoder.integer(number));
            }
        }
    }
}

impl From<Result<CallDecision, CallError>> for Reply {
    fn from(result: Result<CallDecision, CallError>) -> Self {
        result.map_or_else(Self::error, Self::Decision)
    }
}

struct Encoder<'a>(&'a mut Vec<u8>);

impl Encoder<'_> {
    fn hello(&mut self, protocol: Protocol, id: i64) {
        match protocol {
            Protocol::Resp2 => self.line(b'*', "14"),
            Protocol::Resp3 => self.line(b'%', "7"),
        }
        for word in ["server", "weir", "version", REDIS_VERSION, "proto"] {
            self.bulk(word);
        }
        self.integer(protocol as i64);
        self.bulk("id");
        self.integer(id);
        for word in ["mode", "standalone", "role", "master", "modules"] {
            self.bulk(word);
        }
        self.line(b'*', "0");
    }

    #[inline(never)]
    fn limits(&mut self, limits: &[CallLimit]) {
        self.number(b'*', limits.len() as i64);
        for limit in limits {
            self.number(b'*', 4);
            self.bulk(&limit.name);
            for number in [limit.size.into(), limit.remaining, limit.reset_ms] {
                self.integer(number.cast_signed());
            }
        }
    }

    fn integer(&mut self, number: i64) {
        self.number(b':', number);
    }

    fn bulk(&mut self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        if bytes.is_empty() {
            return self.0.extend_from_slice(b"$0\r\n\r\n");
        }
        self.number(b'$', bytes.len().cast_signed() as i64);
        self.0.extend_from_slice(bytes);
        self.0.extend_from_slice(b"\r\n");
    }

    /// Most numbers of a reply have one digit, and then take a single store.
    #[inline(always)]
    fn number(&mut self, marker: u8, number: i64) {
        match u8::try_from(number) {
            Ok(digit @ 0..=9) => self
                .0
                .extend_from_slice(&[marker, b'0' + digit, b'\r', b'\n']),
            _ => self.long_number(marker, number),
        }
    }

    #[inline(never)]
    fn long_number(&mut self, marker: u8, number: i64) {
        self.line(marker, itoa::Buffer::new().format(number));
    }

    fn line(&mut self, marker: u8, text: &str) {
        debug_assert!(!text.contains(['\r', '\n']));
        self.0.push(marker);
        self.0.extend_from_slice(text.as_bytes());
        self.0.extend_from_slice(b"\r\n");
    }
}

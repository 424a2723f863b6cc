//! The state of one connection, and the commands with which clients set it up.

use std::sync::{
    LazyLock,
    atomic::{AtomicI64, Ordering::Relaxed},
};

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use weir_admission::Quoted;
use weir_system::unix_time;

use super::{
    command::{Command, Verb},
    parser::{Oversized, ParseError, Words, parse},
    reply::{Protocol, Reply},
    throttle::Throttle,
};
use crate::api::Api;

const NO_TOKEN: &str = "NOAUTH Authentication required. Use the gate's token as the password.";
const WRONG_TOKEN: &str = "WRONGPASS the password is not the token of this gate";
const NO_TRANSACTIONS: &str =
    "Weir has no transactions; use a plain pipeline, in redis-py `pipeline(transaction=False)`";

/// The state of one connection. A reload passes it to another version of the program, so its names must stay.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Session {
    protocol: Protocol,
    has_sent_token: bool,
    /// True from `MULTI` until `EXEC`. The client would discard the replies to its calls, so none is decided.
    is_in_transaction: bool,
    /// True if the input is not read as commands: until the end of `oversized`, or else for good. A version without
    /// that field thus closes the connection, and never takes the rest of a value for commands.
    #[serde(rename = "is_ended")]
    discards_input: bool,
    oversized: Option<Oversized>,
    /// The connection's number, once a client has asked for it.
    id: Option<i64>,
}

impl Session {
    pub(super) const fn is_trusted(&self, api: &Api) -> bool {
        self.has_sent_token || api.token.is_none()
    }

    /// Returns true if no further command is read.
    pub(super) const fn is_ended(&self) -> bool {
        self.discards_input && !self.is_skipping()
    }

    /// Returns true if the rest of an oversized command has yet to arrive.
    pub(super) const fn is_skipping(&self) -> bool {
        self.oversized.is_some()
    }

    /// Removes the next command from the input. Returns `None` if it is incomplete, or the session has ended.
    pub(super) fn next_command<'a>(
        &mut self,
        api: &Api,
        input: &mut &'a [u8],
    ) -> Option<Command<'a>> {
        if self.discards_input {
            return self.skip(input).map(Command::Done);
        }
        // `redis-cli --pipe` sends an empty line before its last command.
        while let [b'\r' | b'\n', rest @ ..] = input {
            *input = rest;
        }
        match parse(input) {
            Ok((words, rest)) => {
                *input = rest;
                // Most commands are this one, which then needs no conversion of its case.
                if words[0] == b"WEIR.TAKE" && self.is_trusted(api) && !self.is_in_transaction {
                    return Some(Command::Call(Verb::Take, words));
                }
                Some(self.accept(api, words, !rest.is_empty()))
            }
            Err(ParseError::Incomplete) => None,
            Err(ParseError::TooLong) if self.is_trusted(api) => {
                self.discards_input = true;
                self.oversized = Some(Oversized::default());
                self.skip(input).map(Command::Done)
            }
            Err(error) => Some(Command::Done(self.end_with(error))),
        }
    }

    /// Discards the input of an oversized command, and returns its reply once it has ended.
    #[cold]
    fn skip(&mut self, input: &mut &[u8]) -> Option<Reply> {
        match self.oversized.as_mut()?.skip(input) {
            Ok(()) => {
                self.discards_input = false;
                self.oversized = None;
                Some(Reply::error(ParseError::TooLong))
            }
            Err(ParseError::Incomplete) => None,
            Err(error) => Some(self.end_with(error)),
        }
    }

    fn end_with(&mut self, error: ParseError) -> Reply {
        self.discards_input = true;
        self.oversized = None;
        Reply::error(format_args!("Protocol error: {error}"))
    }

    /// Takes the words of the next command, which `is_pipelined` if more input follows it.
    fn accept<'a>(&mut self, api: &Api, words: Words<'a>, is_pipelined: bool) -> Command<'a> {
        let arguments = &words[1..];
        let mut name = SmallVec::<[u8; 16]>::from_slice(words[0]);
        name.make_ascii_uppercase();
        Command::Done(match &name[..] {
            b"HELLO" => self.hello(api, arguments),
            b"AUTH" => match arguments {
                [password] | [_, password] => self.authenticate(api, password),
                _ => Reply::usage("AUTH [USER] TOKEN"),
            },
            b"QUIT" => {
                self.discards_input = true;
                Reply::OK
            }
            b"RESET" => self.reset(arguments),
            _ if !self.is_trusted(api) => Reply::Error(NO_TOKEN.to_owned()),
            name @ (b"MULTI" | b"EXEC" | b"DISCARD") => self.transaction(name, is_pipelined),
            _ if self.is_in_transaction => Reply::error(NO_TRANSACTIONS),
            b"WEIR.TAKE" => return Command::Call(Verb::Take, words),
            b"WEIR.PEEK" => return Command::Call(Verb::Peek, words),
            b"WEIR.SETTLE" => return Command::Call(Verb::Settle, words),
            b"WEIR.CANCEL" => return Command::Call(Verb::Cancel, words),
            b"WEIR.RESET" => return Command::Call(Verb::Reset, words),
            b"DEL" => return Command::Delete(words),
            b"CL.THROTTLE" => match Throttle::parse(&api.counting, arguments) {
                Ok(throttle) => return Command::Throttle(throttle),
                Err(message) => Reply::error(message),
            },
            b"CLIENT" => self.client(arguments),
            name => without_effect(name, arguments),
        })
    }

    /// Begins or ends a transaction, all of whose commands fail.
    fn transaction(&mut self, name: &[u8], is_pipelined: bool) -> Reply {
        let is_accepted = match name {
            // This client may wait for the reply. After an error it would never end the transaction, and all later
            // calls on its connection would fail.
            b"MULTI" => !is_pipelined,
            b"DISCARD" => self.is_in_transaction,
            _ => false,
        };
        self.is_in_transaction = name == b"MULTI";
        if is_accepted {
            Reply::OK
        } else {
            Reply::error(NO_TRANSACTIONS)
        }
    }

    fn reset(&mut self, arguments: &[&[u8]]) -> Reply {
        if !arguments.is_empty() {
            return Reply::usage("RESET for the connection, or WEIR.RESET for a counter");
        }
        *self = Self {
            id: self.id,
            ..Self::default()
        };
        Reply::Status("RESET")
    }

    fn client(&mut self, arguments: &[&[u8]]) -> Reply {
        match arguments {
            [name] if name.eq_ignore_ascii_case(b"ID") => Reply::Integer(self.id()),
            [name, _, _] if name.eq_ignore_ascii_case(b"SETINFO") => Reply::OK,
            [name, _] if name.eq_ignore_ascii_case(b"SETNAME") => Reply::OK,
            _ => Reply::error(
                "unknown subcommand; Weir serves CLIENT ID, CLIENT SETINFO and CLIENT SETNAME",
            ),
        }
    }

    fn id(&mut self) -> i64 {
        /// Begins at the time in microseconds, and so above the ids of the connections that a reload passes on.
        static NEXT: LazyLock<AtomicI64> =
            LazyLock::new(|| AtomicI64::new(unix_time().as_micros().try_into().unwrap_or(1)));
        *self.id.get_or_insert_with(|| NEXT.fetch_add(1, Relaxed))
    }

    fn hello(&mut self, api: &Api, arguments: &[&[u8]]) -> Reply {
        let (protocol, mut options) = match arguments {
            [] => (self.protocol, arguments),
            [b"2", options @ ..] => (Protocol::Resp2, options),
            [b"3", options @ ..] => (Protocol::Resp3, options),
            _ => {
                return Reply::Error("NOPROTO unsupported protocol version; use 2 or 3".to_owned());
            }
        };
        while let [name, values @ ..] = options {
            options = match (&name.to_ascii_uppercase()[..], values) {
                (b"AUTH", [_, password, rest @ ..]) => match self.authenticate(api, password) {
                    error @ Reply::Error(_) => return error,
                    _ => rest,
                },
                (b"SETNAME", [_, rest @ ..]) => rest,
                _ => return Reply::usage("HELLO [VERSION [AUTH USER TOKEN] [SETNAME NAME]]"),
            };
        }
        if !self.is_trusted(api) {
            return Reply::Error(NO_TOKEN.to_owned());
        }
        self.protocol = protocol;
        Reply::Hello(protocol, self.id())
    }

    /// A gate without a token accepts any password, so that applications can get theirs first.
    fn authenticate(&mut self, api: &Api, password: &[u8]) -> Reply {
        match &api.token {
            Some(token) if token.accepts(password) => self.has_sent_token = true,
            Some(_) => return Reply::Error(WRONG_TOKEN.to_owned()),
            None => {}
        }
        Reply::OK
    }
}

/// Returns the reply to a command that changes nothing. Its `name` is in upper case.
fn without_effect(name: &[u8], arguments: &[&[u8]]) -> Reply {
    match (name, arguments) {
        (b"PING", []) => Reply::Status("PONG"),
        (b"PING" | b"ECHO", [message]) => Reply::Bulk(message.to_vec()),
        (b"PING", _) => Reply::usage("PING [MESSAGE]"),
        (b"ECHO", _) => Reply::usage("ECHO MESSAGE"),
        (b"UNWATCH", []) => Reply::OK,
        (b"UNWATCH", _) => Reply::usage("UNWATCH"),
        (b"INFO", _) => Reply::info(),
        (b"SELECT", [b"0"]) => Reply::OK,
        (b"SELECT", _) => Reply::error("Weir has only the database 0"),
        (b"EVAL" | b"EVALSHA" | b"SCRIPT", _) => Reply::error(
            "Weir runs no scripts; put the limit into the requests file, and call WEIR.TAKE",
        ),
        _ => Reply::error(format_args!(
            "unknown command {}; Weir serves WEIR.TAKE, WEIR.PEEK, WEIR.SETTLE, WEIR.CANCEL, WEIR.RESET, CL.THROTTLE and DEL",
            Quoted::new(name)
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_session_of_an_earlier_release_is_read() {
        let stored = r#"{"protocol":"Resp3","has_sent_token":true,"is_in_transaction":false,"is_ended":false}"#;
        let session: Session = serde_json::from_str(stored).unwrap();
        assert!(session.has_sent_token && !session.is_ended() && !session.is_skipping());
    }
}

//! The state of one connection, and the commands with which clients set it up.

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use weir_admission::Quoted;

use super::{
    command::{Command, Verb},
    parser::{ParseError, Words, parse},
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
    /// True if the client has gone on after `MULTI` without reading its error. It will discard all replies until `EXEC`.
    is_in_transaction: bool,
    /// True if no further command is read.
    pub(super) is_ended: bool,
}

impl Session {
    pub(super) const fn is_trusted(&self, api: &Api) -> bool {
        self.has_sent_token || api.token.is_none()
    }

    /// Removes the next command from the input. Returns `None` if it is incomplete, or the session has ended.
    pub(super) fn next_command<'a>(
        &mut self,
        api: &Api,
        input: &mut &'a [u8],
    ) -> Option<Command<'a>> {
        match parse(input) {
            _ if self.is_ended => None,
            Ok((words, rest)) => {
                *input = rest;
                Some(self.accept(api, words, !rest.is_empty()))
            }
            Err(ParseError::Incomplete) => None,
            Err(error) => {
                self.is_ended = true;
                Some(Command::Done(Reply::error(format_args!(
                    "Protocol error: {error}"
                ))))
            }
        }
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
                self.is_ended = true;
                Reply::OK
            }
            _ if !self.is_trusted(api) => Reply::Error(NO_TOKEN.to_owned()),
            name @ (b"MULTI" | b"EXEC" | b"DISCARD") => {
                self.is_in_transaction = name == b"MULTI" && is_pipelined;
                Reply::error(NO_TRANSACTIONS)
            }
            _ if self.is_in_transaction => Reply::error(NO_TRANSACTIONS),
            b"WEIR.TAKE" => return Command::Call(Verb::Take, words),
            b"WEIR.PEEK" => return Command::Call(Verb::Peek, words),
            b"WEIR.SETTLE" => return Command::Call(Verb::Settle, words),
            b"WEIR.CANCEL" => return Command::Call(Verb::Cancel, words),
            b"CL.THROTTLE" => match Throttle::parse(&api.counting, arguments) {
                Ok(throttle) => return Command::Throttle(throttle),
                Err(message) => Reply::error(message),
            },
            name => without_effect(name, arguments),
        })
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
        Reply::Hello(protocol)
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
        (b"PING", [message]) => Reply::Bulk(message.to_vec()),
        (b"PING", _) => Reply::usage("PING [MESSAGE]"),
        (b"INFO", _) => Reply::info(),
        (b"SELECT", [b"0"]) => Reply::OK,
        (b"SELECT", _) => Reply::error("Weir has only the database 0"),
        (b"CLIENT", [setting, _, _]) if setting.eq_ignore_ascii_case(b"SETINFO") => Reply::OK,
        (b"CLIENT", [setting, _]) if setting.eq_ignore_ascii_case(b"SETNAME") => Reply::OK,
        (b"CLIENT", _) => {
            Reply::error("unknown subcommand; Weir serves CLIENT SETINFO and CLIENT SETNAME")
        }
        (b"EVAL" | b"EVALSHA" | b"SCRIPT", _) => Reply::error(
            "Weir runs no scripts; put the limit into the requests file, and call WEIR.TAKE",
        ),
        _ => Reply::error(format_args!(
            "unknown command {}; Weir serves WEIR.TAKE, WEIR.PEEK, WEIR.SETTLE, WEIR.CANCEL and CL.THROTTLE",
            Quoted::new(name)
        )),
    }
}

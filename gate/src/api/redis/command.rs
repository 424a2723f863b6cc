//! The commands that reach counters.

use super::{parser::Words, reply::Reply, throttle::Throttle};
use crate::api::Api;

/// A command that a session has accepted.
pub(super) enum Command<'a> {
    /// The session has dealt with it.
    Done(Reply),
    /// A call with all its words.
    Call(Verb, Words<'a>),
    Throttle(Throttle),
}

#[derive(Clone, Copy)]
pub(super) enum Verb {
    Take,
    Peek,
    Settle,
    Cancel,
}

impl Command<'_> {
    pub(super) async fn run(self, api: &Api) -> Reply {
        let (verb, words) = match self {
            Self::Done(reply) => return reply,
            Self::Throttle(throttle) => return throttle.run(&api.counting).await,
            Self::Call(verb, ref words) => (verb, words),
        };
        let ([[_, target], fields @ ..], []) = words.as_chunks() else {
            return Reply::usage(verb.form());
        };
        let gateway = &api.gateway;
        Reply::from(match verb {
            Verb::Take => gateway.take(target, fields).await,
            // Boxed, so that the common future stays small.
            Verb::Peek => Box::pin(gateway.peek(target, fields)).await,
            Verb::Settle => gateway.admission().settle(target, fields),
            Verb::Cancel => gateway.admission().cancel(target, fields),
        })
    }
}

impl Verb {
    const fn form(self) -> &'static str {
        match self {
            Self::Take => "WEIR.TAKE ACTION [FIELD VALUE]...",
            Self::Peek => "WEIR.PEEK ACTION [FIELD VALUE]...",
            Self::Settle => "WEIR.SETTLE TICKET [tokens N]",
            Self::Cancel => "WEIR.CANCEL TICKET",
        }
    }
}

//! The commands that reach counters.

use weir_admission::may_leave_state;
use weir_counting::Pipeline;

use super::{
    parser::Words,
    reply::Reply,
    throttle::{self, Throttle},
};
use crate::api::Api;

/// A command that a session has accepted.
pub(super) enum Command<'a> {
    /// The session has dealt with it.
    Done(Reply),
    /// A call with all its words.
    Call(Verb, Words<'a>),
    Throttle(Throttle),
    /// `DEL` with all its words.
    Delete(Words<'a>),
}

#[derive(Clone, Copy)]
pub(super) enum Verb {
    Take,
    Peek,
    Settle,
    Cancel,
    Reset,
}

impl Command<'_> {
    pub(super) async fn run(self, api: &Api, pipeline: &Pipeline) -> Reply {
        let (verb, words) = match self {
            Self::Done(reply) => return reply,
            Self::Throttle(throttle) => return throttle.run(&api.counting).await,
            Self::Delete(ref words) => {
                return Box::pin(throttle::delete(&api.counting, &words[1..])).await;
            }
            Self::Call(verb, ref words) => (verb, words),
        };
        let ([[_, target], fields @ ..], []) = words.as_chunks() else {
            return Reply::usage(verb.form());
        };
        if matches!(verb, Verb::Peek | Verb::Reset) {
            // An earlier call may hold hits that it will give back, or may have to charge again.
            Box::pin(pipeline.barrier()).await;
        }
        let gateway = &api.gateway;
        Reply::from(match verb {
            Verb::Take if !may_leave_state(fields) => {
                gateway.take(target, fields, Some(pipeline)).await
            }
            // Boxed, so that the common future stays small.
            Verb::Take => Box::pin(api.take(target, fields, Some(pipeline))).await,
            Verb::Peek => Box::pin(gateway.peek(target, fields)).await,
            Verb::Settle => Box::pin(api.settle(target, fields)).await,
            Verb::Cancel => Box::pin(api.cancel(target, fields)).await,
            Verb::Reset => {
                let reset = Box::pin(api.reset(target, fields)).await;
                return reset.map_or_else(Reply::error, |limits| Reply::Integer(limits.into()));
            }
        })
    }
}

impl Verb {
    const fn form(self) -> &'static str {
        match self {
            Self::Take => "WEIR.TAKE ACTION [FIELD VALUE]...",
            Self::Peek => "WEIR.PEEK ACTION [FIELD VALUE]...",
            Self::Settle => "WEIR.SETTLE TICKET [tokens N] [cost N]",
            Self::Cancel => "WEIR.CANCEL TICKET",
            Self::Reset => "WEIR.RESET ACTION [FIELD VALUE]...",
        }
    }
}

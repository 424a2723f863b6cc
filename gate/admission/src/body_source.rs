//! The way in which limits get the body of a request.

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use http::StatusCode;

use crate::{
    reason::Reason,
    refusal::{Refusal, RefusalContent},
};

/// The body of a request, which is read only if a limit needs it.
pub trait BodySource {
    /// Returns the whole body. The service still gets it afterwards, also after [`Unread::NoRoom`].
    fn read(&mut self) -> LocalBoxFuture<'_, Result<Bytes, Unread>>;

    /// Takes the hash of a field by which a limit counts, for the access log.
    fn note_value(&mut self, part: String, hash: Option<String>);
}

/// The reason why the gate does not have a whole body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    /// It exceeds `max_body`.
    TooLarge,
    /// Its framing is broken, or the client has left.
    Incomplete,
    /// The gate holds `max_buffered`.
    NoRoom,
    /// Another proxy has it, and has sent only a subrequest.
    Elsewhere,
}

impl Unread {
    pub(crate) fn refusal(self) -> Refusal {
        let (status, reason, detail) = match self {
            Self::TooLarge => {
                return Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, Reason::BodyTooLarge);
            }
            Self::Incomplete => (
                StatusCode::BAD_REQUEST,
                Reason::Malformed,
                "the body is malformed or incomplete",
            ),
            Self::NoRoom => (
                StatusCode::SERVICE_UNAVAILABLE,
                Reason::NoMemory,
                "the gate has no room for the body",
            ),
            Self::Elsewhere => (
                StatusCode::FORBIDDEN,
                Reason::NoBody,
                "a limit of this route reads the body, which a subrequest lacks",
            ),
        };
        let refusal = Refusal {
            content: Some(Box::new(RefusalContent::Detail(detail.to_owned()))),
            ..Refusal::new(status, reason)
        };
        match self {
            Self::NoRoom => refusal.with(http::header::RETRY_AFTER, 1),
            _ => refusal,
        }
    }
}

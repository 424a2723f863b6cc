//! The causes for which a request ends before its response is complete.

use weir_admission::Reason;

/// The cause of an early end. A refusal is none, since it is a complete response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The request's body exceeded `max_body` after the response had begun.
    BodyTooLarge,
    /// The service ended its connection or its stream.
    Broken,
    /// The client left.
    Cancelled,
    /// The client sent or read no more of a body.
    ClientStalled,
    /// The connection had to make room for a new one, or for other bodies.
    Evicted,
    /// A connection or a long-lived stream carried nothing.
    Idle,
    /// The client broke the rules of its protocol.
    ProtocolError,
    /// The service sent no more of its body.
    ServiceStalled,
    /// The gate stopped, and the time for the last requests passed.
    Stopped,
}

impl Cause {
    pub(crate) const fn reason(self) -> Reason {
        match self {
            Self::BodyTooLarge => Reason::BodyTooLarge,
            Self::Broken => Reason::Broken,
            Self::Cancelled => Reason::Cancelled,
            Self::ClientStalled => Reason::ClientStalled,
            Self::Evicted => Reason::Evicted,
            Self::Idle => Reason::Idle,
            Self::ProtocolError => Reason::ProtocolError,
            Self::ServiceStalled => Reason::ServiceStalled,
            Self::Stopped => Reason::Stopped,
        }
    }

    /// Returns the status for the log if no response has begun. 499 is the one of nginx.
    pub(crate) const fn status(self) -> u16 {
        match self {
            Self::ProtocolError => 400,
            Self::ClientStalled | Self::Evicted | Self::Idle => 408,
            Self::BodyTooLarge => 413,
            Self::Cancelled => 499,
            Self::Broken => 502,
            Self::Stopped => 503,
            Self::ServiceStalled => 504,
        }
    }
}

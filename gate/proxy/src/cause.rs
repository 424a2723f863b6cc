//! The causes for which a request ends before its response is complete.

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
    /// The labels in metrics and logs, in the order of the variants.
    pub(crate) const REASONS: [&str; 9] = [
        "body_too_large",
        "broken",
        "cancelled",
        "client_stalled",
        "evicted",
        "idle",
        "protocol_error",
        "service_stalled",
        "stopped",
    ];

    pub(crate) const fn reason(self) -> &'static str {
        Self::REASONS[self as usize]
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

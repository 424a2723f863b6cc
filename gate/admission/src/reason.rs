//! The reasons for which a request or a call is refused, fails or is cut off.

/// A way in which a request ends without the whole response that it asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortfall {
    /// The gate did not let it pass.
    Refused,
    /// It passed, but got no response from the service.
    Failed,
    /// Its response ended after the head and before the end.
    CutOff,
}

impl Shortfall {
    /// The number of variants.
    pub const COUNT: usize = Self::CutOff as usize + 1;

    /// Returns its possible reasons, whose metrics begin at zero.
    pub fn reasons(self) -> impl Iterator<Item = Reason> {
        Reason::ALL
            .iter()
            .copied()
            .filter(move |reason| reason.explains(self))
    }
}

/// Defines [`Reason`] from one table, so that no list of reasons can lack one.
macro_rules! reasons {
    ($($name:ident: $label:literal, [$($shortfall:ident),*];)*) => {
        /// The value of `reason` in metrics, logs and the replies to calls.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $(#[doc = concat!("The reason `", $label, "`.")] $name,)*
        }

        impl Reason {
            /// All reasons, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the name that users see, which must never change.
            #[must_use]
            pub const fn label(self) -> &'static str {
                match self {
                    $(Self::$name => $label,)*
                }
            }

            /// Returns true if a request can end in this way for this reason.
            #[must_use]
            pub fn explains(self, shortfall: Shortfall) -> bool {
                match self {
                    $(Self::$name => [$(Shortfall::$shortfall),*].contains(&shortfall),)*
                }
            }
        }
    };
}

// Reasons without a shortfall occur only in the calls of applications.
reasons! {
    AddressNotAllowed: "address_not_allowed", [Refused];
    AmbiguousPath: "ambiguous_path", [Refused];
    Banned: "banned", [Refused];
    BodyTooLarge: "body_too_large", [Refused, CutOff];
    Broken: "broken", [Failed, CutOff];
    Cancelled: "cancelled", [Failed, CutOff];
    ClientStalled: "client_stalled", [Failed, CutOff];
    Evicted: "evicted", [Failed, CutOff];
    FixedResponse: "fixed_response", [Refused];
    HeadersTooLarge: "headers_too_large", [Refused];
    Idle: "idle", [Failed, CutOff];
    InvalidBody: "invalid_body", [Refused];
    IssuerUnavailable: "issuer_unavailable", [Refused];
    LimitUnavailable: "limit_unavailable", [Refused];
    Malformed: "malformed", [Refused];
    Method: "method", [Refused];
    MissingScope: "missing_scope", [Refused];
    NoBody: "no_body", [Refused];
    NoConnection: "no_connection", [Refused];
    NoCredential: "no_credential", [Refused];
    NoEndpoint: "no_endpoint", [Refused];
    NoMemory: "no_memory", [Refused];
    NoPolicy: "no_policy", [Refused];
    NoRoute: "no_route", [Refused];
    NoSecret: "no_secret", [Refused];
    Origin: "origin", [Refused];
    OverLimit: "over_limit", [Refused];
    ProtocolError: "protocol_error", [Failed, CutOff];
    RepeatedValue: "repeated_value", [Refused];
    ServiceStalled: "service_stalled", [CutOff];
    Stopped: "stopped", [Failed, CutOff];
    Suspended: "suspended", [Refused];
    Throttled: "throttled", [Refused];
    Timeout: "timeout", [Failed];
    TooLarge: "too_large", [];
    TooManyKeys: "too_many_keys", [Refused];
    TooManyPreflights: "too_many_preflights", [Refused];
    TooManyTickets: "too_many_tickets", [];
    TooManyWaiting: "too_many_waiting", [Refused];
    UnknownTicket: "unknown_ticket", [];
    Unprocessed: "unprocessed", [Failed];
    Unreachable: "unreachable", [Failed];
    UriTooLong: "uri_too_long", [Refused];
    WrongCredential: "wrong_credential", [Refused];
}

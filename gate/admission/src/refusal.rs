//! The refusal of a request.

use std::sync::Arc;

use http::{HeaderName, HeaderValue, StatusCode};

use crate::{
    identity::{Identity, plan},
    reason::Reason,
};

/// A refused request. The proxy writes the answer.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// A status from 400 to 499, or 503.
    pub status: StatusCode,
    /// The reason in metrics and logs.
    pub reason: Reason,
    /// The name of the limit that refused.
    pub limit: Option<Arc<str>>,
    /// The client, if it was authenticated.
    pub identity: Option<Arc<Identity>>,
    /// True if the client was accepted without a credential.
    pub is_anonymous: bool,
    /// Headers for the answer: `WWW-Authenticate`, `Retry-After`, and those of `limit_headers`.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// The content, if status and limit do not tell all.
    pub content: Option<Box<RefusalContent>>,
    /// The limits in shadow mode that would have refused too.
    pub shadow_limits: Vec<Arc<str>>,
}

/// The content of a refusal.
#[derive(Clone, Debug)]
pub enum RefusalContent {
    /// The cause in words, for the gate's usual body.
    Detail(String),
    /// A whole body with its media type.
    Body(HeaderValue, String),
}

impl Refusal {
    /// The refusal of a client outside its route's `from`.
    pub const OUTSIDER: Self = Self::new(StatusCode::FORBIDDEN, Reason::AddressNotAllowed);

    /// The refusal of a suspended customer.
    pub(crate) const SUSPENDED: Self = Self::new(StatusCode::FORBIDDEN, Reason::Suspended);

    pub(crate) const fn new(status: StatusCode, reason: Reason) -> Self {
        Self {
            status,
            reason,
            limit: None,
            identity: None,
            is_anonymous: false,
            headers: Vec::new(),
            content: None,
            shadow_limits: Vec::new(),
        }
    }

    /// Returns the client's plan, which an anonymous client has too.
    #[must_use]
    pub fn plan(&self) -> Option<&str> {
        plan(self.identity.as_deref(), self.is_anonymous)
    }

    /// Adds a header, unless the value is invalid.
    pub(crate) fn with(mut self, name: HeaderName, value: impl TryInto<HeaderValue>) -> Self {
        self.headers
            .extend(value.try_into().map(|value| (name, value)));
        self
    }
}

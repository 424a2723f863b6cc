//! The reasons for a failed authentication.

use std::sync::Arc;

use crate::{identity::Identity, jwt::TokenError};

/// The reason why a client may not use a route.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denial {
    #[error("the request has no credential")]
    NoCredential,
    #[error("the credential is repeated")]
    Repeated,
    #[error("the API key is unknown or revoked")]
    UnknownApiKey,
    #[error("the API key has expired")]
    ExpiredApiKey,
    #[error("the route does not accept a credential of this form")]
    OtherForm,
    #[error("the route does not accept customers of this [[auth]]")]
    OtherEntry,
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("the scope {scope} is missing")]
    Scope {
        scope: String,
        identity: Arc<Identity>,
    },
}

impl Denial {
    /// Returns true if the credential may be meant for another entry.
    pub(crate) const fn is_foreign(&self) -> bool {
        use TokenError::{Malformed, OtherAudience, OtherIssuer};
        matches!(
            self,
            Self::UnknownApiKey | Self::Token(Malformed | OtherIssuer | OtherAudience)
        )
    }
}

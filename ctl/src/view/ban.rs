//! A ban, as `weir bans`, `weir unban` and `weir explain` show it.

use std::fmt;

use serde::Serialize;
use weir_proto::admin::v1;

use crate::{number::span, table::printable};

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Ban {
    pub(crate) prefix: String,
    pub(crate) origin: String,
    pub(crate) reason: String,
    pub(crate) left_ms: u64,
    /// Its end, in milliseconds since 1970.
    pub(crate) ends_at_ms: u64,
    /// The entry because of which the answering node ignores it; left out if the node enforces it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protected_by: Option<String>,
}

impl From<v1::Ban> for Ban {
    fn from(ban: v1::Ban) -> Self {
        Self {
            prefix: ban.prefix,
            origin: ban.origin,
            reason: ban.reason,
            left_ms: ban.left_ms,
            ends_at_ms: ban.ends_at_ms,
            protected_by: ban.protected_by,
        }
    }
}

impl fmt::Display for Ban {
    /// Formats it as `198.51.100.0/24 by edge-1, 59 min left: scanner`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = printable(&self.origin);
        write!(
            f,
            "{} by {origin}, {} left",
            self.prefix,
            span(self.left_ms)
        )?;
        match self.reason.as_str() {
            "" => Ok(()),
            reason => write!(f, ": {}", printable(reason)),
        }
    }
}

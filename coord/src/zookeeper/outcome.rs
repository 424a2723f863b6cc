//! The meaning of an error for a write: refused for certain, or unknown.
//!
//! A connection that goes silent ends in `Error::Custom` instead of `ConnectionLoss`, a request of
//! an expired session may have been applied before, and a request made while disconnected is sent
//! later. So only the server's own refusal proves that a write was not applied.

use zookeeper_client::{Error, MultiWriteError};

/// The server's code for an ephemeral znode in a local session, which cannot have one. The library
/// does not have this code.
pub(super) const LOCAL_SESSION: i32 = -120;

/// Formats an error, with the setting to change if there is one.
pub(crate) fn explain(error: &Error) -> String {
    let advice = match error {
        Error::QuotaExceeded => "raise it with `setquota`, or remove it with `delquota`",
        Error::UnexpectedErrorCode(LOCAL_SESSION) => {
            return "the servers create local sessions, which have no ephemeral znodes: set \
                    `localSessionsUpgradingEnabled=true` in their configuration"
                .to_owned();
        }
        Error::NoAuth => {
            "the secret differs, or `[zookeeper] auth` does; check them, and the znode's ACL with `getAcl`"
        }
        Error::InvalidAcl => "the servers have no identity for this host: check `[zookeeper] auth`",
        Error::Unimplemented => "ZooKeeper 3.6 or later is needed",
        error => return error.to_string(),
    };
    format!("{error}: {advice}")
}

/// The latest reported failure, so that a repeated one is reported only once.
#[derive(Debug, Default)]
pub(crate) struct FailureLog(Option<String>);

impl FailureLog {
    /// Returns true if this failure differs from the latest one.
    pub(crate) fn is_new(&mut self, failure: String) -> bool {
        let is_new = self.0.as_ref() != Some(&failure);
        self.0 = Some(failure);
        is_new
    }

    /// Forgets the latest failure, after a success.
    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }
}

/// Returns true if the server refused the request, which therefore will never be applied.
pub(crate) fn is_definite_no(error: &Error) -> bool {
    matches!(
        error,
        Error::NoNode
            | Error::NoAuth
            | Error::BadVersion
            | Error::NodeExists
            | Error::NotEmpty
            | Error::NoChildrenForEphemerals
            | Error::InvalidAcl
            | Error::QuotaExceeded
            | Error::UnexpectedErrorCode(LOCAL_SESSION)
            | Error::BadArguments(_)
    )
}

/// The result of a transaction that did not succeed for certain.
#[derive(Debug)]
pub(super) enum Failure {
    /// The server refused it because of the operation at this index. Nothing was applied.
    Refused {
        /// Index of the refused operation, from 0.
        index: usize,
        /// The reason.
        reason: Error,
    },
    /// It may have been applied, or may still be.
    Unknown(Error),
}

impl From<MultiWriteError> for Failure {
    fn from(error: MultiWriteError) -> Self {
        match error {
            MultiWriteError::OperationFailed { index, source } if is_definite_no(&source) => {
                Self::Refused {
                    index,
                    reason: source,
                }
            }
            MultiWriteError::OperationFailed { source, .. }
            | MultiWriteError::RequestFailed { source } => Self::Unknown(source),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_servers_refusal_proves_that_a_write_was_not_applied() {
        for refusal in [
            Error::BadVersion,
            Error::QuotaExceeded,
            Error::UnexpectedErrorCode(LOCAL_SESSION),
        ] {
            assert!(is_definite_no(&refusal), "{refusal}");
        }
        for unknown in [
            Error::ConnectionLoss,
            Error::SessionExpired,
            Error::SessionMoved,
            Error::Timeout,
            Error::ClientClosed,
            Error::UnexpectedErrorCode(-1),
            Error::RuntimeInconsistent,
        ] {
            assert!(!is_definite_no(&unknown), "{unknown}");
            let failure = MultiWriteError::RequestFailed { source: unknown }.into();
            assert!(matches!(failure, Failure::Unknown(_)));
        }
    }
}

//! Errors of messages from the network.

use thiserror::Error;
use uuid::Uuid;
use weir_model::NodeId;

/// An invalid message, which no correct peer sends. Each error names the field as a path in the
/// `.proto` files.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WireError {
    /// A required field is missing.
    #[error("{field} is missing")]
    Missing {
        /// The field.
        field: &'static str,
    },
    /// An identity has the wrong length.
    #[error("{field} is an identity of {found} bytes, expected 16")]
    Identity {
        /// The field.
        field: &'static str,
        /// Its length in bytes.
        found: usize,
    },
    /// An amount exceeds the bound of its type.
    #[error("{field} is {found}, expected at most {most}")]
    TooLarge {
        /// The field.
        field: &'static str,
        /// The value.
        found: u64,
        /// The bound.
        most: u64,
    },
    /// A list exceeds its bound.
    #[error("{field} has {found} rows, expected at most {most}")]
    TooMany {
        /// The field.
        field: &'static str,
        /// Its length.
        found: usize,
        /// The bound.
        most: usize,
    },
    /// A difference refers to a message that was never sent on this stream.
    #[error("{field} refers to a message that was never sent on this stream")]
    UnknownBase {
        /// The field.
        field: &'static str,
    },
    /// Columns differ in length, a row does not exist, or a number is out of range.
    #[error("{field} does not match the earlier messages of this stream")]
    Inconsistent {
        /// The field.
        field: &'static str,
    },
    /// An address has the wrong length, a prefix is longer than its address, or bits after the
    /// prefix are set.
    #[error("{field} has a key that is not an address prefix")]
    Prefix {
        /// The field.
        field: &'static str,
    },
    /// A value has not the form that its field requires.
    #[error("{field} is invalid, expected {expected}")]
    Invalid {
        /// The field.
        field: &'static str,
        /// The form.
        expected: &'static str,
    },
    /// A list contains a limit twice.
    #[error("{field} names limit {limit:016x} twice, expected each limit once")]
    Repeated {
        /// The field.
        field: &'static str,
        /// The limit's identity.
        limit: u64,
    },
}

/// Parses an identity.
pub(crate) fn node_id(field: &'static str, bytes: &[u8]) -> Result<NodeId, WireError> {
    let bytes = <[u8; 16]>::try_from(bytes).map_err(|_| WireError::Identity {
        field,
        found: bytes.len(),
    })?;
    Ok(NodeId(Uuid::from_bytes(bytes)))
}

/// Returns the value of a required field.
pub(crate) fn required<T>(field: &'static str, value: Option<T>) -> Result<T, WireError> {
    value.ok_or(WireError::Missing { field })
}

/// Returns a number if it is at most `most`.
pub(crate) fn at_most(field: &'static str, found: u64, most: u64) -> Result<u64, WireError> {
    if found <= most {
        Ok(found)
    } else {
        Err(WireError::TooLarge { field, found, most })
    }
}

//! The bounds of requests about bans, and the prefixes that gates receive.

use std::net::IpAddr;

use thiserror::Error;
use weir_model::{ban::banned_prefix, prefix::Prefix, regions::is_region_name};

use crate::{WireError, gate::v1::FeedBan};

/// Maximum number of a fleet's own bans. Further ones are refused, and so are the copies of other regions' bans once the
/// store has this number in all.
pub const MAX_FLEET_BANS: usize = 100_000;
/// Maximum number of entries in a request, which is the capacity of the store. A larger one is refused.
pub const MAX_BANS: usize = 131_072;
/// Maximum size of an origin or a reason. A longer one is refused.
pub const MAX_LABEL_BYTES: usize = 64;
/// Maximum size of a request: [`MAX_BANS`] entries with the longest texts. Set it as the decoding limit.
pub const MAX_REQUEST_BYTES: usize = 32 << 20;

/// The reason why a text cannot be an origin or a reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LabelError {
    /// It is too long.
    #[error("it has {0} bytes, expected at most {MAX_LABEL_BYTES}")]
    TooLong(usize),
    /// It could disturb a terminal or a log.
    #[error("it has a control character, expected one line of text")]
    Control,
}

/// Checks an origin or a reason.
///
/// # Errors
///
/// See [`LabelError`].
pub fn check_label(label: &str) -> Result<(), LabelError> {
    if label.len() > MAX_LABEL_BYTES {
        return Err(LabelError::TooLong(label.len()));
    }
    match label.chars().any(char::is_control) {
        true => Err(LabelError::Control),
        false => Ok(()),
    }
}

/// Returns the region and the rest of an origin that has the form in which a world lists them, such as `eu/edge-3`.
#[must_use]
pub fn split_listed_origin(origin: &str) -> Option<(&str, &str)> {
    let parts = origin.split_once('/');
    parts.filter(|(region, rest)| is_region_name(region) && check_label(rest).is_ok())
}

impl FeedBan {
    /// Creates the message for a prefix that is banned until `ends_at_ms`.
    #[must_use]
    pub fn new(prefix: Prefix, ends_at_ms: u64) -> Self {
        Self {
            address: match prefix.address() {
                IpAddr::V4(address) => address.octets().into(),
                IpAddr::V6(address) => address.octets().into(),
            },
            length: prefix.length().into(),
            ends_at_ms,
        }
    }

    /// Returns the banned prefix.
    ///
    /// # Errors
    ///
    /// [`WireError::Prefix`] if the message has no prefix that can be banned.
    pub fn prefix(&self) -> Result<Prefix, WireError> {
        let bytes = self.address.as_slice();
        let address = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        let address = address.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
        let parts = address.ok().zip(u8::try_from(self.length).ok());
        let prefix = parts.and_then(|(address, length)| {
            Prefix::containing(address, length).filter(|prefix| prefix.address() == address)
        });
        prefix
            .filter(|prefix| banned_prefix(*prefix) == Ok(*prefix))
            .ok_or(WireError::Prefix { field: "FeedBan" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_one_short_line() {
        assert_eq!(check_label(&"é".repeat(32)), Ok(()));
        assert_eq!(check_label(&"é".repeat(33)), Err(LabelError::TooLong(66)));
        for label in ["a\nb", "\x1b[2J", "\u{9b}"] {
            assert_eq!(check_label(label), Err(LabelError::Control));
        }
    }

    #[test]
    fn only_prefixes_that_can_be_banned_are_accepted() {
        for (text, is_accepted) in [
            ("198.51.100.7", true),
            ("2001:db8::/48", true),
            ("10.0.0.0/8", false),
            ("2001:db8::7", false),
        ] {
            let prefix = text.parse().unwrap();
            let received = FeedBan::new(prefix, 1).prefix().ok();
            assert_eq!(received, is_accepted.then_some(prefix), "{text}");
        }
        for (address, length) in [(vec![1, 2, 3], 24), (vec![1; 4], 24), (vec![1; 4], 288)] {
            let ban = FeedBan {
                address,
                length,
                ends_at_ms: 1,
            };
            assert!(ban.prefix().is_err(), "{ban:?}");
        }
    }
}

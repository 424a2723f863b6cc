//! The names of headers that a worker has read lately.
//!
//! Nearly all messages repeat the same few dozen names. Parsing one takes a pass over its bytes, and an allocation unless
//! the crate `http` knows it.

use std::{cell::RefCell, hash::BuildHasher as _};

use foldhash::fast::FixedState;
use http::HeaderName;

/// Number of names that are kept. A new one replaces that with the same hash.
const SLOTS: usize = 256;
/// The longest name that is kept.
const MAX_BYTES: usize = 64;

/// A name as it was sent, and as it was parsed.
type Slot = Option<(Box<str>, HeaderName)>;

thread_local! {
    static RECENT: RefCell<[Slot; SLOTS]> = const { RefCell::new([const { None }; SLOTS]) };
}

/// Returns the result of [`HeaderName::from_bytes`].
pub(super) fn parse(sent: &str) -> Option<HeaderName> {
    RECENT.with_borrow_mut(|slots| {
        let slot = &mut slots[FixedState::default().hash_one(sent) as usize % SLOTS];
        if let Some((spelling, name)) = slot
            && **spelling == *sent
        {
            return Some(name.clone());
        }
        let name = HeaderName::from_bytes(sent.as_bytes()).ok()?;
        if sent.len() <= MAX_BYTES {
            *slot = Some((sent.into(), name.clone()));
        }
        Some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_parsed_alike_whatever_came_before() {
        for seed in 0..20_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let pieces = [
                "Host",
                "host",
                "x",
                "X",
                "-",
                "_",
                " ",
                "é",
                "0123456789abcdefghijklmnopqrstuv",
            ];
            let sent =
                String::from_iter((0..random.usize(..5)).filter_map(|_| random.choice(pieces)));
            assert_eq!(parse(&sent), sent.parse().ok(), "seed {seed}: {sent}");
        }
    }
}

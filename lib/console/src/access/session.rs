//! Sessions for browsers, which cannot send the access token with each request.
//!
//! The cookie does not contain the token, because browsers send cookies to every port of a host, including
//! other programs. It contains a random number that is only valid for the console of this process, until it
//! ends.

use axum::http::{HeaderMap, header};
use tracing::error;
use weir_system::random_number;

use super::secret::Secret;

/// The name of the cookie.
pub(super) const COOKIE: &str = "weir-session";

/// The cookie's value for this process; `None` if no random number was available, and then nobody can
/// log in.
#[derive(Debug)]
pub(super) struct Session(Option<(String, Secret)>);

impl Session {
    pub(super) fn begin() -> Self {
        match random_number() {
            Ok(number) => {
                let number = format!("{number:032x}");
                let secret = Secret::new(&number);
                Self(Some((number, secret)))
            }
            Err(error) => {
                error!(%error, "cannot create sessions, so nobody can log in to the console: no random numbers");
                Self(None)
            }
        }
    }

    pub(super) fn has_cookie(&self, headers: &HeaderMap) -> bool {
        let Some((_, secret)) = &self.0 else {
            return false;
        };
        let cookies = headers.get_all(header::COOKIE).iter();
        // The cookies of other programs on this host may have any bytes.
        let pairs = cookies.flat_map(|value| value.as_bytes().split(|&byte| byte == b';'));
        let mut pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok());
        pairs.any(|pair| {
            let pair = pair.trim().split_once('=');
            pair.is_some_and(|(name, shown)| name == COOKIE && secret.is(shown))
        })
    }

    /// Returns the cookie that proves the log-in, for private connections only if `is_private`.
    pub(super) fn cookie(&self, is_private: bool) -> Option<String> {
        let (number, _) = self.0.as_ref()?;
        let secure = if is_private { "; Secure" } else { "" };
        Some(format!(
            "{COOKIE}={number}; Path=/; HttpOnly; SameSite=Strict{secure}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: header::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, value.as_bytes().try_into().expect("a header's value"))])
    }

    #[test]
    fn sessions_are_valid_for_one_daemon() {
        let (own, other) = (Session::begin(), Session::begin());
        let cookie = own.cookie(true).expect("random numbers");
        assert!(cookie.ends_with("; Path=/; HttpOnly; SameSite=Strict; Secure"));
        let pair = cookie.split(';').next().expect("a pair");
        let shows =
            |session: &Session, value: &str| session.has_cookie(&headers(header::COOKIE, value));
        assert!(shows(&own, pair));
        assert!(shows(&own, &format!("other=1; {pair}")));
        assert!(shows(&own, &format!("name=Zoë; {pair}")));
        assert!(!shows(&other, pair));
        assert!(!shows(&own, &pair[..pair.len() - 1]));
        assert!(!shows(&own, &format!("{COOKIE}=")));
        assert!(!own.has_cookie(&HeaderMap::new()));
    }
}

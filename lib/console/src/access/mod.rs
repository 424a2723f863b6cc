//! Access to the console: tokens, sessions, and a limit for the rate of requests.

mod guard;
pub(crate) mod login;
mod request_limiter;
mod secret;
mod session;

pub use self::{
    guard::{AccessControl, AccessSettings, limit_request_rate, require_token},
    request_limiter::RequestLimiter,
    secret::{MIN_TOKEN_BYTES, Secret},
};

//! JSON Web Tokens: their rules, and the keys of their issuers.

mod claims;
mod download;
mod fetch;
mod issuer;
mod keys;
mod tls;
mod token;
mod verifier;

pub use self::fetch::check_key_file;
pub(crate) use self::{
    fetch::KeySource,
    issuer::Issuer,
    token::TokenError,
    verifier::{PolicyNames, Verifier},
};

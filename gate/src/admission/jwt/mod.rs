//! JSON Web Tokens: their rules, and the keys of their issuers.

mod fetch;
mod issuer;
mod keys;
mod token;

pub(super) use self::{
    fetch::KeySource,
    issuer::Issuer,
    token::{Token, TokenError},
};

//! Authentication, limits of requests, and the operator's questions about them.

mod api_keys;
mod costs;
mod forward;
mod issuer;
mod jwt;
mod key_sets;
mod limits;
mod places;
mod recipes;
mod several;
mod streams;

//! Authentication, limits of requests, and the operator's questions about them.

mod api_keys;
mod costs;
mod forward;
mod issuer;
mod jwt;
mod limits;
mod several;
mod streams;

//! Authentication, limits of requests, and the operator's questions about them.

mod api_keys;
pub(super) mod blocks;
mod bodies;
mod conditions;
mod costs;
mod forward;
mod full_table;
mod issuer;
mod jwt;
mod key_sets;
mod limits;
mod minimums;
mod per;
mod placeholders;
mod places;
mod plans;
mod recipes;
mod release;
mod responses;
mod several;
mod shadow;
mod site;
mod spellings;
mod streams;
mod usage;

//! Tests of paths and routes.

mod readings;
mod table;

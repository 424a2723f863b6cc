//! Tests of the program `weir-gate`.

mod admission;
mod alone;
mod api;
mod fleet;
mod host_file;
mod operation;
mod proxy;
mod recipes;
mod routing;
mod schema;
mod services;
mod support;
mod throttling;

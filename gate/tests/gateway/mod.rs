//! Tests of the program `weir-gate`.

mod admission;
mod fleet;
mod host_file;
mod operation;
mod proxy;
mod support;
mod throttling;

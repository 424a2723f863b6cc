//! A package that exists for its manifest.
//!
//! To build the unit tests of one library with the product's features, the checks select this package too. Selecting
//! `weir-gate` and `weir-node` themselves would also build their unit tests.
#![forbid(unsafe_code)]

fn main() {}

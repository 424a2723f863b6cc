//! Request limits without input or output: counters with an owner.
//!
//! Time is an argument, and messages to other servers are return values.
#![no_std]

extern crate alloc;

//! Services of the operating system that all of Weir's programs use in the same way.
#![forbid(unsafe_code)]

pub mod durable;
pub mod log_file;
pub mod other_fleet;
pub mod regular_file;
pub mod systemd;

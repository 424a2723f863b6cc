//! Services of the operating system that all of Weir's programs use in the same way.
#![forbid(unsafe_code)]

mod background;
mod boot;
pub mod bounded;
pub mod durable;
pub mod follow;
pub mod locked_file;
pub mod log_file;
pub mod other_fleet;
mod random;
pub mod regular_file;
pub mod rejections;
pub mod saved;
pub mod systemd;
mod wall_clock;

pub use self::{
    background::in_background,
    boot::boot_id,
    random::{random_id, random_number},
    wall_clock::{unix_ms, unix_time},
};

//! The protocol between regions: the source makes [`records`], and each region follows them by rule 25.

pub mod records;
mod state;

pub use state::RegionState;

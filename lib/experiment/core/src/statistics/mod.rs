//! The arithmetic of comparisons. It takes numbers for each group, and knows no metrics or arms.

pub mod corrections;
pub mod distribution;
pub mod estimate;
pub mod histogram;
pub mod mismatch;
pub mod sequential;

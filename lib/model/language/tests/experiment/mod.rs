//! Experiments: the assignment of units, the file, `weir apply --to`, and layers.

mod assignment;
mod file;
mod flags;
mod fleet;
mod layers;
mod rollout;
mod users;

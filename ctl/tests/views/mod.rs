//! The views of the traffic, on a gate alone and on a fleet: the console in a real browser, and the commands.

mod access;
mod alone;
mod endpoints;
mod fleet;
mod scene;

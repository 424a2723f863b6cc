//! Locks for users, with real servers.

mod fixture;
mod kept;
mod known_bugs;
mod mutex;
mod slots;

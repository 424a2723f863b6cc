//! The port for Redis clients.
//!
//! `connection` moves bytes, `parser` finds the words of each command, `session` turns them into a `command`, and
//! `reply` encodes its result.

mod command;
mod connection;
mod parser;
mod reply;
mod session;
mod throttle;

pub(super) use self::connection::connection;

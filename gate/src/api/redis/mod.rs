//! The port for Redis clients.
//!
//! `connection` moves bytes, `parser` finds the words of each command, `session` turns them into a `command`, and
//! `reply` encodes its result. `port` accepts the connections, and passes them on at a reload.

mod command;
mod connection;
mod parser;
mod port;
mod reply;
mod session;
mod throttle;

pub(crate) use self::port::RedisPort;

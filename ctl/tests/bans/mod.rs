//! `weir ban`, `weir unban` and `weir bans`: with a real fleet, and with a mock for rare replies.

mod fleet;
mod mock;
mod replies;
mod usage;

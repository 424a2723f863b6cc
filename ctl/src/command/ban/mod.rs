//! `weir ban`, `weir unban` and `weir bans`.

mod add;
mod change;
mod crowdsec;
mod list;
mod remove;
mod targets;

pub(super) use self::{add::run as add, list::run as list, remove::run as remove};

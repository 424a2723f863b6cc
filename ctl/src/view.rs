//! The output of `--json`: the daemon's replies, with names that scripts rely on.

mod ban;
mod basic;
mod changes;
mod explained;
mod fleet;
mod health;
mod limits;
mod lists;
mod nodes;
mod overview;
pub(crate) mod problems;
pub(crate) mod rejected;
mod requests;
mod routes;
mod security;
mod status;
pub(crate) mod usage;

pub(crate) use ban::Ban;
pub(crate) use basic::{Key, Node, UNKNOWN};
pub(crate) use changes::{Applied, Change, Entry};
pub(crate) use explained::{
    Dropped, Explained, ExplainedExperiment, ExplainedLimit, KnownSource, PastMinute,
};
pub(crate) use fleet::{Author, Confirmed, Drained, History, Removed, Version, Voters};
pub(crate) use limits::{Breakdown, HeavySource, Limit, Limits, Top};
pub(crate) use lists::ListProblems;
pub(crate) use nodes::{NodeLimit, NodeLimits, Nodes};
pub(crate) use overview::{LimitState, Overview};
pub(crate) use requests::Summary;
pub(crate) use routes::RouteRow;
pub(crate) use status::{HotSource, LimitStatus, Member, Status};
#[cfg(test)]
pub(crate) use {changes::Field, overview::Source, status::ZooKeeper};

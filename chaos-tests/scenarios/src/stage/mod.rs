//! A fleet under traffic: generators, receivers and faults.

mod classes;
mod fault;
mod fault_injector;
pub(crate) mod judge;
mod keys;
mod perform;
pub(crate) mod recording;
pub(crate) mod script;
mod settle;
mod traffic;
mod watch;

pub(crate) use self::{
    classes::ClassReceivers,
    fault::{Fault, Party, Server, TargetHost},
    judge::{FULLY_IN_USE, Judgement, PhaseJudgement, has_settled, judge, usable_rate},
    keys::HotSource,
    perform::{Moment, perform},
    recording::{DaemonSample, Episode, Event, LimitUnderTest, MIN_PACE, Recording, TimelineEvent},
    script::Script,
    settle::Settling,
    traffic::{Packets, Stage},
};

//! Throttles with clocks and waiting tasks, around [`weir_gate_core::throttle`].

mod completion;
mod metrics;
mod report;
mod service;
mod services;
mod slots;

pub use weir_gate_core::throttle::{Completion, Reason};

pub(crate) use self::slots::{Endpoints, NoSlot, Pick, Slot, Slots, Wish};
pub use self::{
    completion::completion_of,
    report::{Explanation, Snapshot},
    service::{Permit, Throttle, Throttled},
    services::Throttles,
};

//! The decision about a request: bans, address limits, authentication, customer limits.
//!
//! [`Admission`] lives as long as the gate, and compiles the [`Rules`] of each policy.
//! [`Rules::admit`] returns a [`Refusal`], or a [`Pass`] that lasts until the answer has ended.
#![forbid(unsafe_code)]

mod action;
mod action_rules;
mod api_keys;
mod authentication;
mod bans;
mod billing;
mod block;
mod body;
mod body_source;
mod call_figures;
mod companions;
mod cost;
mod crowd;
mod customer;
mod deadline;
mod denial;
mod entry;
mod figures;
mod identity;
pub mod in_use;
mod item;
mod jwt;
mod limit;
mod months;
mod offenders;
mod open_calls;
mod overrides;
mod pass;
mod place;
mod preview;
mod reason;
mod refusal;
pub mod repetitions;
mod requester;
mod reserves;
mod reset;
mod rules;
mod shards;
mod shared;
mod shown;
mod standing;
mod step;
mod subject;
pub mod system_tls;
pub mod tail;
mod tickets;
pub mod usage;
pub mod warning;

pub use self::{
    action::{CallDecision, CallError, CallPreview, Field, Quoted, WITH_LIMITS, may_leave_state},
    bans::Ban,
    body_source::{BodySource, Unread},
    deadline::client_timeout,
    deadline::{has_deadline, has_unknown_deadline},
    figures::LimitFigures,
    identity::Identity,
    jwt::check_key_file,
    limit::{KEY_SPACE, client_network},
    offenders::Offender,
    pass::Pass,
    preview::{LimitPreview, MinimumPreview, Preview},
    reason::{Reason, Shortfall},
    refusal::{Refusal, RefusalContent},
    reset::{ResetError, ResetKey},
    rules::{Arrival, Rules},
    shards::by_shard,
    shared::Admission,
    standing::whole_seconds,
    subject::Head,
};

impl Admission {
    /// Returns the rules of a policy. Figures and the keys of issuers continue from rules that are
    /// still in use.
    #[must_use]
    pub fn compile(&self, overlay: &weir_gate_experiments::Overlay) -> Rules {
        Rules::new(self, overlay)
    }
}

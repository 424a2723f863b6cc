//! The decision about a request: bans, address limits, authentication, customer limits.
//!
//! [`Admission`] lives as long as the gate, and compiles the [`Rules`] of each policy.
//! [`Rules::admit`] returns a [`Refusal`], or a [`Pass`] that lasts until the answer has ended.
#![forbid(unsafe_code)]

mod action;
mod api_keys;
mod authentication;
mod bans;
mod billing;
mod block;
mod body;
mod body_source;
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
mod offenders;
mod overrides;
mod pass;
mod place;
mod preview;
mod refusal;
mod requester;
mod reserves;
mod reset;
mod rules;
mod shards;
mod shared;
mod standing;
mod step;
mod subject;
pub mod system_tls;
pub mod tail;
pub mod usage;
pub mod warning;

pub use self::{
    action::{CallDecision, CallError, CallPreview, Field, Quoted},
    bans::Ban,
    deadline::{has_deadline, has_unknown_deadline},
    jwt::check_key_file,
    limit::{KEY_SPACE, client_network},
    preview::{LimitPreview, MinimumPreview, Preview},
    reset::ResetError,
    shards::by_shard,
    standing::whole_seconds,
    subject::Head,
};
pub use self::{
    body_source::{BodySource, Unread},
    deadline::client_timeout,
    figures::LimitFigures,
    identity::Identity,
    offenders::Offender,
    pass::Pass,
    refusal::{Refusal, RefusalContent},
    rules::{Arrival, Rules},
    shared::Admission,
};

impl Admission {
    /// Returns the rules of a policy. Figures and the keys of issuers continue from rules that are
    /// still in use.
    #[must_use]
    pub fn compile(&self, overlay: &weir_gate_experiments::Overlay) -> Rules {
        Rules::new(self, overlay)
    }
}

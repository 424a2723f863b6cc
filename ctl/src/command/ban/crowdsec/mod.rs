//! `weir ban --crowdsec`: keeps the bans of one origin equal to CrowdSec's decisions.

mod backlog;
mod decision;
mod input;
mod run;

pub(super) use run::run;

//! The oldest release beside which this one runs.
//!
//! Older daemons lack rules that protect the budgets, so a daemon joins no fleet in which one of them runs.

use weir_coord_core::{
    record::LiveRecord,
    release::{OLDEST_RELEASE, is_too_old},
};
use weir_model::names::{join_names, printable};
use zookeeper_client::Error;

use super::{context::Session, event::Event, mirror, path, retries::Retries};

/// Returns the name and the version of each daemon that is older than [`OLDEST_RELEASE`].
pub fn old_members<'a>(
    live: impl IntoIterator<Item = &'a LiveRecord>,
) -> impl Iterator<Item = String> {
    let old = live.into_iter().filter(|live| is_too_old(&live.version));
    old.map(|live| printable(&format!("{} (version {})", live.name, live.version)))
}

/// Describes the problem of hosts with older programs; `None` if there are none.
pub fn problem_of_old_hosts(hosts: impl IntoIterator<Item = String>) -> Option<String> {
    let hosts = join_names(hosts)?;
    Some(format!(
        "Weir on {hosts} is too old to run beside this release; upgrade it to {OLDEST_RELEASE} first"
    ))
}

/// Returns if no other host has registered an older daemon. Otherwise reports that, and never returns.
pub(super) async fn check(session: &mut Session) {
    let mut retries = Retries::default();
    let live = loop {
        match mirror::children::<LiveRecord>(session, path::LIVE).await {
            Ok((_, live, _)) => break live,
            Err(Error::NoNode) => break Vec::new(),
            Err(error) => retries.failed(session, path::LIVE, &error).await,
        }
    };
    retries.succeeded(session);
    // The registration of the daemon that this one replaces may outlast its process.
    let others = live.iter().map(|(record, _)| record);
    let others = others.filter(|record| record.node != session.live.node);
    if let Some(problem) = problem_of_old_hosts(old_members(others)) {
        session.outbox.publish(Event::OldMembers { problem });
        std::future::pending().await
    }
}

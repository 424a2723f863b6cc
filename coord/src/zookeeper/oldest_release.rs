//! The oldest release beside which this one runs.
//!
//! Older daemons lack rules that protect the budgets, so a daemon joins no fleet in which one of them runs.

use weir_coord_core::record::LiveRecord;
use weir_model::names::{join_names, printable};
use zookeeper_client::Error;

use super::{context::Session, event::Event, mirror, path, retries::Retries};

/// The oldest release that may run in one fleet with this one.
pub const OLDEST_RELEASE: &str = "0.8.0";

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

/// Returns true if a version names a release before [`OLDEST_RELEASE`]. One in another form is of a later release.
fn is_too_old(version: &str) -> bool {
    release(version).is_some_and(|found| Some(found) < release(OLDEST_RELEASE))
}

/// Parses the three numbers of a version such as `0.7.0+8cd2a4ac51f0`.
fn release(version: &str) -> Option<[u32; 3]> {
    let numbers = version.split(['+', '-']).next()?.split('.');
    let numbers: Option<Vec<u32>> = numbers.map(|number| number.parse().ok()).collect();
    numbers?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        for old in ["0.1.0", "0.7.0+4f1a307c", "0.7.12-rc.1"] {
            assert!(is_too_old(old), "{old}");
        }
        let own = env!("CARGO_PKG_VERSION");
        for accepted in [own, "0.8.0+df983654", "0.10.0", "1.0.0", "", "0.7", "next"] {
            assert!(!is_too_old(accepted), "{accepted}");
        }
    }

    #[test]
    fn any_suffix_leaves_the_release_unchanged() {
        for seed in 0..2_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let numbers = [(); 3].map(|()| random.u32(..12));
            let letters = ['0', '9', '.', '+', '-', 'é'];
            let suffix =
                String::from_iter((0..random.usize(..12)).map(|_| letters[random.usize(..6)]));
            let [major, minor, patch] = numbers;
            let version = format!("{major}.{minor}.{patch}+{suffix}");
            assert_eq!(release(&version), Some(numbers), "seed {seed}");
            assert!(
                release(&suffix).is_none() || suffix.matches('.').count() >= 2,
                "seed {seed}"
            );
        }
    }
}

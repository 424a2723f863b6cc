//! The start of a server that finds the others in a list.

use std::{net::SocketAddr, time::Duration};

use tokio::{
    net::TcpListener,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};
use tracing::warn;
use weir_gate_core::TICK;

use super::{
    addresses::{self, Names},
    dialer::Dialer,
    hub::{Hub, JOIN_TIMEOUT},
    link::Links,
};
use crate::{
    protection::{Protection, is_local},
    settings::{Settings, StartError},
};

/// Maximum time that a server without a link waits for others that its list lacks. They dial it once a second.
const CALLER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The time in which an earlier process that shares the listener has to accept this one's link.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_millis(300);
/// Maximum time that a restarting server waits for a list that leads to any server. Name servers commonly cache
/// their answers for 30 s.
const STALE_LIST_TIMEOUT: Duration = Duration::from_secs(40);

/// Links this server to those that are reachable, and keeps the links. Returns the task that accepts links.
///
/// A server that `is_restarting` has counters on its disk, so the others have some that it lacks.
pub(crate) async fn join(
    settings: &Settings,
    mut names: Names,
    shared: Option<TcpListener>,
    links: Links,
    is_restarting: bool,
    tasks: &mut JoinSet<()>,
) -> Result<AbortHandle, StartError> {
    let mut listed = names.resolve().await;
    let is_shared = shared.is_some();
    let listener = match shared {
        Some(listener) => listener,
        None => addresses::listen(settings.listen, &listed, names.first_port()).await?,
    };
    let own = listener.local_addr().ok();
    let is_local = own.is_some() && is_local(own, &listed);
    let protection = Protection::of_peers(settings, is_local, &mut |warning| warn!("{warning}"))?;
    let links = links.listening_on(own);
    let mut dialer = Dialer::new(links.clone(), protection.clone());
    if is_shared {
        // While this process accepts nothing, its own address leads to the earlier one.
        let _ = timeout(PREDECESSOR_TIMEOUT, dialer.dial_missing(&listed)).await;
    }
    // Listen first: of two servers that start together, at least one reaches the other.
    let accepting = tasks.spawn(links.clone().serve(listener, protection));
    let begun = Instant::now();
    dialer.dial_missing(&listed).await;
    if is_restarting {
        listed = wait_for_listed(&mut dialer, &mut names, listed, links.hub(), begun).await;
    }
    let time_left = CALLER_TIMEOUT.saturating_sub(begun.elapsed());
    links
        .hub()
        .wait_until(time_left, |engine, now| engine.statistics(now).peers > 0)
        .await;
    wait_for_rows(&dialer, links.hub()).await;
    dialer.dial_named().await;
    wait_for_rows(&dialer, links.hub()).await;
    tasks.spawn(dialer.run(names, listed));
    Ok(accepting)
}

/// Resolves and dials again, until a restarting server has reached all listed ones or gives up. Returns the last list.
async fn wait_for_listed(
    dialer: &mut Dialer,
    names: &mut Names,
    mut listed: Vec<SocketAddr>,
    hub: &Hub,
    begun: Instant,
) -> Vec<SocketAddr> {
    let mut has_warned = false;
    while begun.elapsed() < time_to_wait(dialer, &listed, hub) {
        if begun.elapsed() > JOIN_TIMEOUT && !std::mem::replace(&mut has_warned, true) {
            warn!(
                "the list of peers leads to no server, not even to this one; waiting up to {STALE_LIST_TIMEOUT:?} for the counters of the others"
            );
        }
        sleep(TICK).await;
        listed = names.resolve().await;
        dialer.dial_missing(&listed).await;
    }
    listed
}

/// Returns the time for which a restarting server tries to reach more servers than it has.
fn time_to_wait(dialer: &Dialer, listed: &[SocketAddr], hub: &Hub) -> Duration {
    match listed
        .iter()
        .filter(|address| dialer.has_reached(address))
        .count()
    {
        0 if hub.statistics().peers == 0 => STALE_LIST_TIMEOUT,
        reached if reached < listed.len() => JOIN_TIMEOUT,
        _ => Duration::ZERO,
    }
}

async fn wait_for_rows(dialer: &Dialer, hub: &Hub) {
    let linked = hub
        .members()
        .into_keys()
        .filter(|&member| hub.is_linked(member));
    let members: Vec<_> = dialer.members().chain(linked).collect();
    hub.wait_for_rows(&members).await;
}

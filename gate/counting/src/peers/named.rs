//! Keeps a link to every gate that the partition table names: a direct one, or else one through the nodes.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use tokio::{
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};
use tracing::debug;
use weir_model::partition::{Gate, GateId};

use super::{failures::Failures, hub::Hub, link::Links};
use crate::protection::Protection;
use weir_model::Backoff;

/// The pause between two checks of a link. It doubles after each failure.
const MIN_PAUSE: Duration = Duration::from_millis(25);
/// The longest pause between two attempts.
const MAX_PAUSE: Duration = Duration::from_millis(400);

/// The other gates in the partition table, and earlier ones that only a tunnel reaches.
pub(crate) type Named = BTreeMap<GateId, Gate>;

/// Runs until the sender is gone. It closes no link: a gate that is no longer named still asks others.
/// `socket` is that of the node.
pub(crate) async fn run(
    links: Links,
    protection: watch::Receiver<Protection>,
    socket: PathBuf,
    mut named: watch::Receiver<Named>,
) {
    let mut tasks = JoinSet::new();
    let mut running: BTreeMap<GateId, AbortHandle> = BTreeMap::new();
    while named.changed().await.is_ok() {
        let named = named.borrow_and_update();
        for (_, task) in running.extract_if(.., |gate, _| !named.contains_key(gate)) {
            task.abort();
        }
        while tasks.try_join_next().is_some() {}
        for (&id, &gate) in named.iter() {
            let start = || {
                tasks.spawn(keep(
                    links.clone(),
                    protection.clone(),
                    socket.clone(),
                    gate,
                ))
            };
            running.entry(id).or_insert_with(start);
        }
    }
}

async fn keep(links: Links, protections: watch::Receiver<Protection>, socket: PathBuf, gate: Gate) {
    let mut failures = Failures::default();
    let mut pauses = Backoff::new(MIN_PAUSE, MAX_PAUSE);
    loop {
        let unlinked = links.hub().unlinked.notified();
        if links.hub().is_linked_directly(gate.id) {
            pauses.reset();
            let _ = timeout(MAX_PAUSE / 4, unlinked).await;
            continue;
        }
        let protection = protections.borrow().clone();
        if needs_tunnel(links.hub(), gate.id)
            && let Err(reason) = links.dial_by_tunnel(gate, &socket, &protection).await
        {
            debug!(address = %gate.address, reason, "cannot reach a gate through the nodes");
        }
        let failure = links
            .dial(gate.address, None, Some(gate.node), &protection)
            .await
            .err();
        let pause = pauses.next_pause();
        // The first attempt often meets a gate that has just stopped.
        if pause == MAX_PAUSE {
            failures.note(gate.address, failure);
        }
        sleep(pause).await;
    }
}

fn needs_tunnel(hub: &Hub, gate: GateId) -> bool {
    !hub.is_linked(gate)
        && hub.with_engine(|engine, now| engine.unreached(now).any(|one| one.id == gate))
}

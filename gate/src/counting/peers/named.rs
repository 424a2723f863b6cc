//! Keeps a link to every gate that the partition table names.

use std::{collections::BTreeMap, time::Duration};

use tokio::{
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::sleep,
};
use weir_model::partition::{Gate, GateId};
use weir_tls::Security;

use super::{failures::Failures, link::Links};

/// The pause between two checks of a link. It doubles after each failure.
const MIN_PAUSE: Duration = Duration::from_millis(25);
/// The longest pause between two attempts.
const MAX_PAUSE: Duration = Duration::from_millis(400);

/// The other gates in the partition table.
pub(crate) type Named = BTreeMap<GateId, Gate>;

/// Runs until the sender is gone. It closes no link: a gate that is no longer named still asks others.
pub(crate) async fn run(links: Links, security: Security, mut named: watch::Receiver<Named>) {
    let mut tasks = JoinSet::new();
    let mut running: BTreeMap<GateId, AbortHandle> = BTreeMap::new();
    while named.changed().await.is_ok() {
        let named = named.borrow_and_update();
        for (_, task) in running.extract_if(.., |gate, _| !named.contains_key(gate)) {
            task.abort();
        }
        while tasks.try_join_next().is_some() {}
        for (&id, &gate) in named.iter() {
            let start = || tasks.spawn(keep(links.clone(), security.clone(), gate));
            running.entry(id).or_insert_with(start);
        }
    }
}

async fn keep(links: Links, security: Security, gate: Gate) {
    let (mut failures, mut pause) = (Failures::default(), MIN_PAUSE);
    loop {
        if links.hub().is_linked(gate.id) {
            pause = MIN_PAUSE;
            sleep(MAX_PAUSE / 4).await;
            continue;
        }
        let failure = links
            .dial(gate.address, Some(gate.node), &security)
            .await
            .err();
        // The first attempt often meets a gate that has just stopped.
        if pause == MAX_PAUSE {
            failures.note(gate.address, failure);
        }
        sleep(pause).await;
        pause = MAX_PAUSE.min(pause * 2);
    }
}

//! Steady requests, of which none may fail.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use tokio::task::JoinSet;

use super::{
    client::{Client, get},
    ratelimit::until,
};

/// Clients that send one request after the other, half of them on a new connection each.
pub(crate) struct Load {
    clients: JoinSet<()>,
    answered: Arc<AtomicUsize>,
    is_over: Arc<AtomicBool>,
}

impl Load {
    pub(crate) fn start(gate: SocketAddr) -> Self {
        let mut load = Self {
            clients: JoinSet::new(),
            answered: Arc::default(),
            is_over: Arc::default(),
        };
        for keeps_connection in [true, false, true, false] {
            let (answered, is_over) = (load.answered.clone(), load.is_over.clone());
            load.clients.spawn(async move {
                let mut client = Client::http1(gate).await;
                while !is_over.load(Relaxed) {
                    let reply = client.send(get("/", &[])).await;
                    assert_eq!(reply.status, 200, "{reply:?}");
                    answered.fetch_add(1, Relaxed);
                    if !keeps_connection || reply.header("connection") == Some("close") {
                        client = Client::http1(gate).await;
                    }
                    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
                }
            });
        }
        load
    }

    pub(crate) async fn goes_on(&mut self) {
        let enough = self.answered.load(Relaxed) + 50;
        until("more requests are answered", async || {
            assert!(self.clients.try_join_next().is_none(), "a request failed");
            self.answered.load(Relaxed) >= enough
        })
        .await;
    }

    pub(crate) async fn finish(mut self) {
        self.goes_on().await;
        self.is_over.store(true, Relaxed);
        self.clients.join_all().await;
    }
}

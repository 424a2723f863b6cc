//! A session apart from the node's own, for locks or services. Another follows when it ends.

use std::{
    future::pending,
    sync::{Arc, OnceLock},
    time::Duration,
};

use tokio::{sync::watch, time::sleep};
use zookeeper_client::Client;

use super::{plain::PlainConnection, settings::Settings};

/// The pause before another session.
const PAUSE: Duration = Duration::from_secs(1);

/// A session that begins with its first use. All clones share it.
#[derive(Clone, Debug)]
pub struct PlainSession {
    settings: Settings,
    purpose: &'static str,
    clients: Arc<OnceLock<watch::Receiver<Option<Client>>>>,
}

impl PlainSession {
    /// Creates the session. `purpose` names it in the log.
    #[must_use]
    pub fn new(settings: Settings, purpose: &'static str) -> Self {
        Self {
            settings,
            purpose,
            clients: Arc::default(),
        }
    }

    /// Waits for a session that has not ended.
    pub(crate) async fn client(&self) -> Client {
        let start = || keep_session(self.settings.clone(), self.purpose);
        let mut clients = self.clients.get_or_init(start).clone();
        let is_open = |client: &Client| !client.state().is_terminated();
        let opened = clients.wait_for(|client| client.as_ref().is_some_and(is_open));
        let client = opened.await.ok().and_then(|client| client.clone());
        match client {
            Some(client) => client,
            None => pending().await,
        }
    }
}

/// Keeps a session while a receiver exists. The value is the client of the current one.
pub(crate) fn keep_session(
    settings: Settings,
    purpose: &'static str,
) -> watch::Receiver<Option<Client>> {
    let (sender, clients) = watch::channel(None);
    tokio::spawn(async move {
        let work = async {
            let connection = PlainConnection::open(settings).await;
            loop {
                let client = connection.connect().await;
                let mut states = client.state_watcher();
                sender.send_replace(Some(client.clone()));
                let ended = async { while !states.changed().await.is_terminated() {} };
                tokio::select! {
                    () = ended => {}
                    never = connection.follow_password(&client) => match never {},
                }
                sender.send_replace(None);
                tracing::warn!("the ZooKeeper session of the {purpose} ended; opening another");
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = sender.closed() => {}
            () = work => {}
        }
    });
    clients
}

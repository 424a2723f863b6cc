//! A connection without a registration, for locks and services.

use std::{convert::Infallible, time::Duration};

use tokio::time::sleep;
use zookeeper_client::Client;

use super::{mailbox::mailbox, relay::Relay, settings::Settings};

/// The pause after a failed attempt. The connection of the node itself reports the reason.
const PAUSE: Duration = Duration::from_secs(1);

/// The way to the servers. Clients need it as long as they live.
pub(crate) struct PlainConnection {
    settings: Settings,
    relay: Relay,
}

impl PlainConnection {
    /// Retries until it can be used.
    pub(crate) async fn open(settings: Settings) -> Self {
        loop {
            let (outbox, _) = mailbox();
            match Relay::start(settings.clone(), outbox).await {
                Ok(relay) => return Self { settings, relay },
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    /// Keeps the password of a client current.
    pub(crate) async fn follow_password(&self, client: &Client) -> Infallible {
        self.settings.login().follow(client, || ()).await
    }

    /// Opens a session. Retries until there is one.
    ///
    /// It ends by its timeout, not with this process: whoever relies on its znodes has to notice first.
    pub(crate) async fn connect(&self) -> Client {
        loop {
            let connector = self.settings.connector().with_detached();
            match self.relay.connect(connector).await {
                Ok(client) => return client,
                Err(_) => sleep(PAUSE).await,
            }
        }
    }
}

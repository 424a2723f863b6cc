//! The ports on which applications ask for decisions: one with the protocol of Redis, and one with HTTP.
//!
//! Both only translate. `weir-admission` decides about each call, as it does for the requests of the proxy.

mod calls;
mod http;
mod redis;
mod relay;
mod token;

use std::{sync::Arc, time::Duration};

use weir_counting::Counting;
use weir_gate_experiments::Outbox;
use weir_proxy::Gateway;
use weir_serving::listen::{Closing, Listener};

pub(crate) use self::{redis::RedisPort, relay::Relay, token::Token};

/// Maximum number of connections on each port. Further ones wait.
const MAX_CONNECTIONS: usize = 10_000;
/// Maximum size of a command or a body. A larger one is an error.
const MAX_CALL_BYTES: usize = 16 << 10;
/// Time limit for an incomplete call, and for a client that reads no replies. Then the connection is closed.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The state that all connections of both ports share. Clones are cheap.
#[derive(Clone)]
pub(crate) struct Api {
    pub gateway: Gateway,
    pub counting: Counting,
    pub relay: Relay,
    pub outbox: Arc<Outbox>,
    /// The token that callers must send, if the gate file names one.
    pub token: Option<Token>,
}

impl Api {
    /// Serves HTTP until `closing`, and then until all connections have ended.
    pub(crate) async fn serve_http(self, listener: Listener, closing: Closing) {
        listener.keep_alive();
        let serve = |stream| http::connection(stream, self.clone(), closing.clone());
        listener
            .serve(MAX_CONNECTIONS, closing.clone(), serve)
            .await;
    }
}

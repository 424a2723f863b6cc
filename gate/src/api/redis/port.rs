//! The port, whose open connections move to the new process of a reload.
//!
//! The protocol has no way to announce a close, and some clients fail a command that is in flight then.

use std::{future::ready, os::fd::OwnedFd, sync::Arc};

use futures::StreamExt as _;
use serde::{Deserialize, Serialize};
use tokio_stream::wrappers::UnboundedReceiverStream;
use weir_serving::{
    SocketAddress,
    listen::{self, Closing, Listener},
};

use super::{
    connection::{Connection, End},
    session::Session,
};
use crate::api::{Api, MAX_CONNECTIONS, Token, relay::Connections};

/// The state that all connections of the port share.
pub(crate) struct RedisPort {
    pub api: Api,
    pub address: SocketAddress,
}

/// The state of a connection between two processes, as JSON. A version that cannot read it closes the connection.
#[derive(Deserialize, Serialize)]
struct Moving {
    /// The address and the token under which the connection was accepted.
    address: String,
    token_hash: Option<[u8; 32]>,
    session: Session,
    /// The beginning of the next command.
    input: Vec<u8>,
}

impl RedisPort {
    /// Serves new connections and those of the `predecessor` until `closing`, and then passes them on or closes them.
    pub(crate) async fn serve(
        self,
        listener: Listener,
        predecessor: Connections,
        closing: Closing,
    ) {
        let port = Arc::new(self);
        let serve = |connection| port.clone().connection(connection, closing.clone());
        let inherited = UnboundedReceiverStream::new(predecessor)
            .filter_map(|(socket, state)| ready(port.adopt(socket, &state).map(serve)));
        let accept = |stream| serve(Connection::new(stream, Session::default(), Vec::new()));
        listener.keep_alive();
        listener
            .serve_with(inherited, MAX_CONNECTIONS, closing.clone(), accept)
            .await;
    }

    async fn connection(self: Arc<Self>, mut connection: Connection, closing: Closing) {
        match connection.serve(&self.api, closing).await {
            Ok(End::Interrupted) => self.pass_on(connection).await,
            Ok(End::Finished) => connection.close().await,
            // An error only concerns the client that caused it.
            Err(_) => {}
        }
    }

    async fn pass_on(&self, connection: Connection) {
        let state = Moving {
            address: self.address.to_string(),
            token_hash: self.token_hash(),
            session: connection.session.clone(),
            input: connection.input.clone(),
        };
        let state = serde_json::to_vec(&state).unwrap_or_default();
        let socket = connection.stream.as_fd();
        if !self.api.relay.successor.pass(socket, &state).await {
            connection.close().await;
        }
    }

    /// Returns a connection of the previous process, unless the port has another address or needs another token now.
    fn adopt(&self, socket: OwnedFd, state: &[u8]) -> Option<Connection> {
        let state: Moving = serde_json::from_slice(state).ok()?;
        let has_new_token = self.api.token.is_some() && state.token_hash != self.token_hash();
        if has_new_token || state.address != self.address.to_string() {
            return None;
        }
        let stream = listen::register(socket, &self.address).ok()?;
        Some(Connection::new(stream, state.session, state.input))
    }

    fn token_hash(&self) -> Option<[u8; 32]> {
        self.api.token.as_ref().map(Token::hash)
    }
}

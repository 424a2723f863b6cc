//! The tasks that serve the ports.

use std::{mem, time::Duration};

use tokio::{net::UnixStream, sync::watch, task::JoinSet, time::timeout};
use tracing::warn;
use weir_serving::listen::{Closing, Listener};

use super::{error::StartError, plan::Plan, ports::Ports};
use crate::{
    api::{Api, RedisPort, Relay},
    parts::RunningGate,
};

/// Servers that close their ports together.
pub(super) struct Servers {
    close: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Servers {
    pub(super) fn new() -> Self {
        Self {
            close: watch::Sender::new(false),
            tasks: JoinSet::new(),
        }
    }

    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        serve: impl FnOnce(Closing) -> F,
    ) {
        self.tasks.spawn(serve(Closing(self.close.subscribe())));
    }

    /// Begins to accept clients.
    pub(super) fn start(
        &mut self,
        ports: &mut Ports,
        plan: &Plan,
        parts: &RunningGate,
    ) -> Result<(), StartError> {
        if plan.serves_http() {
            let stop = Closing(self.close.subscribe()).begun();
            let (settings, gateway) = (plan.config.proxy.clone(), parts.gateway.clone());
            self.tasks.spawn(weir_proxy::serve(
                mem::take(&mut ports.proxy),
                settings,
                gateway,
                stop,
            )?);
        }
        if let Some((listener, service)) = ports.ratelimit.take().zip(parts.ratelimit.clone()) {
            let settings = plan.environment.grpc.clone();
            self.spawn(|closing| service.serve(listener, settings, closing));
        }
        for listener in ports.spare.drain(..) {
            self.spawn(|closing| Listener::serve(listener, 1, closing, |_| async {}));
        }
        Ok(())
    }

    /// Begins to accept applications, also those of a `predecessor`. Returns the way on which they leave at a reload.
    pub(super) fn start_api(
        &mut self,
        ports: Ports,
        plan: &Plan,
        parts: &RunningGate,
        predecessor: Option<UnixStream>,
    ) -> Relay {
        let relay = Relay::default();
        let api = Api {
            gateway: parts.gateway.clone(),
            counting: parts.counting.clone(),
            outbox: parts.outbox.clone(),
            relay: relay.clone(),
            token: plan.token.clone(),
        };
        let (connections, inheritance) = api.clone().inherit(predecessor);
        self.spawn(|_| inheritance);
        if let Some((listener, address)) = ports.api_redis.zip(ports.addresses.api_redis) {
            let port = RedisPort {
                api: api.clone(),
                address,
            };
            self.spawn(|closing| port.serve(listener, connections, closing));
        }
        if let Some(listener) = ports.api_http {
            self.spawn(|closing| api.serve_http(listener, closing));
        }
        relay
    }

    /// Closes the ports, and waits until all requests are answered.
    pub(super) async fn drain(&mut self, most: Duration) {
        self.close.send_replace(true);
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(most, ended).await.is_err() {
            warn!("closing connections that did not end in time");
        }
    }
}

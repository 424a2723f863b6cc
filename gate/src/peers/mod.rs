//! Links to the other servers, over gRPC.

mod addresses;
mod dialer;
mod hub;
mod link;
mod wire;

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{
    task::JoinSet,
    time::{MissedTickBehavior, interval, sleep, timeout},
};
use tracing::warn;
use weir_gate_core::{Engine, Phase, TICK};
use weir_tls::{Credentials, Security, TlsFiles};

pub(crate) use self::hub::{Hub, Waiting};
use self::{addresses::Names, dialer::Dialer, link::Links};
use crate::counting::{Settings, StartError};

/// Maximum time that a starting server waits for the rows of the servers that it has reached.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time for the hand-over of a stopping server. Counters that are left then are lost.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time in which a stopping server still passes on requests that were on their way to it.
const LINGER: Duration = TICK;

/// The engine with its background tasks. They end when it is dropped.
pub(crate) struct Peers {
    hub: Arc<Hub>,
    tasks: Mutex<JoinSet<()>>,
}

impl Peers {
    pub(crate) async fn start(settings: &Settings, seed_check: u64) -> Result<Self, StartError> {
        let hub = Arc::new(Hub::new(settings.max_keys));
        let mut tasks = JoinSet::new();
        tasks.spawn(tick(hub.clone()));
        if !settings.peers.is_empty() {
            let mut names = Names::parse(&settings.peers)?;
            let security = security(settings)?;
            let links = Links::new(hub.clone(), seed_check, settings.timeout);
            let addresses = names.resolve().await;
            // Listen first: of two servers that start together, at least one reaches the other.
            let listener =
                addresses::listen(settings.listen, &addresses, names.first_port()).await?;
            tasks.spawn(links.clone().serve(listener, security.clone()));
            let mut dialer = Dialer::new(links, security);
            dialer.dial_missing(&addresses).await;
            let has_rows = |engine: &Engine| dialer.members().all(|one| engine.has_rows_of(one));
            wait_until(&hub, JOIN_TIMEOUT, has_rows).await;
            tasks.spawn(dialer.run(names));
        }
        hub.enter(Phase::Active);
        let tasks = Mutex::new(tasks);
        Ok(Self { hub, tasks })
    }

    pub(crate) fn hub(&self) -> &Hub {
        &self.hub
    }

    /// Hands all partitions over, and closes the links.
    pub(crate) async fn leave(&self) {
        self.hub.enter(Phase::Leaving);
        if !wait_until(&self.hub, LEAVE_TIMEOUT, Engine::has_left).await {
            warn!("the other servers did not take all counters in time; the rest is lost");
        } else if self.hub.statistics().peers > 0 {
            sleep(LINGER).await;
            wait_until(&self.hub, LINGER, Engine::has_left).await;
        }
        self.tasks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .abort_all();
        self.hub.close();
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.hub.close();
    }
}

fn security(settings: &Settings) -> Result<Security, StartError> {
    let Some(files) = settings.tls.clone() else {
        warn!(
            "the servers talk in plain text, and whoever reaches their port can change counters; \
             set WEIR_PEERS_TLS_CACERT, WEIR_PEERS_TLS_CERT and WEIR_PEERS_TLS_KEY"
        );
        return Ok(Security::Plain);
    };
    let credentials = Credentials::load_unnamed(TlsFiles {
        ca: Some(files.ca),
        certificate: files.certificate,
        key: files.key,
    })?;
    if let Err(reason) = credentials.check_own() {
        warn!(
            reason,
            "the other servers will refuse this server's certificate"
        );
    }
    Ok(Security::Tls(credentials))
}

async fn tick(hub: Arc<Hub>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        hub.tick();
    }
}

/// Returns false if the condition does not hold in time.
async fn wait_until(hub: &Hub, limit: Duration, condition: impl Fn(&Engine) -> bool) -> bool {
    const POLL_INTERVAL: Duration = Duration::from_millis(5);
    let waiting = async {
        while !hub.read(&condition) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(limit, waiting).await.is_ok()
}

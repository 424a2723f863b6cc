//! The present keys of an issuer, and the task that fetches them.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};
use tracing::{debug, warn};

use super::{
    fetch::KeySource,
    keys::KeySet,
    token::{Token, TokenError},
};

/// The time between two regular fetches. A key that the issuer withdrew is accepted for that long.
const REFRESH_PERIOD: Duration = Duration::from_mins(5);
/// The shortest time between two fetches for tokens with an unknown key.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(30);
/// The pause after a failed fetch. It doubles up to [`MAX_RETRY_PAUSE`].
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);
/// Maximum number of requests that wait for a fetch. Others are decided with the present keys.
const MAX_WAITING: usize = 4_096;

/// An issuer's keys. They stay while it cannot be reached. Dropping this ends the task.
pub(crate) struct Issuer {
    keys: Arc<ArcSwap<KeySet>>,
    misses: mpsc::Sender<Miss>,
}

/// A request whose key is not in a set. It continues when this is dropped.
struct Miss {
    keys: Arc<KeySet>,
    _waiting: oneshot::Sender<()>,
}

impl Issuer {
    pub(crate) fn start(source: KeySource, runtime: &Handle) -> Self {
        let keys = Arc::<ArcSwap<KeySet>>::default();
        let (misses, missed) = mpsc::channel(MAX_WAITING);
        runtime.spawn(keep_fresh(source, keys.clone(), missed));
        Self { keys, misses }
    }

    /// Verifies a signature. For an unknown key it waits for a fetch, if one runs or may be started.
    pub(crate) async fn verify(&self, token: &Token<'_>) -> Result<(), TokenError> {
        let keys = self.keys.load_full();
        let verified = keys.verify(token);
        if !matches!(verified, Err(TokenError::UnknownKey | TokenError::NoKeys)) {
            return verified;
        }
        let (_waiting, fetched) = oneshot::channel();
        let _ = self.misses.try_send(Miss {
            keys: keys.clone(),
            _waiting,
        });
        let _ = fetched.await;
        let new_keys = self.keys.load();
        if Arc::ptr_eq(&keys, &new_keys) {
            verified
        } else {
            new_keys.verify(token)
        }
    }
}

/// Runs all fetches of an issuer, one at a time.
async fn keep_fresh(
    source: KeySource,
    keys: Arc<ArcSwap<KeySet>>,
    mut missed: mpsc::Receiver<Miss>,
) {
    let mut retry_pause = FIRST_RETRY_PAUSE;
    let mut next_for_unknown_key = Instant::now();
    let mut cause: Option<Miss> = None;
    loop {
        let pause = match source.fetch().await {
            Ok(fetched) => {
                debug!(%source, keys = fetched.len(), "fetched the keys of an issuer");
                keys.store(Arc::new(fetched));
                retry_pause = FIRST_RETRY_PAUSE;
                REFRESH_PERIOD
            }
            Err(error) => {
                let kept = keys.load().len();
                warn!(%source, %error, kept, "cannot fetch the keys of an issuer");
                let pause = retry_pause;
                retry_pause = MAX_RETRY_PAUSE.min(pause * 2);
                pause
            }
        };
        drop(cause.take());
        let due = Instant::now() + pause;
        while let Ok(miss) = timeout_at(due, missed.recv()).await {
            let Some(miss) = miss else { return };
            if Arc::ptr_eq(&miss.keys, &keys.load()) && Instant::now() >= next_for_unknown_key {
                next_for_unknown_key = Instant::now() + UNKNOWN_KEY_PAUSE;
                cause = Some(miss);
                break;
            }
        }
    }
}

//! The present keys of an issuer, and the task that fetches them.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};
use tracing::{debug, warn};
use weir_model::Backoff;
use weir_system::rejections::FileState;

use super::{
    fetch::KeySource,
    keys::KeySet,
    token::{Token, TokenError},
};

/// The shortest time between two fetches for tokens with an unknown key.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(30);
/// The pauses after fetches that failed or found no key. None is longer than the regular one.
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// Maximum number of requests that wait for a fetch. Others are decided with the present keys.
const MAX_WAITING: usize = 4_096;

/// The result of the last successful fetch; `None` before the first one.
type Fetched = Option<KeySet>;

/// An issuer's keys. They stay while it cannot be reached. Dropping this ends the task.
pub(crate) struct Issuer {
    keys: Arc<ArcSwap<Fetched>>,
    misses: mpsc::Sender<Miss>,
}

/// A request whose key is not in a set. It continues when this is dropped.
struct Miss {
    keys: Arc<Fetched>,
    _waiting: oneshot::Sender<()>,
}

impl Issuer {
    pub(crate) fn start(source: KeySource, runtime: &Handle) -> Self {
        let keys = Arc::<ArcSwap<Fetched>>::default();
        let (misses, missed) = mpsc::channel(MAX_WAITING);
        runtime.spawn(keep_fresh(source, keys.clone(), missed));
        Self { keys, misses }
    }

    /// Verifies a signature. For an unknown key it waits for a fetch, if one runs or may be started.
    pub(crate) async fn verify(
        &self,
        token: &Token<'_>,
        tenant: Option<&str>,
    ) -> Result<(), TokenError> {
        let verify = |keys: &Fetched| {
            keys.as_ref()
                .ok_or(TokenError::NoKeys)?
                .verify(token, tenant)
        };
        let keys = self.keys.load_full();
        let verified = verify(&keys);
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
            verify(&new_keys)
        }
    }
}

/// Runs all fetches of an issuer, one at a time.
async fn keep_fresh(
    source: KeySource,
    keys: Arc<ArcSwap<Fetched>>,
    mut missed: mpsc::Receiver<Miss>,
) {
    let mut retry_pauses = RETRY_PAUSES;
    let mut next_for_unknown_key = Instant::now();
    let mut reported = None;
    let mut cause: Option<Miss> = None;
    let file_state = match &source {
        KeySource::File(path) => Some(FileState::new(path)),
        KeySource::Discovery(..) | KeySource::Url(..) => None,
    };
    loop {
        let refreshed = refresh(&source, &keys).await;
        if let Some(state) = &file_state {
            state.record(&refreshed);
        }
        let problem = refreshed.err();
        if let Some(error) = problem.as_ref().filter(|_| problem != reported) {
            let kept = Option::as_ref(&keys.load()).map_or(0, KeySet::len);
            warn!(%source, %error, kept, "cannot fetch the keys of an issuer");
        }
        reported = problem;
        let pause = if reported.is_none() {
            retry_pauses.reset();
            source.refresh_period()
        } else {
            retry_pauses.next_pause().min(source.refresh_period())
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

/// Replaces the keys with those of the source. An empty set replaces them too, and is then an error.
async fn refresh(source: &KeySource, keys: &ArcSwap<Fetched>) -> Result<(), String> {
    let fetched = source.fetch().await.map_err(|error| error.to_string())?;
    let count = fetched.len();
    keys.store(Arc::new(Some(fetched)));
    if count == 0 {
        return Err(
            "the issuer has no key for RS, PS, ES256, ES384 or EdDSA; its tokens get 401".into(),
        );
    }
    debug!(%source, keys = count, "fetched the keys of an issuer");
    Ok(())
}

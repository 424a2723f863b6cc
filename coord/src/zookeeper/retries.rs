//! Retries with growing pauses. A repeated refusal is reported once.

use std::time::Duration;

use tokio::time::sleep;
use weir_model::Backoff;
use zookeeper_client::{Client, Error};

use super::{
    context::Session,
    event::{Event, Refusal},
    link::RETRY_PAUSE,
    outcome::{LOCAL_SESSION, explain},
};

/// The first and the longest pause after a missing answer.
const PAUSES: Backoff = Backoff::new(RETRY_PAUSE, Duration::from_secs(1));
/// The first and the longest pause after a refusal. Somebody has to change a setting first.
const REFUSAL_PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));
/// Number of failures after which a missing znode counts as permanently missing.
const MAX_TRANSIENT_FAILURES: u32 = 10;

/// The attempts at one operation.
#[derive(Debug, Default)]
pub(super) struct Retries {
    failures: u32,
    refusals: u32,
    reported: Option<Refusal>,
}

impl Retries {
    /// Waits after an error, or until the connection is back. `path` is the znode of the request.
    pub(super) async fn failed(&mut self, session: &mut Session, path: &str, error: &Error) {
        self.failures = self.failures.saturating_add(1);
        match refusal(session, path, error, self.failures > MAX_TRANSIENT_FAILURES).await {
            Some(refusal) => self.refused(session, refusal).await,
            None => {
                tracing::debug!(%error, path, "retrying");
                wait(session, PAUSES.after(self.failures)).await;
            }
        }
    }

    /// Reports a refusal, unless it is unchanged.
    pub(super) fn report(&mut self, session: &Session, refusal: Refusal) {
        if self.reported.as_ref() != Some(&refusal) {
            session.outbox.refuse(refusal.clone());
            self.reported = Some(refusal);
        }
    }

    /// Reports a refusal and waits.
    pub(super) async fn refused(&mut self, session: &mut Session, refusal: Refusal) {
        self.report(session, refusal);
        self.refusals = self.refusals.saturating_add(1);
        wait(session, REFUSAL_PAUSES.after(self.refusals)).await;
    }

    /// Records a success, which ends an earlier refusal.
    pub(super) fn succeeded(&mut self, session: &Session) {
        if std::mem::take(self).reported.is_some() {
            session.outbox.publish(Event::Accepted);
        }
    }
}

async fn wait(session: &mut Session, pause: Duration) {
    tokio::select! {
        () = sleep(pause) => {}
        Ok(()) = session.reconnections.changed() => {}
    }
}

/// Returns the refusal behind an error if a retry cannot succeed.
async fn refusal(
    session: &Session,
    path: &str,
    error: &Error,
    is_lasting: bool,
) -> Option<Refusal> {
    let full = |path: &str| match path.strip_prefix(&session.root) {
        Some(_) => path.to_owned(),
        None => format!("{}{path}", session.root),
    };
    match error {
        Error::NoAuth => {
            let root = session.root.clone();
            Some(Refusal::NotAuthorised { root })
        }
        Error::QuotaExceeded => Some(Refusal::Quota {
            path: quota_of(&session.client, &full(path)).await,
        }),
        Error::UnexpectedErrorCode(LOCAL_SESSION) => Some(Refusal::LocalSession),
        Error::InvalidAcl | Error::Unimplemented => Some(Refusal::Server {
            path: full(path),
            reason: explain(error),
        }),
        Error::NoNode if is_lasting => Some(Refusal::Server {
            path: full(path),
            reason: "it, or a znode below it, is missing: restore it from a backup".to_owned(),
        }),
        _ => None,
    }
}

/// Returns the znode with the quota that applies to a path: the path itself or a parent.
async fn quota_of(client: &Client, path: &str) -> String {
    let Ok(top) = client.clone().chroot("/") else {
        return path.to_owned();
    };
    let mut limited = path;
    while !limited.is_empty() {
        let limits = format!("/zookeeper/quota{limited}/zookeeper_limits");
        if let Ok(Some(_)) = top.check_stat(&limits).await {
            return limited.to_owned();
        }
        limited = limited.rsplit_once('/').map_or("", |(above, _)| above);
    }
    path.to_owned()
}

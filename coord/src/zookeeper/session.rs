//! ZooKeeper sessions: each one is replaced when it ends.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};
use weir_coord_core::{identity::Home, record::LiveRecord};
use weir_model::Backoff;
use weir_model::PolicyVersion;
use zookeeper_client::{Client, Error, SessionState};

use super::{
    acls,
    active_policy::ActivePolicy,
    context::Session,
    election,
    event::{Event, Refusal},
    identity,
    layout::{self, Unready},
    leader_term::LeaderTerm,
    link::{Link, RETRY_PAUSE},
    login::{Credentials, Scheme},
    mailbox::Outbox,
    mirror, notes, oldest_release,
    outcome::{FailureLog, is_definite_no},
    registration,
    relay::Relay,
    retries::Retries,
    safeguards,
    settings::Settings,
};

/// The first and the longest pause after a failed attempt to get a session. Each attempt already
/// retries unreachable servers. A fleet that has also lost its leader stays at its floors for the
/// rest of a pause after ZooKeeper's return, so the longest one is only a few ticks.
const ATTEMPT_PAUSES: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_millis(250));
/// The number of failed attempts after which an outage counts as long: about half a minute.
const QUICK_ATTEMPTS: u32 = 120;
/// The pause in a long outage. A server without quorum logs a stack trace for each attempt.
const LONG_OUTAGE_PAUSE: Duration = Duration::from_secs(1);
/// The first and the longest pause after rejected credentials. Each attempt costs the servers a session.
const REFUSAL_PAUSES: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(60));
/// The pause before a new session if a server ended the last one.
const ENDED_PAUSE: Duration = Duration::from_secs(1);
/// Time limit for closing a session.
const CLOSE_PATIENCE: Duration = Duration::from_secs(1);

/// Keeps a session, and with it this node's registration, candidacy and view of the fleet.
pub(super) struct Sessions {
    pub(super) settings: Settings,
    pub(super) live: LiveRecord,
    /// The fleet of the host's saved state, once the daemon has read that.
    pub(super) home: watch::Receiver<Option<Home>>,
    /// True while other tasks may use the session: they must not reach another fleet.
    pub(super) is_admitted: watch::Sender<bool>,
    /// True once the fleet was found without older daemons or other secrets. A daemon that registers later must not keep
    /// this one out.
    pub(super) has_checked_members: AtomicBool,
    /// True once its secret was refused. Until the daemon has joined members that accept it, it founds no fleet
    /// and takes no empty one over: that would lock the rightful hosts out.
    pub(super) was_refused: AtomicBool,
    pub(super) outbox: Outbox,
    pub(super) link: Arc<watch::Sender<Link>>,
    pub(super) candidacy: watch::Sender<Option<String>>,
    pub(super) resign: Arc<Notify>,
    pub(super) leader_term: watch::Sender<Option<LeaderTerm>>,
    /// The content of `policy/current`.
    pub(super) active_policy: watch::Sender<ActivePolicy>,
    /// See [`Session::last_trial`].
    pub(super) last_trial: watch::Sender<Option<PolicyVersion>>,
}

impl Sessions {
    /// Keeps sessions for ever. Dropping the future leaves the session open; [`close`] ends it.
    pub(super) async fn run(self) -> Infallible {
        let relay = self.relay().await;
        // Older policies are ignored, also in later sessions.
        let mut last_policy = PolicyVersion(0);
        loop {
            let client = self.connect(&relay).await;
            let state = self.serve(client, &mut last_policy).await;
            self.link.send_replace(Link::default());
            self.is_admitted.send_replace(false);
            self.candidacy.send_replace(None);
            match state {
                SessionState::Expired => self.outbox.publish(Event::SessionExpired),
                state => {
                    tracing::warn!(%state, "the ZooKeeper session ended; opening another");
                    self.outbox.publish(Event::Disconnected);
                    sleep(ENDED_PAUSE).await;
                }
            }
        }
    }

    async fn relay(&self) -> Relay {
        let mut reported = FailureLog::default();
        loop {
            let error = match Relay::start(self.settings.clone(), self.outbox.clone()).await {
                Ok(relay) => return relay,
                Err(error) => error,
            };
            if reported.is_new(error.to_string()) {
                tracing::warn!(%error, "cannot listen on 127.0.0.1: is the interface `lo` up?");
                self.outbox.publish(Event::Disconnected);
            }
            sleep(ENDED_PAUSE).await;
        }
    }

    /// Retries until there is a session.
    async fn connect(&self, relay: &Relay) -> Client {
        let (mut failures, mut refusals) = (0, 0);
        loop {
            let error = match relay.connect(self.settings.connector()).await {
                Ok(client) if refusals > 0 => {
                    self.outbox.publish(Event::Accepted);
                    return client;
                }
                Ok(client) => return client,
                Err(error) => error,
            };
            self.outbox.publish(Event::Disconnected);
            if error == Error::AuthFailed {
                refusals += 1;
                if refusals == 1 {
                    let advice = self.settings.login().own.as_ref().map(Credentials::scheme);
                    let advice = advice_on_authentication(advice);
                    self.outbox.refuse(Refusal::Unauthenticated { advice });
                }
                sleep(self.spread(REFUSAL_PAUSES.after(refusals))).await;
                continue;
            }
            failures += 1;
            if failures == 1 && relay.has_answer() {
                tracing::warn!(%error, "a ZooKeeper server ended the session at once; its log says why");
            }
            sleep(self.spread(pause_after(failures))).await;
        }
    }

    /// Returns a pause between three quarters of the period and all of it, depending on the node's
    /// identity, so that the hosts of a fleet do not reconnect at the same moment.
    fn spread(&self, period: Duration) -> Duration {
        let [.., place] = *self.live.node.0.as_bytes();
        period - period / 4 * u32::from(place) / u32::from(u8::MAX)
    }

    /// Runs the tasks of one session and returns the reason for its end.
    async fn serve(&self, top: Client, last_policy: &mut PolicyVersion) -> SessionState {
        let root = self.settings.root();
        let Ok(client) = top.clone().chroot(&root) else {
            unreachable!("a checked fleet name makes a path");
        };
        let (reconnections, reconnections_seen) = watch::channel(0);
        let (passwords, passwords_seen) = watch::channel(());
        let session = Session {
            client: client.clone(),
            live: self.live.clone(),
            safeguards: self.settings.safeguards(),
            passwords: passwords_seen,
            root,
            acls: self.settings.acls(),
            outbox: self.outbox.clone(),
            reconnections: reconnections_seen,
            has_term: watch::Sender::new(false),
            leader_term: self.leader_term.clone(),
            active_policy: self.active_policy.clone(),
            last_trial: self.last_trial.clone(),
        };
        let mut states = client.state_watcher();
        let session_timeout_ms = client.session_timeout().as_millis();
        tracing::info!(session = %client.session_id(), session_timeout_ms, "ZooKeeper session");
        let work = async {
            tokio::select! {
                never = self.work(top, session, last_policy) => never,
                // From the beginning: the server may have refused the old password.
                never = self.settings.login().follow(&client, || passwords.send_replace(())) => never,
            }
        };
        tokio::pin!(work);
        let mut admissions = self.is_admitted.subscribe();
        let mut state = states.state();
        loop {
            if state.is_terminated() {
                return state;
            }
            let is_up = state == SessionState::SyncConnected;
            self.outbox.publish(if is_up {
                Event::Connected
            } else {
                Event::Disconnected
            });
            state = loop {
                self.link.send_replace(Link {
                    client: Some(client.clone()),
                    is_up: is_up && *admissions.borrow_and_update(),
                });
                tokio::select! {
                    state = states.changed() => break state,
                    _ = admissions.changed() => {}
                    never = &mut work => match never {},
                }
            };
            if state == SessionState::SyncConnected {
                reconnections.send_modify(|count| *count += 1);
            }
        }
    }

    async fn work(
        &self,
        top: Client,
        mut session: Session,
        last_policy: &mut PolicyVersion,
    ) -> Infallible {
        loop {
            self.ensure_fleet(&top, &mut session).await;
            if !self.has_checked_members.load(Relaxed) {
                oldest_release::check(&mut session).await;
                safeguards::check(&mut session, &self.was_refused).await;
                self.has_checked_members.store(true, Relaxed);
            }
            tokio::select! {
                () = layout::vanished(session.clone()) => {}
                () = self.stay_at_home(session.clone(), last_policy) => {}
            }
            self.is_admitted.send_replace(false);
        }
    }

    /// Takes part for as long as ZooKeeper has this host's fleet. Returns if another one has displaced it.
    async fn stay_at_home(&self, mut session: Session, last_policy: &mut PolicyVersion) {
        // A fleet changes its identity only while it has no documents. Those that this host gets later are of the new
        // identity, so the state from before decides.
        let saved = self
            .home
            .clone()
            .wait_for(Option::is_some)
            .await
            .map(|home| home.clone());
        let Ok(Some(mut home)) = saved else {
            return std::future::pending().await;
        };
        loop {
            self.is_admitted.send_replace(false);
            identity::admit(&mut session, &mut home).await;
            self.is_admitted.send_replace(true);
            tokio::select! {
                is_displaced = identity::changed(session.clone(), &home) => if is_displaced {
                    return;
                },
                never = self.take_part(session.clone(), last_policy) => match never {},
            }
        }
    }

    /// Registers this node, and then keeps its candidacy and its view of the fleet.
    async fn take_part(&self, mut session: Session, last_policy: &mut PolicyVersion) -> Infallible {
        loop {
            let incarnation = registration::register(&mut session).await;
            // This event must precede all data that is read from here on.
            self.outbox.publish(Event::Registered { incarnation });
            tokio::select! {
                () = registration::keep(session.clone(), incarnation) => {}
                never = mirror::term_and_roster(session.clone()) => match never {},
                never = mirror::live(session.clone()) => match never {},
                never = mirror::policy(session.clone(), last_policy) => match never {},
                never = notes::mirror(session.clone()) => match never {},
                never = acls::keep_closed(session.clone()) => match never {},
                never = mirror::trial(session.clone()) => match never {},
                never = election::run_candidacy(session.clone(), &self.candidacy, &self.resign) => match never {},
            }
        }
    }

    async fn ensure_fleet(&self, top: &Client, session: &mut Session) {
        let mut retries = Retries::default();
        loop {
            let may_found =
                self.has_checked_members.load(Relaxed) || !self.was_refused.load(Relaxed);
            let ensured = layout::ensure(top, &self.settings, may_found).await;
            if matches!(ensured, Err(Unready::Failed(Error::NoAuth))) {
                let login = self.settings.login();
                if login.fall_back() {
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                if login.own.is_none() && !login.derived.is_empty() {
                    self.was_refused.store(true, Relaxed);
                }
            }
            // Commands get the same refusal from ZooKeeper at once, and need not wait for their timeouts.
            self.is_admitted.send_replace(match &ensured {
                Err(Unready::Refused(_)) => true,
                Err(Unready::Failed(error)) => {
                    is_definite_no(error) && !matches!(error, Error::NodeExists | Error::NoNode)
                }
                Ok(()) => false,
            });
            match ensured {
                Ok(()) => break,
                Err(Unready::Refused(refusal)) => retries.refused(session, refusal).await,
                // Another node is initialising the fleet.
                Err(Unready::Failed(Error::NodeExists)) => {}
                Err(Unready::Failed(error)) => {
                    let root = session.root.clone();
                    retries.failed(session, &root, &error).await;
                }
            }
        }
        retries.succeeded(session);
    }
}

/// Returns the likely reason for rejected credentials, depending on their scheme.
fn advice_on_authentication(scheme: Option<Scheme>) -> &'static str {
    match scheme {
        None => {
            "they require it; write `auth = { user = \"NAME\", password_file = \"FILE\", scheme = \"sasl\" }` \
             below [zookeeper]"
        }
        Some(Scheme::Digest) => {
            "they require SASL, or have the digest scheme switched off; add `scheme = \"sasl\"` to \
             `[zookeeper] auth`"
        }
        Some(Scheme::Sasl) => {
            "user or password differ from theirs; compare `[zookeeper] auth` with the section `Server` \
             of their JAAS file"
        }
    }
}

/// Ends the session, so that the server removes its ephemerals now instead of after the session
/// timeout.
pub(super) async fn close(link: &watch::Sender<Link>) {
    let Some(client) = link.send_replace(Link::default()).client else {
        return;
    };
    let mut states = client.state_watcher();
    let mut state = states.state();
    drop(client);
    let closed = async {
        while !state.is_terminated() {
            state = states.changed().await;
        }
    };
    if timeout(CLOSE_PATIENCE, closed).await.is_err() {
        tracing::warn!("the ZooKeeper session could not be closed; it ends by its timeout");
    }
}

/// Returns the pause after this number of failed attempts to get a session.
fn pause_after(failures: u32) -> Duration {
    if failures > QUICK_ATTEMPTS {
        LONG_OUTAGE_PAUSE
    } else {
        ATTEMPT_PAUSES.after(failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_are_quick_for_half_a_minute_and_then_come_once_a_second() {
        let quick: Vec<_> = (1..1_000)
            .map(pause_after)
            .take_while(|pause| pause.as_millis() <= 250)
            .collect();
        let seconds = quick.iter().sum::<Duration>().as_secs();
        assert!((25..35).contains(&seconds), "quick for {seconds} s");
        assert_eq!(pause_after(u32::MAX), Duration::from_secs(1));
    }
}

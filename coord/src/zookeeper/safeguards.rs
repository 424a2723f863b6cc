//! The protection that each daemon states in its registration, and the members beside which it does not register.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use serde::{Deserialize, Serialize};
use weir_coord_core::record::LiveRecord;
use weir_model::names::{join_names, printable};
use zookeeper_client::Error;

use super::{context::Session, event::Refusal, mirror, path, retries::Retries};

/// The protection of a daemon. It reveals no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Safeguards {
    /// The fingerprint of each line of its secret file. It signs with the first.
    pub secrets: Vec<String>,
    /// True if hosts without the secret cannot reach it, or cannot read its znodes.
    pub needs_secret: bool,
    /// True if it has `insecure`.
    pub is_insecure: bool,
}

/// The content of a `live` znode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Registered {
    #[serde(flatten)]
    pub(super) live: LiveRecord,
    /// `None` from release 0.8.0.
    pub(super) safeguards: Option<Safeguards>,
}

impl Safeguards {
    /// Returns true if this daemon accepts the certificate of another.
    fn trusts(&self, other: &Self) -> bool {
        let signer = other.secrets.first();
        signer.is_some_and(|signer| self.secrets.contains(signer))
    }

    /// Returns the reason why this daemon would split the fleet of these named members.
    ///
    /// A secret that differs counts only if half of the members have it, so that one host with a wrong file cannot keep
    /// the others out.
    fn conflict(&self, others: &[(String, Self)]) -> Option<Refusal> {
        let names = |is_meant: &dyn Fn(&Self) -> bool| {
            let meant = others.iter().filter(|(_, other)| is_meant(other));
            Vec::from_iter(meant.map(|(name, _)| name.as_str()))
        };
        if self.secrets.is_empty() {
            let hosts = join_names(names(&|other| other.needs_secret))?;
            return Some(Refusal::SecretMissing { hosts });
        }
        let lacking = names(&|other| other.secrets.is_empty());
        let with_secret = others.len() - lacking.len();
        if let Some(hosts) = join_names(lacking).filter(|_| self.needs_secret) {
            return Some(Refusal::FleetOpen { hosts });
        }
        let differing =
            names(&|other| !(other.secrets.is_empty() || self.trusts(other) && other.trusts(self)));
        let are_many = 2 * differing.len() >= with_secret;
        let hosts = join_names(differing).filter(|_| are_many)?;
        Some(Refusal::OtherSecret { hosts })
    }
}

/// Returns once this daemon can work with the registered ones. Until then it reports the reason, and writes nothing.
/// After a refusal of its secret, it waits for a member too.
pub(super) async fn check(session: &mut Session, was_refused: &AtomicBool) {
    let mut retries = Retries::default();
    loop {
        let live = match mirror::children::<Registered>(session, path::LIVE).await {
            Ok((_, live, _)) => live,
            Err(Error::NoNode) => Vec::new(),
            Err(error) => {
                retries.failed(session, path::LIVE, &error).await;
                continue;
            }
        };
        let others = live.into_iter().map(|(registered, _)| registered);
        let others = others.filter(|other| other.live.node != session.live.node);
        let others = Vec::from_iter(others.map(|other| {
            let name = printable(&other.live.name);
            (name, other.safeguards.unwrap_or_default())
        }));
        let conflict = session.safeguards.conflict(&others);
        let differs = matches!(conflict, Some(Refusal::OtherSecret { .. }));
        let is_alone = was_refused.fetch_or(differs, Relaxed) && others.is_empty();
        match conflict.or(is_alone.then_some(Refusal::RefusedEarlier)) {
            Some(refusal) => retries.refused(session, refusal).await,
            None => return retries.succeeded(session),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the letters of a daemon's secrets, followed by `?` if it is insecure.
    fn daemon(text: &str) -> Safeguards {
        let secrets = Vec::from_iter(text.matches(char::is_alphabetic).map(str::to_owned));
        let is_insecure = text.ends_with('?');
        Safeguards {
            needs_secret: !is_insecure && !secrets.is_empty(),
            secrets,
            is_insecure,
        }
    }

    #[test]
    fn a_daemon_joins_members_of_its_own_round_and_the_neighbouring_ones() {
        for (own, others, reason) in [
            ("a", &[][..], None),
            ("a?", &["", "a?"], None),
            ("a", &["a?", "a"], None),
            ("ab", &["a", "ab"], None),
            ("ba", &["ab", "ba"], None),
            ("b", &["ba", "b"], None),
            ("a", &["a", "a", "b"], None),
            ("", &["", "a?"], None),
            ("a", &["a?", "a?", ""], Some("WEIR_INSECURE=true")),
            ("?", &["a?", "a"], Some("has no secret")),
            ("b", &["a"], Some("secret differs")),
            ("b?", &["a?", ""], Some("secret differs")),
            ("ba", &["a", "ab"], Some("secret differs")),
            ("b", &["ab"], Some("secret differs")),
        ] {
            let members = Vec::from_iter(others.iter().map(|one| ("edge".to_owned(), daemon(one))));
            let found = daemon(own).conflict(&members).map(|one| one.to_string());
            assert_eq!(found.is_some(), reason.is_some(), "{own} beside {others:?}");
            assert!(
                found
                    .unwrap_or_default()
                    .contains(reason.unwrap_or_default())
            );
        }
    }
}

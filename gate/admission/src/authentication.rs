//! The authentication of a request by the entries of its route.

use std::sync::Arc;

use http::{
    HeaderMap, StatusCode, Uri,
    header::{RETRY_AFTER, WWW_AUTHENTICATE},
};

use crate::{
    denial::Denial,
    entry::Entry,
    identity::Identity,
    jwt::TokenError,
    place::{Field, Place},
    reason::Reason,
    refusal::Refusal,
    shared::Admission,
};

/// The clients that may use a route.
#[derive(Default)]
pub(crate) struct Access {
    /// The entries in the order of trial. Empty admits everyone.
    pub(crate) entries: Vec<Arc<Entry>>,
    /// True if a request without any credential is admitted too.
    pub(crate) admits_anonymous: bool,
    pub(crate) scopes: Vec<String>,
}

impl Access {
    /// Returns the client of a request; `None` if it is anonymous, or the route admits everyone.
    pub(crate) async fn check(
        &self,
        admission: &Admission,
        headers: &HeaderMap,
        uri: &Uri,
    ) -> Result<Option<Arc<Identity>>, Denial> {
        if self.entries.is_empty() {
            return Ok(None);
        }
        let Some(place) = self
            .places()
            .find(|place| place.credential(headers, uri).is_some())
        else {
            return self.check_anonymous(headers, uri).map(|()| None);
        };
        let identity = self.identify(admission, &place.field, headers, uri).await?;
        match self
            .scopes
            .iter()
            .find(|scope| !identity.scopes.contains(scope))
            .cloned()
        {
            Some(scope) => Err(Denial::Scope { scope, identity }),
            None => Ok(Some(identity)),
        }
    }

    /// Returns the result of [`Access::check`] for a valid credential with all scopes.
    pub(crate) fn assume(&self, mut identity: Identity) -> Result<Option<Arc<Identity>>, Denial> {
        if self.entries.is_empty() {
            return Ok(None);
        }
        identity.scopes.clone_from(&self.scopes);
        let is_accepted = self.entries.iter().any(|entry| entry.name == identity.auth);
        is_accepted
            .then(|| Some(Arc::new(identity)))
            .ok_or(Denial::OtherEntry)
    }

    /// Counts a client whose token lacks the plan that its entry expects.
    pub(crate) fn count_missing_plan(&self, identity: Option<&Identity>) {
        if let Some(Identity {
            auth, plan: None, ..
        }) = identity
            && let Some(entry) = self.entries.iter().find(|entry| entry.name == *auth)
        {
            entry.count_missing_plan();
        }
    }

    fn places(&self) -> impl Iterator<Item = &Place> {
        self.entries.iter().flat_map(|entry| &entry.places)
    }

    /// Admits a request without a credential, if the route allows that. All places must be empty, since the
    /// service might take a text that the gate cannot read for a verified token.
    fn check_anonymous(&self, headers: &HeaderMap, uri: &Uri) -> Result<(), Denial> {
        let is_used = |place: &Place| {
            place
                .field
                .find(headers, uri, |value| !value.is_empty())
                .is_some()
        };
        if !self.admits_anonymous {
            Err(Denial::NoCredential)
        } else if self.places().any(is_used) {
            Err(Denial::OtherForm)
        } else {
            Ok(())
        }
    }

    /// Checks the credential in a field, with each entry that reads this field.
    async fn identify(
        &self,
        admission: &Admission,
        field: &Field,
        headers: &HeaderMap,
        uri: &Uri,
    ) -> Result<Arc<Identity>, Denial> {
        // The service might read another value than the gate.
        if field.is_repeated(headers, uri) {
            return Err(Denial::Repeated);
        }
        let mut first_denial = None;
        for entry in &self.entries {
            for place in &entry.places {
                if place.field == *field
                    && let Some(credential) = place.credential(headers, uri)
                {
                    match entry.identify(admission, &credential).await {
                        Err(denial) if denial.is_foreign() => first_denial.get_or_insert(denial),
                        decided => return decided,
                    };
                }
            }
        }
        Err(first_denial.unwrap_or(Denial::NoCredential))
    }

    pub(crate) fn refusal(&self, denial: &Denial) -> Refusal {
        let mut refusal = match denial {
            Denial::Token(TokenError::NoKeys) => {
                let refusal =
                    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, Reason::IssuerUnavailable);
                return refusal.with(RETRY_AFTER, 1);
            }
            Denial::NoCredential => Refusal::new(StatusCode::UNAUTHORIZED, Reason::NoCredential),
            Denial::Scope { identity, .. } => Refusal {
                identity: Some(identity.clone()),
                ..Refusal::new(StatusCode::FORBIDDEN, Reason::MissingScope)
            },
            _ => Refusal::new(StatusCode::UNAUTHORIZED, Reason::WrongCredential),
        };
        // Basic has the first line to itself, since some clients and proxies read no further.
        if let Some(basic) = self
            .entries
            .iter()
            .find_map(|entry| entry.basic_challenge())
        {
            refusal = refusal.with(WWW_AUTHENTICATE, basic);
        }
        let challenges: Vec<_> = self
            .entries
            .iter()
            .map(|entry| entry.challenge(denial))
            .collect();
        refusal.with(WWW_AUTHENTICATE, challenges.join(", "))
    }
}

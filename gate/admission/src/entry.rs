//! One `[[auth]]` entry: the check of its credentials, their removal, and its challenges.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use http::{HeaderMap, Uri, header::AUTHORIZATION};
use weir_model::requests::{Auth, Credential};

use crate::{
    denial::Denial,
    identity::Identity,
    jwt::{PolicyNames, Verifier},
    place::{Field, Form, Place, remove_parameter},
    shared::Admission,
};

/// An `[[auth]]` entry.
pub(crate) struct Entry {
    pub(crate) name: String,
    /// The places of the credential in the order of trial. The first one is a header.
    pub(crate) places: Vec<Place>,
    /// `None` for API keys.
    verifier: Option<Verifier>,
    /// `None` unless the entry names a claim for the plan.
    tokens_without_plan: Option<Arc<AtomicU64>>,
}

impl Entry {
    pub(crate) fn new(admission: &Admission, auth: &Auth, names: &Arc<PolicyNames>) -> Self {
        let jwt = match &auth.credential {
            Credential::Jwt(jwt) => Some(jwt),
            Credential::ApiKeys => None,
        };
        let expects_plan = jwt.is_some_and(|jwt| jwt.plan_claim.is_some());
        Self {
            name: auth.name.clone(),
            places: auth.places.iter().map(Place::new).collect(),
            verifier: jwt
                .map(|jwt| Verifier::new(&|source| admission.issuer(source), jwt, names.clone())),
            tokens_without_plan: expects_plan.then(|| admission.tokens_without_plan(&auth.name)),
        }
    }

    pub(crate) async fn identify(
        &self,
        admission: &Admission,
        credential: &[u8],
    ) -> Result<Arc<Identity>, Denial> {
        match &self.verifier {
            Some(verifier) => Ok(Arc::new(verifier.identify(&self.name, credential).await?)),
            None => admission.api_keys().identify(&self.name, credential),
        }
    }

    pub(crate) fn count_missing_plan(&self) {
        if let Some(count) = &self.tokens_without_plan {
            count.fetch_add(1, Relaxed);
        }
    }

    /// Removes API keys, and tokens in the query. A service may use `Authorization` or the parameter for other
    /// things, so these stay unless they hold a credential. A route that accepts the entry never gets the parameter.
    pub(crate) fn remove_credentials(
        &self,
        admission: &Admission,
        is_accepted: impl Fn() -> bool,
        headers: &mut HeaderMap,
        uri: &mut Uri,
    ) {
        for place in &self.places {
            let is_credential = |value: &[u8]| {
                place
                    .decode(value)
                    .is_some_and(|found| self.recognises(admission, &found))
            };
            match &place.field {
                Field::Header(name) if self.verifier.is_none() => {
                    if name != AUTHORIZATION
                        || place.field.find(headers, uri, is_credential).is_some()
                    {
                        headers.remove(name);
                    }
                }
                Field::Query(name) => {
                    let is_secret = |value: &[u8]| is_accepted() || is_credential(value);
                    if place.field.find(headers, uri, is_secret).is_some() {
                        remove_parameter(name, uri);
                    }
                }
                Field::Header(_) | Field::Cookie(_) => {}
            }
        }
    }

    fn recognises(&self, admission: &Admission, credential: &[u8]) -> bool {
        match &self.verifier {
            Some(verifier) => verifier.recognises(credential),
            None => admission.api_keys().contains(credential),
        }
    }

    /// Returns the challenge after which git and pip send their password, if the entry accepts that.
    pub(crate) fn basic_challenge(&self) -> Option<String> {
        let has_basic = self.places.iter().any(|place| place.form == Form::Basic);
        has_basic.then(|| format!("Basic realm=\"{}\"", self.name))
    }

    /// Returns the challenge for the entry's header.
    pub(crate) fn challenge(&self, denial: &Denial) -> String {
        let name = &self.name;
        if self.verifier.is_none()
            && let Some(Field::Header(header)) = self.places.first().map(|place| &place.field)
            && header != AUTHORIZATION
        {
            return format!("ApiKey realm=\"{name}\", header=\"{header}\"");
        }
        let error = match denial {
            Denial::Token(error) => {
                format!(", error=\"invalid_token\", error_description=\"{error}\"")
            }
            Denial::Scope { .. } => ", error=\"insufficient_scope\"".to_owned(),
            _ => String::new(),
        };
        format!("Bearer realm=\"{name}\"{error}")
    }
}

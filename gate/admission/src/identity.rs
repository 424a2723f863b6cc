//! An authenticated client.

use weir_model::requests::Route;

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Identity {
    /// The name of the `[[auth]]` entry that accepted it.
    pub auth: String,
    /// Its name within that entry; any text.
    pub customer: String,
    /// The claim `sub` of its token, or the id of its API key; any text.
    pub user: Option<String>,
    /// Its plan; any text.
    pub plan: Option<String>,
    /// The scopes that it was granted.
    pub scopes: Vec<String>,
    /// The names and values of those claims of its token that a route sends in headers.
    #[serde(skip)]
    pub claims: Vec<(String, String)>,
}

/// Returns the plan of a client, which has an identity or may be anonymous.
pub(crate) fn plan(identity: Option<&Identity>, is_anonymous: bool) -> Option<&str> {
    match identity {
        Some(identity) => identity.plan.as_deref(),
        None => is_anonymous.then_some(Route::ANONYMOUS),
    }
}

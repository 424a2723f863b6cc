//! The source of an issuer's keys: discovery, a URL or a file.

use std::{
    fmt, thread,
    time::{Duration, Instant},
};

use serde_json::Value;
use tokio::{sync::oneshot, time::timeout};
use weir_model::requests::{Jwt, Tenants};
use weir_system::regular_file;

use super::{
    download::{Downloader, FetchError, read_document},
    keys::KeySet,
};

/// Maximum time for a fetch, with discovery and redirects. Requests with a new key wait for it.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between two regular downloads. A key that the issuer withdrew is accepted for that long.
const DOWNLOAD_PERIOD: Duration = Duration::from_mins(5);
/// The same for a file.
const FILE_PERIOD: Duration = Duration::from_secs(1);

/// The place of an issuer's keys, and the way to it. Entries with equal sources share their keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeySource {
    /// An issuer with OpenID Connect Discovery.
    Discovery(String, Downloader),
    /// The URL of a JWK Set.
    Url(String, Downloader),
    /// The path of a JWK Set.
    File(String),
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Discovery(place, _) | Self::Url(place, _) | Self::File(place)) = self;
        f.write_str(place)
    }
}

impl KeySource {
    /// Returns the source for one of an entry's issuers.
    pub(super) fn of(jwt: &Jwt, discovery_url: String) -> Self {
        let downloader = Downloader {
            allows_plain_http: jwt.allows_plain_http,
            ca_file: jwt.ca_file.as_ref().map(Into::into),
        };
        match jwt.jwks.clone() {
            None => Self::Discovery(discovery_url, downloader),
            Some(path) if path.starts_with('/') => Self::File(path),
            Some(url) => Self::Url(url, downloader),
        }
    }

    pub(super) const fn refresh_period(&self) -> Duration {
        match self {
            Self::Discovery(..) | Self::Url(..) => DOWNLOAD_PERIOD,
            Self::File(_) => FILE_PERIOD,
        }
    }

    /// Fetches the keys in a thread of its own. One of the runtime's would delay the end of the process.
    pub(super) async fn fetch(&self) -> Result<KeySet, FetchError> {
        let source = self.clone();
        let deadline = Instant::now() + FETCH_TIMEOUT;
        let (sender, document) = oneshot::channel();
        thread::Builder::new()
            .name("issuer-keys".to_owned())
            .spawn(move || drop(sender.send(source.read(deadline))))?;
        let Ok(document) = timeout(FETCH_TIMEOUT, document).await else {
            return Err(format!("no answer within {FETCH_TIMEOUT:?}").into());
        };
        key_set(&document??)
    }

    fn read(&self, deadline: Instant) -> Result<Value, FetchError> {
        match self {
            Self::File(path) => read_document(regular_file::open(path.as_ref())?),
            Self::Url(url, downloader) => Ok(downloader.download(url.parse()?, deadline)?.0),
            Self::Discovery(issuer, downloader) => {
                let base = issuer
                    .trim_end_matches('/')
                    .replace(Tenants::PLACEHOLDER, Tenants::COMMON);
                let url = format!("{base}/.well-known/openid-configuration").parse()?;
                let (configuration, url) = downloader.download(url, deadline)?;
                let url = downloader.follow(&url, jwks_uri(issuer, &configuration)?)?;
                Ok(downloader.download(url, deadline)?.0)
            }
        }
    }
}

/// Returns the reason why a file with the keys of an issuer cannot be used, if there is one.
pub fn check_key_file(path: &str) -> Result<(), String> {
    let document = KeySource::File(path.to_owned()).read(Instant::now());
    let keys = document.and_then(|document| key_set(&document));
    keys.map(drop)
        .map_err(|error| format!("cannot read the keys of an issuer in {path}: {error}"))
}

fn key_set(document: &Value) -> Result<KeySet, FetchError> {
    Ok(KeySet::parse(document).ok_or("the document has no list \"keys\"; expected a JWK Set")?)
}

/// Returns the URL of the keys in a configuration, if that belongs to the issuer.
fn jwks_uri<'a>(issuer: &str, configuration: &'a Value) -> Result<&'a str, FetchError> {
    let named = &configuration["issuer"];
    if named != issuer {
        let is_shared = named.to_string().contains(Tenants::PLACEHOLDER);
        let more = if is_shared { ", and add `tenants`" } else { "" };
        return Err(format!(
            "its configuration names the issuer {named}; write that in `issuer`{more}"
        )
        .into());
    }
    Ok(configuration["jwks_uri"]
        .as_str()
        .ok_or("its configuration has no jwks_uri")?)
}

//! The download of an issuer's keys.

use std::{error::Error, fmt, net::IpAddr, time::Duration};

use bytes::Bytes;
use http::{
    Request, StatusCode, Uri,
    header::{ACCEPT, HOST, USER_AGENT},
    uri::PathAndQuery,
};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};
use weir_model::requests::Jwt;

use super::keys::KeySet;
use crate::system_tls;

/// Maximum time for a fetch, discovery included. Requests with a new key wait for it.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a document. A larger one fails the fetch.
const MAX_DOCUMENT_BYTES: usize = 1 << 20;

/// The reason of a failed fetch, for the log.
type FetchError = Box<dyn Error + Send + Sync>;

/// The place of an issuer's keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeySource {
    /// An issuer with OpenID Connect Discovery.
    Discovery(String),
    /// The URL of a JWK Set.
    Jwks(String),
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Discovery(url) | Self::Jwks(url)) = self;
        f.write_str(url)
    }
}

impl KeySource {
    pub(crate) fn of(jwt: &Jwt) -> Self {
        let discovery = || Self::Discovery(jwt.issuer.clone());
        jwt.jwks.clone().map_or_else(discovery, Self::Jwks)
    }

    pub(super) async fn fetch(&self) -> Result<KeySet, FetchError> {
        let download = async {
            match self {
                Self::Jwks(url) => download(&url.parse()?).await,
                Self::Discovery(issuer) => {
                    let base = issuer.trim_end_matches('/');
                    let url = format!("{base}/.well-known/openid-configuration").parse()?;
                    download(&jwks_url(issuer, &download(&url).await?)?).await
                }
            }
        };
        let document = timeout(FETCH_TIMEOUT, download).await;
        let document = document.map_err(|_| format!("no answer within {FETCH_TIMEOUT:?}"))??;
        let keys = KeySet::parse(&document);
        if keys.len() == 0 {
            return Err("the document has no key for RS, PS, ES256, ES384 or EdDSA".into());
        }
        Ok(keys)
    }
}

/// Returns the URL of the keys in an issuer's configuration. Only an issuer without TLS may name one
/// without TLS, on a loopback address.
fn jwks_url(issuer: &str, configuration: &Value) -> Result<Uri, FetchError> {
    let named = &configuration["issuer"];
    if named != issuer {
        return Err(
            format!("its configuration names the issuer {named}; write that in `issuer`").into(),
        );
    }
    let url = configuration["jwks_uri"].as_str();
    let url: Uri = url.ok_or("its configuration has no jwks_uri")?.parse()?;
    let is_loopback = host(&url) == "localhost"
        || host(&url)
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback());
    match url.scheme_str() {
        Some("https") => Ok(url),
        Some("http") if is_loopback && issuer.starts_with("http:") => Ok(url),
        _ => Err(format!("its jwks_uri is {url}; expected https://").into()),
    }
}

fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// Downloads a document of JSON. Redirects are not followed.
async fn download(url: &Uri) -> Result<Value, FetchError> {
    let downloaded = async {
        let is_plain = url.scheme_str() == Some("http");
        let port = url.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
        let stream = TcpStream::connect((host(url), port)).await?;
        if is_plain {
            return request(stream, url).await;
        }
        let name = ServerName::try_from(host(url).to_owned())?;
        let connector =
            tokio_rustls::TlsConnector::from(std::sync::Arc::new(system_tls::config(None)?));
        request(connector.connect(name, stream).await?, url).await
    };
    let downloaded = downloaded.await;
    downloaded.map_err(|error| format!("{url}: {}", weir_tls::explain(&*error)).into())
}

async fn request(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    url: &Uri,
) -> Result<Value, FetchError> {
    let request = Request::get(url.path_and_query().map_or("/", PathAndQuery::as_str))
        .header(
            HOST,
            url.authority().map_or("", |authority| authority.as_str()),
        )
        .header(ACCEPT, "application/json")
        .header(USER_AGENT, "weir-gate")
        .body(Empty::<Bytes>::new())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let exchange = async move {
        let answer = sender.send_request(request).await?;
        if answer.status() != StatusCode::OK {
            return Err(format!("the answer is {}; expected 200", answer.status()).into());
        }
        let body = Limited::new(answer.into_body(), MAX_DOCUMENT_BYTES);
        Ok(serde_json::from_slice(&body.collect().await?.to_bytes())?)
    };
    // The connection ends when the exchange drops the sender, and its errors reach the exchange.
    tokio::join!(exchange, connection).0
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn discovery_names_the_same_issuer_and_a_safe_url() {
        let (secure, local) = ("https://id.example.net", "http://127.0.0.1:1");
        for (issuer, named, url, is_accepted) in [
            (secure, secure, "https://keys.example.net/k", true),
            (
                secure,
                "https://id.example.net/",
                "https://keys.example.net/k",
                false,
            ),
            (secure, secure, "http://keys.example.net/k", false),
            (secure, secure, "http://127.0.0.1/k", false),
            (secure, secure, "/k", false),
            (local, local, "http://[::1]:2/k", true),
            (local, local, "http://192.0.2.1/k", false),
        ] {
            let configuration = json!({ "issuer": named, "jwks_uri": url });
            assert_eq!(
                jwks_url(issuer, &configuration).is_ok(),
                is_accepted,
                "{configuration}"
            );
        }
    }
}

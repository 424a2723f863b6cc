//! An issuer of tokens, with discovery.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::SystemTime,
};

use aws_lc_rs::{
    encoding::AsDer as _,
    rsa::{self, KeySize},
    signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
        Ed25519KeyPair,
    },
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, EncodingKey, crypto, jwk::Jwk};
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs::default_provider,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use serde_json::{Value, json};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;

use crate::gateway::support::{Backend, answer, free_address};

/// The bytes of PKCS #8 before an RSA key of 2,048 bits.
const PKCS8_HEAD_BYTES: usize = 26;

/// A private key.
#[derive(Clone)]
pub(super) struct Key {
    pub id: String,
    pub algorithm: Algorithm,
    pub secret: EncodingKey,
}

impl Key {
    pub(super) fn new(id: &str, algorithm: Algorithm) -> Self {
        let curve = |curve| {
            let pair = EcdsaKeyPair::generate(curve).unwrap();
            EncodingKey::from_ec_der(pair.to_pkcs8v1().unwrap().as_ref())
        };
        let secret = match algorithm {
            Algorithm::ES256 => curve(&ECDSA_P256_SHA256_FIXED_SIGNING),
            Algorithm::ES384 => curve(&ECDSA_P384_SHA384_FIXED_SIGNING),
            Algorithm::EdDSA => {
                let pair = Ed25519KeyPair::generate().unwrap();
                EncodingKey::from_ed_der(pair.to_pkcs8v1().unwrap().as_ref())
            }
            _ => {
                let pair = rsa::KeyPair::generate(KeySize::Rsa2048).unwrap();
                EncodingKey::from_rsa_der(&pair.as_der().unwrap().as_ref()[PKCS8_HEAD_BYTES..])
            }
        };
        let id = id.to_owned();
        Self {
            id,
            algorithm,
            secret,
        }
    }

    pub(super) fn public(&self) -> Value {
        let key = Jwk::from_encoding_key(&self.secret, self.algorithm).unwrap();
        changed(json!(key), json!({ "kid": self.id }))
    }

    /// Returns the value of `Authorization`. `header` changes the token's header.
    pub(super) fn bearer(&self, header: Value, claims: &Value) -> String {
        let header = changed(json!({ "alg": self.algorithm, "kid": self.id }), header);
        let message = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let message = message.join(".");
        let signature = crypto::sign(message.as_bytes(), &self.secret, self.algorithm).unwrap();
        format!("Bearer {message}.{signature}")
    }
}

/// Returns an object with other members; `null` removes one.
pub(super) fn changed(mut object: Value, changes: Value) -> Value {
    let members = object.as_object_mut().unwrap();
    members.extend(changes.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    object
}

/// Returns the seconds since the Unix epoch.
pub(super) fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64()
}

pub(super) struct Issuer {
    pub server: Backend,
    /// The key that it publishes at first.
    pub key: Key,
    /// `None` while it answers 500.
    published: Arc<Mutex<Option<Vec<Value>>>>,
}

impl Issuer {
    pub(super) async fn start() -> Self {
        let key = Key::new("first", Algorithm::ES256);
        let published = Arc::new(Mutex::new(Some(vec![key.public()])));
        let keys = published.clone();
        let server = Backend::with(move |request| {
            let url = format!("http://{}", request.header("host").unwrap());
            std::future::ready(match (request.target.as_str(), &*keys.lock().unwrap()) {
                ("/.well-known/openid-configuration", _) => answer(
                    200,
                    json!({ "issuer": url, "jwks_uri": format!("{url}/keys") }).to_string(),
                ),
                ("/keys", Some(keys)) => answer(200, json!({ "keys": keys }).to_string()),
                _ => answer(500, ""),
            })
        });
        Self {
            server: server.await,
            key,
            published,
        }
    }

    pub(super) fn publish(&self, keys: Option<Vec<Value>>) {
        *self.published.lock().unwrap() = keys;
    }

    /// Returns the number of requests for its keys.
    pub(super) fn fetches(&self) -> usize {
        let requests = self.server.received().into_iter();
        requests.filter(|request| request.target == "/keys").count()
    }

    /// Returns its entry of a requests file.
    pub(super) fn auth(&self, name: &str) -> String {
        let url = self.server.url();
        format!(
            "[[auth]]\nname = \"{name}\"\njwt = {{ issuer = \"{url}\", audience = \"api\" }}\ncustomer = \"sub\"\nplan = \"tier\"\n"
        )
    }

    /// Returns valid claims of the customer `acme`, with changes.
    pub(super) fn claims(&self, changes: Value) -> Value {
        let valid = json!({ "iss": self.server.url(), "aud": "api", "sub": "acme", "exp": now() as u64 + 3_600 });
        changed(valid, changes)
    }

    /// Returns the value of `Authorization` for [`Issuer::claims`].
    pub(super) fn bearer(&self, changes: Value) -> String {
        self.key.bearer(json!({}), &self.claims(changes))
    }
}

/// Serves TLS in front of a server, and returns its address. `issue` returns the certificate and the key for a host.
pub(super) async fn tls_front(
    plain: SocketAddr,
    issue: impl FnOnce(&str) -> (PathBuf, PathBuf),
) -> SocketAddr {
    let address = free_address();
    let (certificate, key) = issue(&address.ip().to_string());
    let certificates = vec![CertificateDer::from_pem_file(certificate).unwrap()];
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()));
    let config = config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = config.with_single_cert(certificates, PrivateKeyDer::from_pem_file(key).unwrap());
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind(address).await.unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let handshake = acceptor.accept(stream);
            tokio::spawn(async move {
                if let Ok(mut stream) = handshake.await {
                    let mut server = TcpStream::connect(plain).await.unwrap();
                    let _ = copy_bidirectional(&mut stream, &mut server).await;
                }
            });
        }
    });
    address
}

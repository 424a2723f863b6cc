//! An issuer of JWTs, whose key `openssl` makes for one run.

use std::{fs, process::Command};

use anyhow::{Context as _, Result, ensure};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

pub(crate) const NAME: &str = "https://id.example.net";
pub(crate) const AUDIENCE: &str = "api";

/// The public key in two forms, and two tokens.
pub(crate) struct Issuer {
    pub(crate) pem: String,
    pub(crate) jwks: Value,
    pub(crate) token: String,
    /// A token with valid claims, and the signature of other ones.
    pub(crate) forgery: String,
}

impl Issuer {
    pub(crate) fn new() -> Result<Self> {
        let files = tempfile::tempdir()?;
        let openssl = |arguments: &str| {
            let mut openssl = Command::new("openssl");
            openssl.current_dir(&files).args(arguments.split(' '));
            let output = openssl.output().context("cannot run openssl")?;
            ensure!(output.status.success(), "openssl has failed: {output:?}");
            Ok(output.stdout)
        };
        openssl("genrsa -out key 2048")?;
        // In DER, the 256 bytes of the modulus are followed by five for the exponent.
        let public = openssl("rsa -in key -RSAPublicKey_out -outform DER")?;
        let modulus = URL_SAFE_NO_PAD.encode(&public[public.len() - 261..][..256]);
        fs::write(files.path().join("message"), message("customer-1"))?;
        let signature = URL_SAFE_NO_PAD.encode(openssl("dgst -sha256 -sign key message")?);
        Ok(Self {
            pem: String::from_utf8(openssl("rsa -in key -pubout")?)?,
            jwks: json!({"keys": [{"kty": "RSA", "kid": "one", "n": modulus, "e": "AQAB"}]}),
            token: format!("{}.{signature}", message("customer-1")),
            forgery: format!("{}.{signature}", message("customer-2")),
        })
    }
}

/// Returns the signed part of a token.
fn message(subject: &str) -> String {
    let header = json!({"alg": "RS256", "typ": "JWT", "kid": "one"});
    let claims = json!({
        "iss": NAME,
        "aud": AUDIENCE,
        "sub": subject,
        "scope": "orders:read orders:write",
        "iat": 1_700_000_000,
        "exp": 4_000_000_000_u32,
    });
    [header, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".")
}

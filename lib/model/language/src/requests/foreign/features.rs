//! Features of other proxies that the gateway leaves to a proxy in front of it.

/// The keys by which people ask for a feature, with the alternative.
const FEATURES: [(&[&str], &str); 8] = [
    (
        &[
            "forward_auth",
            "forwardauth",
            "auth_request",
            "ext_authz",
            "oidc",
            "oauth2",
        ],
        "for logins, put a login proxy in front, and list its headers in `trusted_headers` of the gate file",
    ),
    (
        &["acme", "letsencrypt", "auto_https", "autocert"],
        "let certbot or cert-manager write the files in `certificates` of the gate file",
    ),
    (
        &[
            "client_ca",
            "client_ca_file",
            "client_auth",
            "client_certificate",
            "client_certificates",
            "ssl_verify_client",
            "mtls",
        ],
        "let a proxy in front check client certificates, and list its header in `trusted_headers` of the gate file",
    ),
    (
        &["regex", "regexp", "path_regex", "path_regexp", "rewrite"],
        "write a `path` with variables like \"/users/{id}\", `strip_prefix` and `add_prefix`, or use a proxy in front",
    ),
    (
        &["compress", "compression", "gzip", "brotli", "encode"],
        "let the service or a proxy in front compress",
    ),
    (
        &["cache", "proxy_cache", "cache_ttl"],
        "put a cache or a CDN in front",
    ),
    (
        &["limit_rate", "bandwidth", "download_rate"],
        "let a proxy in front pace responses, as nginx does with `limit_rate`",
    ),
    (
        &["http3", "h3", "quic"],
        "let a proxy in front speak HTTP/3",
    ),
];

/// Returns the advice for an unknown key that asks for such a feature.
#[must_use]
pub fn absent_feature(key: &str) -> Option<String> {
    let key = key.to_ascii_lowercase().replace('-', "_");
    let (_, alternative) = FEATURES
        .iter()
        .find(|(keys, _)| keys.contains(&key.as_str()))?;
    Some(format!("Weir does not have this; {alternative}"))
}

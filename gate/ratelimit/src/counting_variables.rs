//! The variables of the counters and of the other servers.

use weir_counting::PeerTlsFiles;
use weir_tls::FleetSecret;

use crate::variables::{Result, Variables};

pub(crate) fn read(variables: &Variables) -> Result<weir_counting::Settings> {
    let names = [
        "WEIR_PEERS_TLS_CACERT",
        "WEIR_PEERS_TLS_CERT",
        "WEIR_PEERS_TLS_KEY",
    ];
    let tls = variables.all_or_none(names)?;
    let max_keys = variables.count("WEIR_MAX_KEYS", 1)?;
    let defaults = weir_counting::Settings::default();
    Ok(weir_counting::Settings {
        peers: variables.list("WEIR_PEERS").map(str::to_owned).collect(),
        listen: variables.parsed("WEIR_PEERS_LISTEN", "IP:PORT", |text| text.parse().ok())?,
        tls: tls.map(|[ca, certificate, key]| PeerTlsFiles {
            ca,
            certificate,
            key,
        }),
        listener: None,
        fleet: None,
        directory: variables.text("WEIR_STATE_DIR").map(Into::into),
        secret: variables.text("WEIR_PEERS_SECRET").map(str::to_owned),
        secret_file: variables.path(FleetSecret::VARIABLE),
        is_insecure: variables.flag("WEIR_INSECURE", false)?,
        max_keys: max_keys.unwrap_or(defaults.max_keys),
        timeout: variables.interval("WEIR_PEERS_TIMEOUT", defaults.timeout)?,
    })
}

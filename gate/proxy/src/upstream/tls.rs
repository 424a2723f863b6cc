//! TLS towards the endpoints of one service.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use rustls::pki_types::ServerName;
use weir_admission::system_tls;

use tokio_rustls::{TlsConnector, client::TlsStream};
use weir_model::requests::ServiceTls;
use weir_tls::{TlsError, WatchedFiles};

use super::dial::ConnectError;
use crate::socket::Socket;

/// A client of TLS with the name and the authorities of a service.
pub(super) struct Verifier {
    pub(super) declared: ServiceTls,
    /// It is empty until a connection has read the authorities, so a missing `ca_file` can still be supplied.
    connectors: OnceLock<WatchedFiles<Connectors>>,
}

struct Connectors {
    http1: TlsConnector,
    http2: TlsConnector,
}

impl Verifier {
    pub(super) const fn new(declared: ServiceTls) -> Self {
        Self {
            declared,
            connectors: OnceLock::new(),
        }
    }

    /// Completes the handshake with the endpoint at `host`.
    pub(super) async fn secure(
        &self,
        socket: Socket,
        host: &str,
        is_http2: bool,
    ) -> Result<TlsStream<Socket>, ConnectError> {
        let name = self.declared.name.as_deref().unwrap_or(host);
        let name = ServerName::try_from(name.to_owned())?;
        let both = self.connectors()?;
        let connector = if is_http2 { &both.http2 } else { &both.http1 };
        Ok(connector.connect(name, socket).await?)
    }

    fn connectors(&self) -> Result<Arc<Connectors>, TlsError> {
        if let Some(watched) = self.connectors.get() {
            return Ok(watched.current());
        }
        let file = self.declared.ca_file.as_ref().map(PathBuf::from);
        let watched = WatchedFiles::new(Vec::from_iter(file.clone()), move |_| {
            Connectors::read(file.as_deref())
        })?;
        Ok(self.connectors.get_or_init(|| watched).current())
    }
}

impl Connectors {
    fn read(ca_file: Option<&Path>) -> Result<Self, TlsError> {
        let config = system_tls::config(ca_file).map_err(TlsError::Reader)?;
        let [http1, http2] = ["http/1.1", "h2"].map(|protocol| {
            let mut config = config.clone();
            config.alpn_protocols = vec![protocol.into()];
            Arc::new(config).into()
        });
        Ok(Self { http1, http2 })
    }
}

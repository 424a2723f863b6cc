//! The transport to an endpoint: its socket, and TLS.

use std::{
    error::Error,
    io,
    sync::{Arc, LazyLock},
};

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use weir_model::requests::Scheme;

use super::service::Target;
use crate::system_tls;

static TLS_HTTP1: LazyLock<Tls> = LazyLock::new(|| connector("http/1.1"));
static TLS_HTTP2: LazyLock<Tls> = LazyLock::new(|| connector("h2"));

type Tls = Result<TlsConnector, Arc<io::Error>>;
pub(super) type ConnectError = Box<dyn Error + Send + Sync>;

pub(super) trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// Resolves the endpoint's name anew, and connects to the first address that answers.
pub(super) async fn open(
    target: &Target,
    is_http2: bool,
) -> Result<TokioIo<Box<dyn Transport>>, ConnectError> {
    let endpoint = &target.endpoint;
    let tls = if is_http2 { &TLS_HTTP2 } else { &TLS_HTTP1 };
    let socket = weir_tls::dial(&endpoint.host, endpoint.port).await?;
    Ok(TokioIo::new(if endpoint.scheme == Scheme::Https {
        let name = ServerName::try_from(endpoint.host.clone())?;
        Box::new((**tls).clone()?.connect(name, socket).await?)
    } else {
        Box::new(socket)
    }))
}

fn connector(protocol: &str) -> Tls {
    let mut config = system_tls::config(None)?;
    config.alpn_protocols = vec![protocol.into()];
    Ok(Arc::new(config).into())
}

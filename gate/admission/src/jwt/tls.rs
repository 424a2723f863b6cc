//! TLS for the HTTP client `ureq`. Its own TLS cannot take the settings of [`system_tls`].

use std::{
    io::{self, Read as _, Write as _},
    path::PathBuf,
};

use rustls::{ClientConnection, StreamOwned, pki_types::ServerName};
use ureq::{
    Error,
    unversioned::transport::{
        Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport,
        TransportAdapter,
    },
};

use crate::system_tls;

/// The last step of a connection, which adds TLS for `https://`.
#[derive(Debug)]
pub(super) struct TlsConnector {
    pub(super) ca_file: Option<PathBuf>,
}

impl<Plain: Transport> Connector<Plain> for TlsConnector {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        plain: Option<Plain>,
    ) -> Result<Option<Self::Out>, Error> {
        let plain: Self::Out = Box::new(plain.ok_or(Error::ConnectionFailed)?);
        if !details.needs_tls() {
            return Ok(Some(plain));
        }
        let host = details.uri.host().unwrap_or_default();
        let name = ServerName::try_from(host.trim_matches(['[', ']'])).map_err(io::Error::other)?;
        let config = system_tls::config(self.ca_file.as_deref())?;
        let session =
            ClientConnection::new(config.into(), name.to_owned()).map_err(io::Error::other)?;
        let socket = TransportAdapter::new(plain, details.current_time.clone());
        Ok(Some(Box::new(TlsTransport {
            stream: StreamOwned::new(session, socket),
            buffers: LazyBuffers::new(
                details.config.input_buffer_size(),
                details.config.output_buffer_size(),
            ),
        })))
    }
}

/// A connection whose first write makes the handshake.
struct TlsTransport {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TlsTransport")
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, bytes: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..bytes])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let bytes = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(bytes);
        Ok(bytes > 0)
    }

    /// Returns false, so that no connection is kept. Fetches are minutes apart.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        true
    }
}

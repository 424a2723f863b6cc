//! Single connections to endpoints, with HTTP/1.1 or HTTP/2.

pub(super) mod http1;
pub(super) mod http2;

use std::{io, time::Duration};

use http::{Response, request::Parts};
use nix::errno::Errno;
use tokio::time::timeout;
use weir_tls::DialError;

use super::{dial::ConnectError, service::Target};
use crate::body::Inbound;

/// The time limit for the name, the connection and the handshakes together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest head of an answer. A longer head is a failure.
const MAX_HEAD_BYTES: u32 = 64 << 10;

/// The head of an answer.
pub(crate) type Sent = Result<Response<Inbound>, Failure>;

/// The reason why a connection has brought no response.
pub(crate) enum Failure {
    /// It had closed before it took anything of the request with this head.
    Unsent(Box<Parts>),
    /// The endpoint has declared that it did nothing, by `REFUSED_STREAM` or, if it closes, by GOAWAY.
    Unprocessed { is_closing: bool },
    /// The endpoint may have processed the request.
    Broken,
}

/// The reason why there is no connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoLink {
    Unreachable,
    /// The gate is at its bound, or lacks files or ports. The endpoint is not at fault.
    Exhausted,
}

impl NoLink {
    fn of(error: &ConnectError) -> Self {
        let is_local = |error: &io::Error| {
            let number = error.raw_os_error().map(Errno::from_raw);
            matches!(
                number,
                Some(Errno::EMFILE | Errno::ENFILE | Errno::EADDRNOTAVAIL)
            )
        };
        match error.downcast_ref() {
            Some(DialError::UnknownHost { source, .. }) if is_local(source) => Self::Exhausted,
            Some(DialError::Unreachable(all)) if all.iter().all(|(_, error)| is_local(error)) => {
                Self::Exhausted
            }
            None if error.downcast_ref().is_some_and(is_local) => Self::Exhausted,
            _ => Self::Unreachable,
        }
    }
}

/// Bounds an attempt to connect, and logs its failure.
async fn logged<T>(
    target: &Target,
    attempt: impl Future<Output = Result<T, ConnectError>>,
) -> Result<T, NoLink> {
    let result = timeout(CONNECT_TIMEOUT, attempt).await;
    let result = result.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()));
    target.note_connection(result.as_ref().err());
    result.map_err(|error| NoLink::of(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_files_or_ports_is_not_the_fault_of_the_endpoint() {
        for (number, expected) in [
            (Errno::EMFILE, NoLink::Exhausted),
            (Errno::EADDRNOTAVAIL, NoLink::Exhausted),
            (Errno::ECONNREFUSED, NoLink::Unreachable),
        ] {
            let error = DialError::Unreachable(vec![(([192, 0, 2, 7], 80).into(), number.into())]);
            assert_eq!(NoLink::of(&error.into()), expected);
        }
    }
}

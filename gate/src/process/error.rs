//! Errors of a start.

use std::{io, path::PathBuf};

use thiserror::Error;
use weir_counting::StartError as Counters;
use weir_serving::SocketAddress;

/// The reason why a gate cannot start, or go on.
#[derive(Debug, Error)]
pub enum StartError {
    /// The boot clock differs from the host's, on which leases end.
    #[error(
        "the boot clock has an offset of {0} in this time namespace, so leases would end at the \
         wrong time; start the gate in the host's time namespace"
    )]
    TimeNamespace(String),
    /// A port or a Unix socket cannot be opened.
    #[error("cannot listen for {purpose} on {address}: {source}{advice}")]
    Listen {
        /// The purpose of the socket.
        purpose: &'static str,
        /// Its address.
        address: SocketAddress,
        /// The system's error.
        source: io::Error,
        /// The likely cause after a semicolon, or nothing.
        advice: String,
    },
    /// The counters cannot start.
    #[error(transparent)]
    Counting(#[from] weir_counting::StartError),
    /// The proxy cannot start.
    #[error(transparent)]
    Proxy(#[from] weir_proxy::StartError),
    /// The file for usage records cannot be opened.
    #[error("cannot open {} for usage records: {source}", path.display())]
    UsageLog {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The process of a reload would serve worse than the one before it.
    #[error("the new process did not become ready: {0}")]
    NotReady(&'static str),
    /// The node has set its files aside, and joins another fleet.
    #[error(
        "this host has left its fleet; start the gate again, which sets the files of that fleet aside"
    )]
    Departure,
    /// The system refuses a thread, a signal handler or a file descriptor.
    #[error("cannot start: {0}")]
    System(#[from] io::Error),
}

impl StartError {
    /// Returns true if every further start would fail in the same way. An address that the host lacks may still
    /// appear, and so may space on a disk.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        match self {
            Self::TimeNamespace(_) => true,
            Self::Counting(Counters::Secret(_) | Counters::Unprotected) => true,
            Self::Listen { source, .. } | Self::Counting(Counters::Listen { source, .. }) => {
                source.kind() != io::ErrorKind::AddrNotAvailable
            }
            Self::Proxy(weir_proxy::StartError::AccessLog { source, .. })
            | Self::UsageLog { source, .. } => source.kind() != io::ErrorKind::StorageFull,
            Self::Counting(_)
            | Self::Proxy(_)
            | Self::NotReady(_)
            | Self::Departure
            | Self::System(_) => false,
        }
    }
}

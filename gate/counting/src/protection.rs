//! The proof that a server demands from others, and its sources: certificates, a secret file, or the seed.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs as _},
    path::Path,
};

use tracing::warn;
use weir_model::NodeId;
use weir_tls::{Credentials, Expected, FleetSecret, Security, TlsError, TlsFiles, issue::Subject};

use crate::settings::{PeerTlsFiles, Settings, StartError};

/// The warning of a server that takes callers without a secret.
pub(crate) const INSECURE: &str = "anyone who reaches the port for other servers can change counters, since it also accepts plain text";

/// The rules for new links.
#[derive(Clone, Debug, Default)]
pub(crate) enum Protection {
    /// No link is opened or accepted.
    #[default]
    Closed,
    /// Plain text that does not leave the host.
    Loopback,
    /// Plain text with any host.
    Insecure,
    /// TLS with the certificate of the settings.
    Own(Credentials),
    /// TLS with a certificate that is derived from a secret.
    Derived {
        credentials: Credentials,
        /// The trusted authorities, as DER.
        authorities: Vec<Vec<u8>>,
        /// True if plain text is allowed too.
        is_insecure: bool,
    },
}

impl Protection {
    /// Returns the protection of a server with a list of peers. It `is_local` if all its addresses are on loopback.
    pub(crate) fn of_peers(
        settings: &Settings,
        is_local: bool,
        warn: &mut dyn FnMut(String),
    ) -> Result<Self, StartError> {
        if let Some(files) = &settings.tls {
            return Self::of_files(files, false);
        }
        let seed = settings.secret.as_deref();
        let is_insecure = settings.is_insecure;
        let needs_file = seed.is_none() && !is_local && !is_insecure;
        let file = secret_file(settings.secret_file.as_deref(), needs_file, warn)?;
        if is_insecure {
            warn(format!(
                "{INSECURE}; remove WEIR_INSECURE once all servers have the same secret"
            ));
        }
        // Peers are in no fleet, so their certificates name no host.
        let subject = Subject::Gate(NodeId::from_u128(0));
        let issued = match (file, seed) {
            (Some(file), Some(seed)) if is_insecure => {
                file.issue_beside(&FleetSecret::of_text(seed), subject, "peer")
            }
            (Some(file), _) => file.issue(subject, "peer"),
            (None, Some(seed)) => {
                if !is_local && seed.len() < FleetSecret::MIN_CHARACTERS {
                    warn(format!(
                        "WEIR_PEERS_SECRET has fewer than {} characters, so a caller may guess it; \
                         add a secret file from `weir secret new`, which keeps the counters",
                        FleetSecret::MIN_CHARACTERS
                    ));
                }
                FleetSecret::of_text(seed).issue(subject, "peer")
            }
            (None, None) if is_insecure => return Ok(Self::Insecure),
            (None, None) if is_local => return Ok(Self::Loopback),
            (None, None) => return Err(StartError::Unprotected),
        };
        let issued = issued.map_err(|error| TlsError::Derived(error.to_string()));
        issued
            .and_then(|issued| Self::of_derived(issued, is_insecure))
            .map_err(StartError::Secret)
    }

    /// Reads the certificate of the settings. In a fleet it must name a gate.
    pub(crate) fn of_files(files: &PeerTlsFiles, is_in_fleet: bool) -> Result<Self, StartError> {
        let load = if is_in_fleet {
            Credentials::load
        } else {
            Credentials::load_unnamed
        };
        let credentials = load(TlsFiles {
            ca: Some(files.ca.clone()),
            certificate: files.certificate.clone(),
            key: files.key.clone(),
        })?;
        if is_in_fleet && credentials.identity().gate.is_none() {
            return Err(StartError::NotAGate(files.certificate.clone()));
        }
        if let Err(reason) = credentials.check_own() {
            warn!(
                reason,
                "the other servers will refuse this server's certificate"
            );
        }
        Ok(Self::Own(credentials.announced_as("peers")))
    }

    pub(crate) fn of_derived(
        issued: weir_tls::DerivedCertificate,
        is_insecure: bool,
    ) -> Result<Self, TlsError> {
        Ok(Self::Derived {
            authorities: issued.authorities.clone(),
            credentials: Credentials::of_derived(issued)?,
            is_insecure,
        })
    }

    /// Returns the security of connections; `None` if there may be none.
    pub(crate) fn security(&self) -> Option<Security> {
        Some(match self {
            Self::Closed => return None,
            Self::Loopback | Self::Insecure => Security::Plain,
            Self::Derived {
                credentials,
                is_insecure: true,
                ..
            } => Security::Optional(credentials.clone()),
            Self::Own(credentials) | Self::Derived { credentials, .. } => {
                Security::Tls(credentials.clone())
            }
        })
    }

    /// Returns the server that has to answer over TLS. In a fleet it is the gate of `host`.
    pub(crate) fn expected(&self, host: Option<NodeId>) -> Expected {
        match (host, self) {
            (Some(host), _) => Expected::Gate(host),
            (None, Self::Derived { .. }) => Expected::AnyGate,
            (None, _) => Expected::AnyCertificate,
        }
    }

    /// Returns true if the server may listen on this address, or connect to it.
    pub(crate) fn allows(&self, address: SocketAddr) -> bool {
        match self {
            Self::Closed => false,
            Self::Loopback => is_loopback(&address),
            _ => true,
        }
    }

    /// Returns true if a link in plain text may go on that began under `earlier`.
    pub(crate) const fn keeps_plain_text_of(&self, earlier: &Self) -> bool {
        match self {
            Self::Insecure => true,
            Self::Loopback => matches!(earlier, Self::Loopback),
            Self::Derived { is_insecure, .. } => *is_insecure,
            Self::Closed | Self::Own(_) => false,
        }
    }

    /// Returns true if `earlier` has trusted a secret that this one does not.
    pub(crate) fn has_dropped_secret_of(&self, earlier: &Self) -> bool {
        let authorities = self.authorities();
        (earlier.authorities().iter()).any(|one| !authorities.contains(one))
    }

    fn authorities(&self) -> &[Vec<u8>] {
        match self {
            Self::Derived { authorities, .. } => authorities,
            _ => &[],
        }
    }
}

impl Settings {
    /// Checks that a server with `peers` and without `tls` could protect its port. It looks up their names if that
    /// matters.
    ///
    /// # Errors
    ///
    /// [`StartError::Unprotected`] or [`StartError::Secret`].
    pub fn check_secret(&self) -> Result<(), StartError> {
        if self.peers.is_empty() || self.tls.is_some() {
            return Ok(());
        }
        let check = |is_local| Protection::of_peers(self, is_local, &mut drop).map(drop);
        check(false).or_else(|_| {
            let listed = (self.peers.iter()).flat_map(|name| name.trim().to_socket_addrs());
            check(is_local(self.listen, &Vec::from_iter(listed.flatten())))
        })
    }
}

fn is_loopback(address: &SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// Returns true if a server that listens on `own`, or else on one of the `listed` addresses, stays on loopback.
pub(crate) fn is_local(own: Option<SocketAddr>, listed: &[SocketAddr]) -> bool {
    (own.is_some() || !listed.is_empty()) && own.iter().chain(listed).all(is_loopback)
}

/// Reads the named file, or else the default one. That often belongs to a node on the same host, so a server that can
/// do without it goes on if it may not read it.
fn secret_file(
    named: Option<&Path>,
    is_needed: bool,
    warn: &mut dyn FnMut(String),
) -> Result<Option<FleetSecret>, StartError> {
    match FleetSecret::find(named) {
        Err(TlsError::Unreadable { path, source })
            if named.is_none()
                && !is_needed
                && source.kind() == io::ErrorKind::PermissionDenied =>
        {
            warn(format!(
                "going on without {}: {source}; if the other servers use that secret, \
                 name a copy that this user can read in WEIR_SECRET_FILE",
                path.display()
            ));
            Ok(None)
        }
        found => found.map_err(StartError::Secret),
    }
}

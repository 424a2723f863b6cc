//! The protection of a gate in a fleet, which follows the certificate that its node issues.

use prost::Message as _;
use tokio::{sync::watch, task::JoinSet};
use tracing::{info, warn};
use weir_node_client::SavedCopy;
use weir_proto::gate::v1::{GateCertificate, Host};
use weir_tls::DerivedCertificate;

use crate::{
    protection::{INSECURE, Protection},
    settings::{FleetSettings, Settings, StartError},
};

/// The latest certificate, with which a gate that starts while its node is down still reaches the others. It is empty
/// if the node has stopped issuing one.
pub const CERTIFICATE_COPY: SavedCopy = SavedCopy {
    file: "certificate",
    content: "the certificate",
};

/// See the [module](self).
pub(crate) struct Issued {
    protection: watch::Sender<Protection>,
    /// The certificate in use, which a task saves.
    certificate: watch::Sender<GateCertificate>,
    /// True if the gate itself has `WEIR_INSECURE`.
    is_insecure: bool,
    /// True if the node was insecure in its latest message; `None` before the first one.
    is_node_insecure: Option<bool>,
}

impl Issued {
    /// Begins with the gate's own certificate, or else with the saved one.
    pub(crate) fn start(
        settings: &Settings,
        fleet: &FleetSettings,
        tasks: &mut JoinSet<()>,
    ) -> Result<Self, StartError> {
        let saved = (settings.tls.is_none()).then(|| CERTIFICATE_COPY.read(&fleet.state_dir));
        let (certificate, changes) = watch::channel(saved.flatten().unwrap_or_default());
        tasks.spawn(CERTIFICATE_COPY.save_each(
            &fleet.state_dir,
            changes,
            |certificate: &GateCertificate, to| to.write_all(&certificate.encode_to_vec()),
        ));
        let issued = Self {
            protection: watch::Sender::default(),
            certificate,
            is_insecure: settings.is_insecure,
            is_node_insecure: None,
        };
        issued.protection.send_replace(match &settings.tls {
            Some(files) => Protection::of_files(files, true)?,
            None => issued.derive(),
        });
        Ok(issued)
    }

    /// Returns the present protection, and its changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Protection> {
        self.protection.subscribe()
    }

    /// Puts a message of the node in force, unless the gate has a certificate of its own.
    pub(crate) fn follow(&mut self, host: &Host) {
        if matches!(*self.protection.borrow(), Protection::Own(_)) {
            return;
        }
        let certificate = host.certificate.clone().unwrap_or_default();
        let is_new = *self.certificate.borrow() != certificate;
        let was_insecure = self.is_node_insecure.replace(host.is_insecure);
        if !is_new && was_insecure == Some(host.is_insecure) {
            return;
        }
        if is_new {
            if !certificate.chain.is_empty() {
                info!("the node has issued a certificate for the links to other gates");
            }
            self.certificate.send_replace(certificate);
        }
        if self.is_insecure {
            warn!("{INSECURE}; remove WEIR_INSECURE from the gate once all hosts have the secret");
        } else if host.is_insecure {
            warn!("{INSECURE}; remove `insecure` from the node once all hosts have the secret");
        }
        self.protection.send_replace(self.derive());
    }

    fn derive(&self) -> Protection {
        let is_insecure = self.is_insecure || self.is_node_insecure == Some(true);
        let GateCertificate {
            authorities,
            chain,
            key,
        } = self.certificate.borrow().clone();
        if chain.is_empty() {
            return match self.is_node_insecure {
                _ if is_insecure => Protection::Insecure,
                Some(_) => Protection::Loopback,
                None => Protection::Closed,
            };
        }
        let issued = DerivedCertificate {
            authorities,
            chain,
            key,
        };
        Protection::of_derived(issued, is_insecure).unwrap_or_else(|error| {
            warn!(%error, "the gate has no links until its node issues another certificate");
            Protection::Closed
        })
    }
}

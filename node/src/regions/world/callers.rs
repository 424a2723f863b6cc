//! The region from which a call comes.

use tonic::{Request, Status};
use weir_model::FleetId;
use weir_tls::Peer;

use super::World;

/// Metadata key with the identity of the calling fleet.
const FLEET: &str = "weir-fleet";

/// Returns an error unless the caller has the certificate of a node.
pub(crate) fn check_node<T>(request: &Request<T>) -> Result<(), Status> {
    let peer = request.extensions().get::<Peer>();
    match peer.and_then(|peer| peer.identity?.node) {
        Some(_) => Ok(()),
        None => Err(Status::permission_denied(
            "links between regions need TLS, and the certificate of a node",
        )),
    }
}

impl World {
    /// Returns a request for another region, in which [`Self::caller`] finds this one.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(state) = &self.stored().state
            && let Ok(fleet) = state.fleet().to_string().parse()
        {
            request.metadata_mut().insert(FLEET, fleet);
        }
        request
    }

    /// Returns the name of the calling region, or an error unless both fleets are regions of this world.
    pub(crate) fn caller<T>(&self, request: &Request<T>) -> Result<String, Status> {
        check_node(request)?;
        let stored = self.stored();
        let region = || {
            let fleet = request.metadata().get(FLEET)?.to_str().ok()?.parse().ok()?;
            let state = stored.as_member()?;
            Some(state.record().region_of(FleetId(fleet))?.name.clone())
        };
        region().ok_or_else(|| {
            Status::failed_precondition(format!(
                "the calling fleet and {} are not regions of one world",
                self.name()
            ))
        })
    }
}

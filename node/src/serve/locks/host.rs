//! This host's access to the fleet's locks.

use std::sync::{Arc, OnceLock};

use tokio::sync::watch;
use tonic::Status;
use weir_coord::{
    locks::{LockFailure, Locks},
    zookeeper::Settings,
};
use weir_model::NodeId;

use crate::rpc::RequestSender;

/// The settings of a host that takes locks.
#[derive(Debug)]
pub struct LockHost {
    /// The fleet's ZooKeeper.
    pub zookeeper: Settings,
    /// The node's identity.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// Directories in which other programs lock too.
    pub paths: Vec<String>,
    /// The highest fence that this host has seen.
    pub highest_fence: watch::Sender<u64>,
}

/// The service. Its ZooKeeper session begins with the first request: most hosts never use locks.
#[derive(Clone, Debug)]
pub struct LocksService {
    pub(super) host: Arc<LockHost>,
    pub(super) request_sender: RequestSender,
    locks: Arc<OnceLock<Locks>>,
}

impl LocksService {
    /// Creates the service. `request_sender` leads to the daemon, which says when the node is ready.
    #[must_use]
    pub fn new(host: LockHost, request_sender: RequestSender) -> Self {
        Self {
            host: Arc::new(host),
            request_sender,
            locks: Arc::default(),
        }
    }

    pub(super) fn locks(&self) -> &Locks {
        let host = &self.host;
        self.locks.get_or_init(|| {
            Locks::connect(
                host.zookeeper.clone(),
                &host.name,
                &host.paths,
                weir_loader::now,
            )
            .with_highest_fence(host.highest_fence.clone())
        })
    }
}

pub(super) fn status(failure: LockFailure) -> Status {
    let message = failure.to_string();
    match failure {
        LockFailure::Name(_)
        | LockFailure::Slashes(_)
        | LockFailure::Outside { .. }
        | LockFailure::Reserved(_)
        | LockFailure::Key(_)
        | LockFailure::SlotCount(_)
        | LockFailure::OtherSlots(_)
        | LockFailure::OnceWithSlots(_)
        | LockFailure::Semaphore => Status::invalid_argument(message),
        LockFailure::Busy => Status::aborted(message),
        LockFailure::NotHeld => Status::not_found(message),
        LockFailure::Unreachable | LockFailure::Refused(_) | LockFailure::TooManyKept => {
            Status::unavailable(message)
        }
    }
}

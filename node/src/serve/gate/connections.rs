//! Connections to other members that lasting streams share, since a node accepts only 64 from one certificate.

use std::sync::{Arc, Mutex, Weak};

use tokio::sync::OnceCell;
use tonic::{Status, transport::Channel};
use weir_model::NodeId;

use super::lock;

/// Maximum number of streams on one connection. A node serves 32 at once.
pub(super) const STREAMS_PER_CONNECTION: usize = 24;

/// The result of the one attempt to connect, which all streams share that wait for it.
type Attempt = OnceCell<Result<Channel, Status>>;

/// One stream's hold on a connection. The first stream opens it, and it closes with the last one.
pub(super) type Connection = Arc<Attempt>;

/// The connections that have streams, each with the member at its other end.
#[derive(Default)]
pub(super) struct Connections(Mutex<Vec<(NodeId, Weak<Attempt>)>>);

impl Connections {
    /// Returns a connection to a member that has room for one more stream.
    pub(super) fn join(&self, member: NodeId) -> Connection {
        let mut all = lock(&self.0);
        all.retain(|(_, connection)| connection.strong_count() > 0);
        let shared = (all.iter())
            .filter(|(node, one)| *node == member && one.strong_count() < STREAMS_PER_CONNECTION)
            .find_map(|(_, connection)| connection.upgrade());
        shared.unwrap_or_else(|| {
            let connection = Connection::default();
            all.push((member, Arc::downgrade(&connection)));
            connection
        })
    }

    /// Gives no further stream to a connection that may be dead.
    pub(super) fn retire(&self, connection: &Connection) {
        lock(&self.0).retain(|(_, one)| one.as_ptr() != Arc::as_ptr(connection));
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn streams_to_one_member_share_connections_that_have_room_and_work() {
        let [member, other] = [1, 2].map(|id| NodeId(Uuid::from_u128(id)));
        let connections = Connections::default();
        let mut streams = Vec::from_iter((0..200).map(|_| connections.join(member)));
        let loads = Vec::from_iter(streams.chunk_by(Arc::ptr_eq).map(<[_]>::len));
        assert_eq!(loads, [24, 24, 24, 24, 24, 24, 24, 24, 8]);
        assert_eq!(Arc::strong_count(&connections.join(other)), 1);

        streams.remove(0);
        assert!(Arc::ptr_eq(&connections.join(member), &streams[0]));
        connections.retire(&streams[0]);
        assert!(Arc::ptr_eq(&connections.join(member), &streams[198]));

        streams.clear();
        let _only = connections.join(member);
        assert_eq!(lock(&connections.0).len(), 1);
    }
}

//! Sends this region's own bans to the leader of another one.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, timeout_at},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use weir_coord::zookeeper::{
    Ban,
    table::{Freshness, SHARDS, Shard, Snapshot},
};
use weir_proto::regions::{
    fleet_to_wire,
    v1::{
        self,
        ban_copies_server::{BanCopies, BanCopiesServer},
    },
};
use weir_system::in_background;

use super::shards::{bans_of, digest, to_wire};
use crate::{bans::Bans, regions::world::World};

/// Time without a change after which an empty update is sent.
const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);
/// Pause after each pass over the shards, in which further changes collect.
const PASS_PAUSE: Duration = Duration::from_millis(50);
/// Maximum number of shards in an update. Encoding and decoding one is short enough for the thread of the tick.
const SHARDS_PER_UPDATE: usize = 4;

type Update = Result<v1::BanUpdate, Status>;

/// The gRPC service.
#[derive(Clone, Debug)]
pub(crate) struct BanCopiesService {
    world: World,
    copy: watch::Receiver<Snapshot<Ban>>,
}

impl BanCopiesService {
    /// Creates the gRPC server.
    pub(crate) fn server(world: &World, bans: &Bans) -> BanCopiesServer<Self> {
        BanCopiesServer::new(Self {
            world: world.clone(),
            copy: bans.store().copy(),
        })
    }

    fn check(&self, request: &Request<v1::FollowBansRequest>) -> Result<(), Status> {
        self.world.caller(request)?;
        let v1::FollowBansRequest { fleet, digests } = request.get_ref();
        let stored = self.world.stored();
        if stored
            .state
            .as_ref()
            .is_none_or(|state| fleet_to_wire(state.fleet()) != *fleet)
        {
            return Err(Status::failed_precondition(
                "another fleet has this region's name now",
            ));
        }
        match digests.len() {
            SHARDS => Ok(()),
            found => Err(Status::invalid_argument(format!(
                "the request has {found} digests, expected {SHARDS}"
            ))),
        }
    }

    /// Sends updates until the caller is gone, or this node may no longer serve it.
    async fn send(
        mut self,
        request: Request<v1::FollowBansRequest>,
        updates: &mpsc::Sender<Update>,
    ) -> Result<(), Status> {
        let mut sent = Sent {
            digests: request.get_ref().digests.clone(),
            seen: Vec::new(),
        };
        let mut next_heartbeat = Instant::now();
        loop {
            self.check(&request)?;
            let copy = self.copy.borrow_and_update().clone();
            let now_ms = weir_clock::passed_ms();
            let unsent;
            (unsent, sent) = in_background(move || (sent.take_unsent(&copy, now_ms), sent)).await;
            let mut unsent = unsent?.into_iter();
            while unsent.len() > 0 || next_heartbeat <= Instant::now() {
                let shards = unsent.by_ref().take(SHARDS_PER_UPDATE).collect();
                if updates.send(Ok(v1::BanUpdate { shards })).await.is_err() {
                    return Ok(());
                }
                next_heartbeat = Instant::now() + HEARTBEAT_PERIOD;
            }
            sleep(PASS_PAUSE).await;
            if let Ok(Err(_)) = timeout_at(next_heartbeat, self.copy.changed()).await {
                return Ok(());
            }
        }
    }
}

#[tonic::async_trait]
impl BanCopies for BanCopiesService {
    type FollowStream = ReceiverStream<Update>;

    async fn follow(
        &self,
        request: Request<v1::FollowBansRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        self.check(&request)?;
        let (sender, updates) = mpsc::channel(1);
        let service = self.clone();
        tokio::spawn(async move {
            if let Err(status) = service.send(request, &sender).await {
                // The caller may have gone away.
                let _ = sender.send(Err(status)).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(updates)))
    }
}

/// The bans that one caller has.
struct Sent {
    digests: Vec<u64>,
    /// The shards at the last pass; empty before the first.
    seen: Vec<Arc<Shard<Ban>>>,
}

impl Sent {
    /// Returns the shards whose own bans have changed, and notes them as sent. It fails unless the copy is current, since
    /// the caller would lift each ban that is missing.
    fn take_unsent(
        &mut self,
        copy: &Snapshot<Ban>,
        now_ms: u64,
    ) -> Result<Vec<v1::BanShard>, Status> {
        if copy.freshness != Freshness::Current || copy.unreadable > 0 {
            return Err(Status::unavailable(
                "its node has just started, or cannot read all of them from ZooKeeper",
            ));
        }
        let seen = std::mem::replace(&mut self.seen, copy.shards().to_vec());
        let mut unsent = Vec::new();
        for (index, shard) in copy.shards().iter().enumerate() {
            if seen.get(index).is_some_and(|seen| Arc::ptr_eq(seen, shard)) {
                continue;
            }
            let latest = digest(bans_of(shard, None, now_ms));
            if std::mem::replace(&mut self.digests[index], latest) != latest {
                unsent.push(to_wire(index, bans_of(shard, None, now_ms)));
            }
        }
        Ok(unsent)
    }
}

#[cfg(test)]
mod tests {
    use weir_model::FleetId;

    use super::*;

    #[test]
    fn only_changed_own_bans_of_a_current_copy_are_sent() {
        let ban = Ban::try_from(("192.0.2.1".into(), "a".into(), 9, String::new())).unwrap();
        let mut copy = Snapshot::from_iter([ban.clone()]);
        let mut sent = Sent {
            digests: vec![digest([]); SHARDS],
            seen: Vec::new(),
        };
        for state in [
            (Freshness::Incomplete, 0),
            (Freshness::Stale, 0),
            (Freshness::Current, 1),
        ] {
            (copy.freshness, copy.unreadable) = state;
            assert!(sent.take_unsent(&copy, 0).is_err(), "{state:?}");
        }
        copy.unreadable = 0;
        assert_eq!(sent.take_unsent(&copy, 0).unwrap().len(), 1);
        copy.put(ban.into_copy("eu", FleetId(uuid::Uuid::nil())));
        assert_eq!(sent.take_unsent(&copy, 0).unwrap(), []);
    }
}

//! An operator and a gate, as clients of a daemon.

use std::{
    path::{Path, PathBuf},
    sync::mpsc,
};

use tokio::runtime::{Builder, Runtime};
use tonic::transport::{Channel, Endpoint};
use weir_proto::{
    admin::v1::{self, bans_client::BansClient},
    gate::v1::{FeedRequest, FeedUpdate, feed_client::FeedClient},
};
use weir_testkit::{DEADLINE, Node};

use crate::daemon_support::Host;

pub(crate) const HOUR_MS: u64 = 3_600_000;

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

async fn connect(socket: &Path) -> Option<Channel> {
    let endpoint = Endpoint::from_shared(format!("unix:{}", socket.display()));
    endpoint.unwrap().timeout(DEADLINE).connect().await.ok()
}

/// Returns a request for bans of one hour, with the default origin.
pub(crate) fn request(prefixes: impl IntoIterator<Item = impl ToString>) -> v1::BanRequest {
    let ban = |prefix| v1::NewBan {
        prefix: ToString::to_string(&prefix),
        duration_ms: HOUR_MS,
        ..v1::NewBan::default()
    };
    v1::BanRequest {
        bans: prefixes.into_iter().map(ban).collect(),
        ..v1::BanRequest::default()
    }
}

/// A client of the socket for operators. Each call has a connection of its own.
pub(crate) struct Operator(PathBuf);

impl Operator {
    pub(crate) fn of(host: &Host) -> Self {
        Self(host.path("node.sock"))
    }

    pub(crate) fn at(node: &Node) -> Self {
        Self(node.path("node.sock"))
    }

    fn call<T>(&self, call: impl AsyncFnOnce(BansClient<Channel>) -> Option<T>) -> Option<T> {
        runtime().block_on(async { call(BansClient::new(connect(&self.0).await?)).await })
    }

    pub(crate) fn send(&self, request: v1::BanRequest) -> v1::BanReply {
        let reply = self.call(async |mut client| Some(client.ban(request).await.unwrap()));
        reply.unwrap().into_inner()
    }

    /// Bans a prefix for an hour, which has to succeed.
    #[track_caller]
    pub(crate) fn ban(&self, prefix: &str) -> v1::BanReply {
        let reply = self.send(request([prefix]));
        assert_eq!((reply.stored, &reply.failure), (1, &None), "{reply:?}");
        reply
    }

    pub(crate) fn unban(&self, prefix: &str, origin: Option<&str>) -> v1::UnbanReply {
        let request = v1::UnbanRequest {
            bans: vec![v1::BanSelector {
                prefix: prefix.to_owned(),
                origin: origin.map(str::to_owned),
            }],
            ..v1::UnbanRequest::default()
        };
        let reply = self.call(async |mut client| Some(client.unban(request).await.unwrap()));
        reply.unwrap().into_inner()
    }

    /// Returns all parts of the list as one; `None` while the daemon has none.
    pub(crate) fn list(&self) -> Option<v1::ListBansReply> {
        self.call(async |mut client| {
            let parts = client.list(v1::ListBansRequest {}).await;
            let mut parts = parts.ok()?.into_inner();
            let mut all = parts.message().await.ok()??;
            while let Some(part) = parts.message().await.ok()? {
                all.bans.extend(part.bans);
            }
            assert_eq!(all.bans.len() as u64, all.total);
            Some(all)
        })
    }

    /// Returns true if the daemon lists exactly these bans.
    pub(crate) fn lists(&self, expected: &[&str]) -> bool {
        self.list().is_some_and(|all| names(&all.bans) == expected)
    }
}

/// Returns bans as `PREFIX ORIGIN`.
pub(crate) fn names(bans: &[v1::Ban]) -> Vec<String> {
    let name = |ban: &v1::Ban| format!("{} {}", ban.prefix, ban.origin);
    bans.iter().map(name).collect()
}

/// The stream of updates that a gate receives.
pub(crate) struct Feed {
    updates: mpsc::Receiver<FeedUpdate>,
    _runtime: Runtime,
}

impl Feed {
    /// Opens the stream of a gate that confirms all bans.
    pub(crate) fn open(node: &Node) -> Self {
        Self::open_with(node, true)
    }

    pub(crate) fn open_with(node: &Node, confirms: bool) -> Self {
        let request = FeedRequest {
            reads: weir_language::LANGUAGE_LEVEL,
            ..FeedRequest::default()
        };
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let channel = runtime.block_on(connect(&node.path("gate.sock")));
        let mut client = FeedClient::new(channel.unwrap());
        let mut stream = runtime
            .block_on(client.follow(request))
            .unwrap()
            .into_inner();
        let (sender, updates) = mpsc::channel();
        runtime.spawn(async move {
            while let Some(update) = stream.message().await.ok()? {
                if confirms && let Some(receipt) = update.ban_receipt {
                    client.confirm_bans(receipt).await.ok()?;
                }
                if !update.ban_shards.is_empty() {
                    sender.send(update).ok()?;
                }
            }
            Some(())
        });
        Self {
            updates,
            _runtime: runtime,
        }
    }

    /// Returns the number of shards in the next update with bans, and their prefixes.
    pub(crate) fn next(&mut self) -> (usize, Vec<String>) {
        let update = self.updates.recv_timeout(DEADLINE).unwrap();
        let bans = update.ban_shards.iter().flat_map(|shard| &shard.bans);
        let prefixes = bans.map(|ban| ban.prefix().unwrap().to_string());
        (update.ban_shards.len(), prefixes.collect())
    }
}

//! The operators' gRPC service for bans.

use std::{collections::BTreeMap, vec};

use tonic::{Request, Response, Status};
use tracing::info;
use weir_clock::corrected_ms;
use weir_console::{Filter, Listing};
use weir_coord::zookeeper::{
    Ban,
    table::{Change, Freshness, Outcome},
};
use weir_model::{ban::covering, prefix::Prefix};
use weir_proto::{
    admin::v1::{self, bans_server::BansServer},
    bans::{MAX_FLEET_BANS, MAX_REQUEST_BYTES},
};
use weir_tls::Role;

use super::{
    Bans,
    messages::{self, Admitted},
    room,
    selection::Selected,
    store::Changed,
};
use crate::{
    regions::bans as regions,
    rpc::{
        DaemonRequest, RequestSender, ask, author::set_author, permission::check_permission,
        worker::OnWorker,
    },
};

/// Maximum number of bans in one part of a list.
const BANS_PER_PART: usize = 1_024;

/// The gRPC service.
#[derive(Debug)]
pub struct BansService {
    bans: Bans,
    request_sender: RequestSender,
}

impl Bans {
    /// Returns the fleet's bans for the console. Those that end last come first, since they are usually the newest.
    pub(crate) async fn listing(&self, filter: Filter) -> Listing<v1::Ban> {
        let in_force = self.in_force.borrow().clone();
        weir_system::in_background(move || {
            let now_ms = corrected_ms();
            let rows = in_force.stored.rows(now_ms);
            let mut found = Vec::from_iter(rows.filter(|ban| {
                filter.matches_ban(ban.prefix, &in_force.listed_origin(ban), &ban.reason)
            }));
            found.sort_unstable_by_key(|ban| (std::cmp::Reverse(ban.ends_at_ms), ban.prefix));
            let mut listing = Listing::new(found, |ban| in_force.describe(ban, now_ms));
            listing.is_stale = in_force.stored.freshness != Freshness::Current;
            listing
        })
        .await
    }
}

impl BansService {
    /// Creates the gRPC server.
    #[must_use]
    pub fn server(bans: Bans, request_sender: RequestSender) -> OnWorker<BansServer<Self>> {
        let server = BansServer::new(Self {
            bans,
            request_sender,
        });
        OnWorker(server.max_decoding_message_size(MAX_REQUEST_BYTES))
    }

    /// Makes changes, and waits until this host enforces those that have succeeded.
    async fn change(&self, changes: Vec<Change<Ban>>) -> (Vec<Changed>, Option<v1::BanFailure>) {
        let results = self.bans.store.change(changes).await;
        let late = match results.iter().any(Result::is_ok) {
            true => self.bans.wait_until_enforced().await.err(),
            false => None,
        };
        let unenforced = late.map(|late| v1::BanFailure {
            message: format!(
                "the change is stored, but {late} does not enforce it yet; see its log"
            ),
            ..v1::BanFailure::default()
        });
        let failure = messages::failure(&results).or(unenforced);
        (results, failure)
    }

    /// Removes bans from this fleet's store, and from this host.
    async fn remove(&self, selected: Selected) -> v1::UnbanReply {
        let release = |reply_to| DaemonRequest::Release(selected.of_all_origins, reply_to);
        let released = ask(self.request_sender.clone(), release).await;
        let lift = |reply_to| DaemonRequest::LiftLimitBans(selected.of_limits, reply_to);
        let lifted = ask(self.request_sender.clone(), lift).await;
        let local = released.into_iter().chain(lifted).flatten();
        let (results, failure) = self.change(selected.changes).await;
        let by_limits = self.limit_bans_covering(&selected.prefixes).await;
        let in_force = self.bans.in_force.borrow().clone();
        let now_ms = corrected_ms();
        let removed = messages::removed(&results).map(|ban| in_force.describe(ban, now_ms));
        let mut remaining = in_force.describe_covering(&selected.prefixes, now_ms);
        remaining.extend(by_limits);
        v1::UnbanReply {
            removed: removed.chain(local).collect(),
            remaining,
            failure,
            unreached_regions: Vec::new(),
        }
    }

    /// Returns this host's bans by `ban_for`.
    async fn limit_bans(&self) -> Vec<(Prefix, v1::Ban)> {
        let bans = ask(self.request_sender.clone(), DaemonRequest::LimitBans).await;
        bans.unwrap_or_default()
    }

    /// Returns those that cover any of these prefixes.
    async fn limit_bans_covering(&self, prefixes: &[Prefix]) -> Vec<v1::Ban> {
        let mut bans = BTreeMap::from_iter(self.limit_bans().await);
        let wider = prefixes.iter().copied().flat_map(covering);
        wider.filter_map(|prefix| bans.remove(&prefix)).collect()
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl v1::bans_server::Bans for BansService {
    type ListStream = tokio_stream::Iter<vec::IntoIter<Result<v1::ListBansReply, Status>>>;

    async fn ban(&self, mut request: Request<v1::BanRequest>) -> Answer<v1::BanReply> {
        check_permission(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        let request = request.into_inner();
        let now_ms = weir_clock::start_ms();
        let check = |ban| messages::check_ban(ban, &self.bans.default_origin, now_ms);
        let bans = messages::check_all(request.bans, check)?;
        let admitted = Admitted::new(bans, &self.bans.protection());
        let mut reply = v1::BanReply {
            protected: admitted.protected,
            default_origin: self.bans.default_origin.to_string(),
            open_management: self.bans.open_management.to_vec(),
            region: self.bans.in_force.borrow().region().map(str::to_owned),
            ..v1::BanReply::default()
        };
        if request.only_checks || !(reply.protected.is_empty() || request.skips_protected) {
            return Ok(Response::new(reply));
        }
        // Two lists would both take the same room. Single bans stay side by side, so that they share writes.
        let _turn = match admitted.bans.len() {
            0 | 1 => None,
            _ => Some(self.bans.list_turn.lock().await),
        };
        let stored = self.bans.store.copy().borrow().clone();
        let bans = admitted.bans.iter().map(|(_, ban)| ban);
        let refused = room::beyond(MAX_FLEET_BANS, bans, &stored, now_ms);
        drop(stored);
        let first = admitted.bans.first().map(|(_, ban)| ban.prefix.to_string());
        let (mut positions, mut changes) = (Vec::new(), Vec::new());
        for (index, (position, ban)) in admitted.bans.into_iter().enumerate() {
            if refused.contains(&index) {
                reply.without_room.push(position);
            } else {
                positions.push(position);
                changes.push(Change::Put(ban));
            }
        }
        let (results, failure) = self.change(changes).await;
        for (position, result) in positions.into_iter().zip(results) {
            match result {
                Ok(Outcome::Full) => reply.without_room.push(position),
                Ok(_) => reply.stored += 1,
                Err(_) => {}
            }
        }
        reply.failure = failure;
        if reply.stored > 0 {
            let author = request.author.map(|author| author.name);
            info!(count = reply.stored, first, author, "bans stored");
        }
        Ok(Response::new(reply))
    }

    async fn unban(&self, mut request: Request<v1::UnbanRequest>) -> Answer<v1::UnbanReply> {
        check_permission(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        let reach = request.get_ref().reach();
        let v1::UnbanRequest { bans, author, .. } = request.into_inner();
        let selectors = messages::check_all(bans, messages::check_selector)?;
        let in_force = self.bans.in_force.borrow().clone();
        let mut selected = Selected::new(selectors, reach, &in_force, weir_clock::passed_ms());
        let elsewhere = std::mem::take(&mut selected.elsewhere);
        let reply = match &self.bans.regions {
            Some(regions) if !elsewhere.selectors.is_empty() => {
                // The others come first, or the leader would copy their bans again.
                let of_others = regions.unban(elsewhere, author.clone()).await;
                let mut reply = self.remove(selected).await;
                regions::merge(&mut reply, of_others);
                reply
            }
            _ => self.remove(selected).await,
        };
        if let Some(first) = reply.removed.first() {
            let author = author.map(|author| author.name);
            let count = reply.removed.len();
            info!(count, first = first.prefix, author, "bans removed");
        }
        Ok(Response::new(reply))
    }

    async fn list(&self, request: Request<v1::ListBansRequest>) -> Answer<Self::ListStream> {
        check_permission(&request, Role::Read)?;
        if !self.bans.wait_until_loaded().await {
            return Err(Status::unavailable(
                "this node has not read the bans from ZooKeeper yet",
            ));
        }
        let in_force = self.bans.in_force.borrow().clone();
        let mut bans = in_force.describe_all(corrected_ms());
        bans.extend(self.limit_bans().await.into_iter().map(|(_, ban)| ban));
        let total = bans.len();
        let mut bans = bans.into_iter();
        let part = |_| {
            Ok(v1::ListBansReply {
                bans: bans.by_ref().take(BANS_PER_PART).collect(),
                total: total as u64,
                is_stale: in_force.stored.freshness != Freshness::Current,
            })
        };
        let parts = Vec::from_iter((0..total.div_ceil(BANS_PER_PART).max(1)).map(part));
        Ok(Response::new(tokio_stream::iter(parts)))
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;
    use v1::bans_server::Bans as _;

    use super::*;
    use crate::{
        bans::{BanHost, Inherited},
        rpc::author::by_reader,
    };

    #[tokio::test]
    async fn readers_only_list() {
        let directory = tempfile::tempdir().unwrap();
        let host = BanHost {
            fleet: "edge",
            name: "edge-1",
            state_dir: directory.path(),
            management: &[],
            has_default_management: false,
            world: None,
        };
        let inherited = Inherited {
            held: None,
            except: None,
        };
        let service = BansService {
            bans: Bans::start(host, None, inherited).await,
            request_sender: tokio::sync::mpsc::channel(1).0,
        };
        let banned = service.ban(by_reader(Default::default())).await;
        assert_eq!(banned.unwrap_err().code(), Code::PermissionDenied);
        let unbanned = service.unban(by_reader(Default::default())).await;
        assert_eq!(unbanned.unwrap_err().code(), Code::PermissionDenied);
        assert!(service.list(by_reader(Default::default())).await.is_ok());
    }
}

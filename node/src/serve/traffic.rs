//! The last hour of this host's packets and requests.
//!
//! Each node records only its own host, so that a history that nobody reads costs the leader and the network nothing.
//! A console adds up those of all members.

use tonic::{Request, Status};
use weir_console::Recorder;
use weir_proto::{
    admin::v1::{self, admin_server::Admin as _},
    gate::v1::{GateQuestion, TrafficQuestion, gate_question::Kind},
};
use weir_traffic::{figures::Figures, history::Excerpt};

use super::{
    admin::AdminService,
    fan_out::{Replies, parse},
    gate::GateRelay,
};
use crate::{
    requests::LocalCopy,
    rpc::{DaemonRequest, PacketStep, RequestSender, ask},
};

/// Records one step after the other, until the daemon ends.
pub(crate) async fn record(
    recorder: Recorder,
    request_sender: RequestSender,
    relay: GateRelay,
    copy: Option<LocalCopy>,
) -> Option<()> {
    loop {
        let PacketStep {
            mut tallies,
            version,
            leader,
        } = ask(request_sender.clone(), DaemonRequest::PacketStep).await?;
        let document = copy
            .as_ref()
            .and_then(|copy| copy.document().borrow().clone());
        let requests_version = document.map_or(0, |document| document.stored.version.0);
        recorder
            .note("packet limits file", format!("revision {version}"))
            .await;
        recorder
            .note("requests file", format!("revision {requests_version}"))
            .await;
        recorder
            .note("leader", leader.unwrap_or_else(|| "none".to_owned()))
            .await;
        let reply = relay
            .ask(GateQuestion {
                kind: Some(Kind::Figures(Recorder::question())),
            })
            .await;
        recorder
            .record(|| {
                tallies.extend(reply.and_then(parse).iter().flat_map(Figures::tallies));
                tallies
            })
            .await;
        Recorder::next_step().await;
    }
}

/// Returns the past traffic of a subject on all members.
pub(super) async fn of_fleet(
    recorder: &Recorder,
    admin: &AdminService,
    subject: String,
) -> Result<Excerpt, Status> {
    let v1::StatusReply {
        node, mut members, ..
    } = admin
        .status(Request::new(v1::StatusRequest {}))
        .await?
        .into_inner();
    let id = |node: &Option<v1::Node>| node.as_ref().map(|node| node.id.clone());
    members.retain(|member| id(&member.node) != id(&node));
    let mut own = recorder.excerpt(subject.clone()).await;
    let replies = Replies::ask(admin, members, Kind::Traffic(TrafficQuestion { subject })).await;
    own.missing_hosts = replies.left_out;
    Ok(replies
        .fold(own, |sum, _, reply| match reply {
            Ok(excerpt) => sum.add(excerpt),
            Err(_) => sum.missing_hosts += 1,
        })
        .await)
}

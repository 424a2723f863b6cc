//! The fleet as the source of the console's data.

use tonic::{Request, Status};
use weir_console::{Differences, Document, Filter, Listing, Recorder, Source};
use weir_model::{Policy, PolicyVersion, customer_report::OverrideReport};
use weir_proto::{
    admin::v1::{self, admin_server::Admin as _},
    gate::v1::FiguresQuestion,
};
use weir_system::in_background;
use weir_traffic::{figures::Figures, history::Excerpt};

use crate::{
    bans::Bans,
    requests::LocalCopy,
    rpc::{DaemonRequest, ExperimentsReply, RequestSender, ask},
    serve::{admin::AdminService, figures, traffic},
};

const NO_FLEET: &str = "This host has no fleet, and so no requests file.";
const NO_DAEMON: &str = "The daemon does not answer.";

/// The data of a node that lives outside the daemon's loop.
#[derive(Debug, Default)]
pub struct Stores {
    /// `None` without ZooKeeper.
    pub(crate) copy: Option<LocalCopy>,
    pub(crate) bans: Option<Bans>,
    pub(crate) recorder: Recorder,
}

pub(super) struct FleetSource {
    pub(super) admin: AdminService,
    pub(super) request_sender: RequestSender,
    pub(super) stores: Stores,
}

impl FleetSource {
    /// Returns a version of the limits file, without the arms of experiments.
    async fn policy(&self, version: u64) -> Result<Policy, String> {
        if version == 0 {
            return Ok(Policy::default());
        }
        let asked = ask(self.request_sender.clone(), |reply_to| {
            DaemonRequest::Document(PolicyVersion(version), reply_to)
        });
        let text = asked.await.ok_or(NO_DAEMON)??;
        let policy = in_background(move || {
            weir_language::check(weir_language::splits::base(&text)).into_result()
        })
        .await;
        policy.map_err(|_| unreadable(version))
    }
}

impl Source for FleetSource {
    async fn figures(&self, question: FiguresQuestion) -> Result<Figures, String> {
        figures::of_fleet(&self.admin, question)
            .await
            .map_err(message)
    }

    async fn history(&self, subject: String) -> Result<Excerpt, String> {
        traffic::of_fleet(&self.stores.recorder, &self.admin, subject)
            .await
            .map_err(message)
    }

    async fn versions(&self, document: Document) -> Result<Vec<v1::Version>, String> {
        let reply = match (document, &self.stores.copy) {
            (Document::Packets, _) => self
                .admin
                .history(Request::new(v1::HistoryRequest {}))
                .await
                .map(tonic::Response::into_inner),
            (Document::Requests, Some(copy)) => copy.history().await,
            (Document::Requests, None) => return Ok(Vec::new()),
        };
        Ok(reply.map_err(message)?.versions)
    }

    async fn differences(
        &self,
        document: Document,
        before: u64,
        after: u64,
    ) -> Result<Differences, String> {
        if document == Document::Packets {
            let [before, after] = [self.policy(before).await?, self.policy(after).await?];
            return Ok(in_background(move || Differences::of_packets(&before, &after)).await);
        }
        let copy = self.stores.copy.as_ref().ok_or(NO_FLEET)?;
        // The errors of a document may quote its credentials.
        let read = |version| async move {
            copy.version(PolicyVersion(version))
                .await
                .map_err(|_| unreadable(version))
        };
        let [before, after] = [read(before).await?, read(after).await?];
        Ok(
            in_background(move || Differences::of_requests(&before.requests, &after.requests))
                .await,
        )
    }

    async fn experiments(&self) -> ExperimentsReply {
        ask(self.request_sender.clone(), DaemonRequest::Experiments)
            .await
            .ok_or(NO_DAEMON)?
    }

    async fn bans(&self, filter: Filter) -> Result<Listing<v1::Ban>, String> {
        let mut listing = self
            .stores
            .bans
            .as_ref()
            .ok_or(NO_DAEMON)?
            .listing(filter.clone())
            .await;
        let mut own = ask(self.request_sender.clone(), DaemonRequest::LimitBans)
            .await
            .ok_or(NO_DAEMON)?;
        own.retain(|(prefix, ban)| filter.matches_ban(*prefix, &ban.origin, &ban.reason));
        listing.append(own.into_iter().map(|(_, ban)| ban).collect());
        Ok(listing)
    }

    async fn overrides(&self, filter: Filter) -> Result<Listing<OverrideReport>, String> {
        Ok(self
            .stores
            .copy
            .as_ref()
            .ok_or(NO_FLEET)?
            .listing_of_overrides(filter)
            .await)
    }
}

fn message(status: Status) -> String {
    status.message().to_owned()
}

fn unreadable(version: u64) -> String {
    format!("this node cannot read revision {version}")
}

//! This gate as the source of the console's data.

use std::sync::Arc;

use weir_console::{Differences, Document, Filter, Listing, Recorder, Source};
use weir_experiment::Report;
use weir_experiment_host::for_console;
use weir_model::{customer_report::OverrideReport, experiment::Record};
use weir_proto::{admin::v1, gate::v1::FiguresQuestion};
use weir_system::in_background;
use weir_traffic::{figures::Figures, history::Excerpt};

use crate::parts::RunningGate;

#[derive(Clone)]
pub(super) struct GateSource {
    parts: Arc<RunningGate>,
    recorder: Recorder,
}

impl GateSource {
    /// Begins to record the gate's history.
    pub(super) fn start(parts: Arc<RunningGate>) -> Self {
        let source = Self {
            parts,
            recorder: Recorder::default(),
        };
        tokio::spawn(source.clone().record());
        source
    }

    async fn record(self) {
        loop {
            let version = self.parts.gateway.policy_version().unwrap_or(0);
            self.recorder
                .note("requests file", format!("revision {version}"))
                .await;
            Recorder::next_step().await;
            let figures = self.parts.figures(Recorder::question()).await;
            self.recorder.record(move || figures.tallies()).await;
        }
    }
}

impl Source for GateSource {
    async fn figures(&self, question: FiguresQuestion) -> Result<Figures, String> {
        Ok(self.parts.figures(question).await)
    }

    async fn history(&self, subject: String) -> Result<Excerpt, String> {
        Ok(self.recorder.excerpt(subject).await)
    }

    async fn versions(&self, document: Document) -> Result<Vec<v1::Version>, String> {
        Ok(match document {
            Document::Packets => Vec::new(),
            Document::Requests => self.parts.versions.list(),
        })
    }

    async fn differences(&self, _: Document, _: u64, after: u64) -> Result<Differences, String> {
        Ok(self
            .parts
            .versions
            .differences(after)
            .ok_or("the revision is no longer stored")?)
    }

    async fn experiments(&self) -> Result<Vec<(Record, Option<Report>)>, String> {
        let alone = &self.parts.alone;
        let shown = async {
            alone
                .with_reports(for_console(&alone.records().await?))
                .await
        };
        shown.await.map_err(|status| status.message().to_owned())
    }

    async fn bans(&self, _: Filter) -> Result<Listing<v1::Ban>, String> {
        Err("Bans need a node, and this gate runs without one.".to_owned())
    }

    async fn overrides(&self, filter: Filter) -> Result<Listing<OverrideReport>, String> {
        let shards = self.parts.gateway.admission().overrides().shards();
        let document = self.parts.gateway.document();
        Ok(in_background(move || {
            let requests = document.as_ref().map(|document| &document.requests);
            Listing::of_overrides(
                shards.iter().flat_map(|shard| shard.iter()),
                requests,
                &filter,
            )
        })
        .await)
    }
}

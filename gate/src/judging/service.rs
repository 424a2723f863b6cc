//! The service behind `weir experiment`, on the socket of a gate alone.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status};
use tracing::info;
use weir_experiment_host::commands::{self, reply};
use weir_language::experiment::Documents;
use weir_model::experiment::{End, ExperimentId, Phase, Record};
use weir_proto::admin::v1::{self, experiments_server::Experiments};
use weir_proxy::policy::Document;
use weir_system::in_background;

use super::refresh;
use crate::parts::RunningGate;

const NO_API: &str = "this gate has no port for /v1/track; add `http = \"127.0.0.1:9602\"` to a table [api] of the gate file, \
    or restart `weir gate` with a [[flag]] in its file";

/// Maximum time that a stop waits for the last look. After it, the results follow the reply.
const LAST_LOOK_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two checks of that.
const POLL_PERIOD: Duration = Duration::from_millis(20);

type Reply<T> = Result<Response<T>, Status>;

/// The gRPC service. Only the gate's user and root can reach it.
pub(crate) struct Service(pub(crate) Arc<RunningGate>);

impl Service {
    async fn find(&self, name: &str) -> Result<Record, Status> {
        commands::find(&refresh(&self.0).await?, name)
    }

    /// Waits until this process has stored the last report of a finished experiment, if it judges that.
    async fn wait_for_last_look(&self, id: ExperimentId) {
        let stored = async {
            while self.0.alone.latest().reports.contains_key(&id) {
                sleep(POLL_PERIOD).await;
            }
        };
        let _ = timeout(LAST_LOOK_TIMEOUT, stored).await;
    }

    fn document(&self) -> Result<Arc<Document>, Status> {
        self.0
            .gateway
            .document()
            .ok_or_else(|| Status::unavailable("the gate is starting"))
    }
}

#[tonic::async_trait]
impl Experiments for Service {
    async fn start(
        &self,
        request: Request<v1::StartExperimentRequest>,
    ) -> Reply<v1::ExperimentReply> {
        let files = self.0.alone.files()?;
        let document = self.document()?;
        let request = request.into_inner();
        let is_dry_run = request.dry_run;
        if request
            .rollout
            .as_ref()
            .and_then(|rollout| rollout.expected_version)
            .is_some_and(|expected| expected != document.version)
        {
            return Err(Status::aborted(format!(
                "revision {} of the requests file is in force",
                document.version
            )));
        }
        let prepared = in_background(move || {
            let (experiment, warnings) =
                commands::definition(&request, &Documents::of_requests(&document.text))?;
            commands::prepare(experiment, &request).map(|start| (start, warnings))
        });
        let (start, mut warnings) = prepared.await?;
        if start.experiment.changes_packets() || start.experiment.changes_descriptors() {
            return Err(Status::failed_precondition(
                "this gate has no node, so its experiments can change only its requests file",
            ));
        }
        if !start.experiment.metrics.is_empty() && !self.0.alone.has_api {
            warnings.push(NO_API.to_owned());
        }
        let mut records = files.records().await?;
        warnings.extend(start.warnings(&records));
        let admit = |records: &mut Vec<Record>| {
            let position = start.admit(records).map_err(Status::failed_precondition)?;
            Ok(records[position].clone())
        };
        if is_dry_run {
            return Ok(Response::new(reply(&admit(&mut records)?, warnings)));
        }
        let record = files.change(admit).await?;
        info!(
            experiment = record.experiment.name,
            author = record.author,
            "experiment started"
        );
        refresh(&self.0).await?;
        Ok(Response::new(reply(&record, warnings)))
    }

    async fn stop(
        &self,
        request: Request<v1::StopExperimentRequest>,
    ) -> Reply<v1::ExperimentReply> {
        let name = &request.get_ref().name;
        let id = self.find(name).await?.id;
        self.0
            .alone
            .files()?
            .set_phase(id, Phase::is_live, Phase::Ended(End::Operator))
            .await?;
        let record = self.find(name).await?;
        self.wait_for_last_look(id).await;
        Ok(Response::new(reply(&record, None)))
    }

    /// The requests file belongs to the operator, so the reply only says how to change it.
    async fn adopt(&self, request: Request<v1::AdoptArmRequest>) -> Reply<v1::ExperimentReply> {
        let v1::AdoptArmRequest { name, arm, .. } = request.get_ref();
        let record = self.find(name).await?;
        let arm = commands::arm_to_adopt(&record, arm.as_deref())?;
        let document = self.document()?;
        let edit = in_background(move || {
            Documents::of_requests(&document.text).edit_for(&record.experiment, arm)
        })
        .await;
        if edit.is_empty() {
            self.0
                .alone
                .files()?
                .set_phase(record.id, |_| true, Phase::Adopted { arm })
                .await?;
        }
        Ok(Response::new(v1::ExperimentReply {
            edit: Some(edit),
            ..reply(&self.find(name).await?, None)
        }))
    }

    async fn list(
        &self,
        request: Request<v1::ListExperimentsRequest>,
    ) -> Reply<v1::ListExperimentsReply> {
        let records = match &request.get_ref().name {
            Some(name) => vec![self.find(name).await?],
            None => refresh(&self.0).await?,
        };
        let all = self.0.alone.with_reports(records).await?.into_iter().rev();
        let experiments = all
            .map(|(record, report)| commands::listed(&record, report))
            .collect();
        Ok(Response::new(v1::ListExperimentsReply { experiments }))
    }

    async fn find_arm(&self, request: Request<v1::FindArmRequest>) -> Reply<v1::FindArmReply> {
        let v1::FindArmRequest { name, unit } = request.get_ref();
        commands::find_arm(&refresh(&self.0).await?, name, unit).map(Response::new)
    }
}

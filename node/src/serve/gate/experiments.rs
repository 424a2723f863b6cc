//! Sends the experiments that warm up or run to gates.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use weir_model::experiment::Record;
use weir_proto::gate::v1::{
    FollowExperimentsRequest, LiveExperiments,
    experiment_feed_server::{ExperimentFeed, ExperimentFeedServer},
};

use crate::requests::{OldGates, RecordsWatch};

/// The gRPC service.
#[derive(Debug)]
pub struct ExperimentFeedService {
    records: RecordsWatch,
    old_gates: OldGates,
}

impl ExperimentFeedService {
    /// Creates the server. It sends nothing while the records are unknown, so gates keep theirs.
    #[must_use]
    pub(crate) fn server(records: RecordsWatch, old_gates: OldGates) -> ExperimentFeedServer<Self> {
        ExperimentFeedServer::new(Self { records, old_gates })
    }
}

#[tonic::async_trait]
impl ExperimentFeed for ExperimentFeedService {
    type FollowStream = ReceiverStream<Result<LiveExperiments, Status>>;

    async fn follow(
        &self,
        request: Request<FollowExperimentsRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let (sender, messages) = mpsc::channel(1);
        let records = self.records.clone();
        let level = request.get_ref().reads;
        self.old_gates.admit(level)?;
        let feed = async move {
            tokio::select! {
                _ = send_each(records, &sender) => {}
                () = sender.closed() => {}
            }
        };
        // A gate that serves only Envoy states its level nowhere else.
        let old_gates = self.old_gates.clone();
        tokio::spawn(async move { old_gates.count_during(level, feed).await });
        Ok(Response::new(ReceiverStream::new(messages)))
    }
}

async fn send_each(
    mut records: RecordsWatch,
    sender: &mpsc::Sender<Result<LiveExperiments, Status>>,
) -> Option<()> {
    loop {
        // While a message waits for a slow gate, later changes merge into one.
        let permit = sender.reserve().await.ok()?;
        let latest = records.wait_for(Option::is_some).await.ok()?.clone()?;
        permit.send(Ok(message(&latest)));
        records.changed().await.ok()?;
    }
}

/// Returns the live records.
fn message(records: &[Record]) -> LiveExperiments {
    let live = records.iter().filter(|record| record.phase.is_live());
    let texts = live.map(|record| serde_json::to_string(record).expect("a record is JSON"));
    LiveExperiments {
        records: texts.collect(),
    }
}

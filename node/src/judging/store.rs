//! ZooKeeper as the store of the judges.

use tonic::Status;
use weir_coord::zookeeper::{PolicyError, Store};
use weir_model::experiment::{ExperimentId, Phase, ResultPart};

use crate::rpc::versions::policy_status;

/// The results of a fleet. Every node reads them, and a write fails unless this node leads its term.
pub(crate) struct FleetStore(pub(crate) Store);

impl weir_experiment_host::Store for FleetStore {
    async fn result(&self, id: ExperimentId, part: ResultPart) -> Result<Option<Vec<u8>>, Status> {
        converted(self.0.experiments().result(id, part).await)
    }

    async fn store_result(
        &self,
        id: ExperimentId,
        part: ResultPart,
        data: Vec<u8>,
    ) -> Result<(), Status> {
        converted(self.0.experiments().store_result(id, part, &data).await)
    }

    async fn advance(&self, id: ExperimentId, from: Phase, to: Phase) -> Result<bool, Status> {
        converted(self.0.experiments().advance(id, from, to).await)
    }

    async fn stop_arms(&self, id: ExperimentId, arms: Vec<usize>) -> Result<bool, Status> {
        converted(self.0.experiments().stop_arms(id, &arms).await)
    }

    async fn delete_old_results(&self) -> Result<(), Status> {
        converted(self.0.experiments().delete_old_results().await)
    }
}

fn converted<T>(result: Result<T, PolicyError>) -> Result<T, Status> {
    result.map_err(|error| policy_status(&error))
}

//! Calls to all regions at once.

use std::time::Duration;

use anyhow::anyhow;
use tokio::time::timeout;
use tonic::Code;
use weir_proto::regions::v1::{
    LinkState, RegionView, SurveyRequest, regions_client::RegionsClient,
};

use crate::client::{Channel, ClientError};

/// Returns all regions. There are none if the fleet belongs to no world, or if its node is too old for one.
pub(super) async fn survey(channel: &Channel) -> Result<Vec<RegionView>, ClientError> {
    match RegionsClient::new(channel.clone())
        .survey(SurveyRequest {})
        .await
    {
        Ok(reply) => Ok(reply.into_inner().regions),
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        Err(status) => Err(status.into()),
    }
}

/// Runs a call in each of these regions, and returns the results in their order. A region without a link fails at once.
pub(super) async fn ask_each<T: Send + 'static, F>(
    channel: &Channel,
    views: &[RegionView],
    time_limit: Duration,
    call: impl Fn(Channel) -> F,
) -> Vec<anyhow::Result<T>>
where
    F: Future<Output = anyhow::Result<T>> + Send + 'static,
{
    let calls = Vec::from_iter(views.iter().map(|view| match view.link() {
        LinkState::Here | LinkState::Up => Ok(tokio::spawn(timeout(
            time_limit,
            call(channel.in_region(Some(&view.name))),
        ))),
        _ => Err(anyhow!("{}", view.reason)),
    }));
    let mut results = Vec::new();
    for call in calls {
        results.push(async { call?.await?.map_err(|_| ClientError::TimedOut)? }.await);
    }
    results
}

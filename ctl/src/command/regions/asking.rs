//! Calls to all regions at once.

use std::time::Duration;

use anyhow::anyhow;
use tokio::time::timeout;
use tonic::Code;
use weir_proto::regions::v1::{
    LinkState, RegionView, SurveyRequest, regions_client::RegionsClient,
};

use crate::client::{Channel, ClientError};

/// Time limit for the source's survey. Then the views of the responding region count.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns all regions. There are none if the fleet belongs to no world, or if there is no fleet.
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

/// Replaces the view of each third region that `seems_behind` by that of the source, if the source responds in time.
/// Changes flow from there, so they reach a region also while its link to this one is down.
pub(super) async fn consult_source(
    channel: &Channel,
    views: &mut [RegionView],
    seems_behind: impl Fn(&RegionView) -> bool,
) {
    let is_doubtful =
        |view: &RegionView| !view.is_source && view.link() != LinkState::Here && seems_behind(view);
    let source = views
        .iter()
        .find(|view| view.is_source && view.link() == LinkState::Up);
    let Some(source) = source.filter(|_| views.iter().any(is_doubtful)) else {
        return;
    };
    let at_source = channel.in_region(Some(&source.name));
    let Ok(Ok(of_source)) = timeout(SOURCE_TIMEOUT, survey(&at_source)).await else {
        return;
    };
    for seen in of_source {
        if let Some(view) = views
            .iter_mut()
            .find(|view| view.name == seen.name && is_doubtful(view))
        {
            *view = seen;
        }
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

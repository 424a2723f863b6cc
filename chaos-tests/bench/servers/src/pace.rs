//! Load at a fixed rate.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{interval, timeout};

/// Time limit for the last answers of a load.
pub const LAST_ANSWERS: Duration = Duration::from_secs(30);

/// Starts numbered requests at a rate, whatever the answers do. Those of one millisecond start together.
/// Returns their results, each with the time that it took.
pub async fn paced<T, F: Future<Output = Result<T>>>(
    count: usize,
    per_s: u32,
    request: impl Fn(usize) -> F,
) -> Result<Vec<(T, Duration)>> {
    let timed = async |number| {
        let begun = Instant::now();
        anyhow::Ok((request(number).await?, begun.elapsed()))
    };
    let (mut open, mut results) = (FuturesUnordered::new(), Vec::with_capacity(count));
    let mut ticks = pin!(interval(Duration::from_secs(1) / per_s));
    let all = async {
        while results.len() < count {
            let started = results.len() + open.len();
            tokio::select! {
                _ = ticks.tick(), if started < count => open.push(timed(started)),
                Some(result) = open.next() => results.push(result?),
            }
        }
        anyhow::Ok(())
    };
    let planned = Duration::from_secs(count as u64) / per_s;
    timeout(planned + LAST_ANSWERS, all)
        .await
        .context("answers are missing")??;
    Ok(results)
}

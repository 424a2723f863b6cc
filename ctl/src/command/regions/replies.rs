//! The replies of all regions to a question about worldwide limits.

use serde::Serialize;
use weir_proto::regions::v1::LinkState;

use super::{
    REGION_TIMEOUT,
    asking::{ask_each, survey},
};
use crate::{
    cli::Cli,
    client::{self, Channel, cause},
    command::{questions::lacks_gate, with_runtime},
    table::printable,
};

pub(super) struct Replies<T> {
    /// The names of the regions that have replied, with their replies, in the order of the regions file.
    pub(super) received: Vec<(String, T)>,
    pub(super) missing: Vec<Missing>,
}

/// A region that has not replied.
#[derive(Serialize)]
pub(super) struct Missing {
    pub(super) name: String,
    pub(super) error: String,
    #[serde(skip)]
    lacks_gate: bool,
}

impl<T: Send + 'static> Replies<T> {
    /// Adds the replies of the other regions to that of the responding one; `None` with `--region`, and outside a world.
    pub(super) fn complete<F>(
        cli: &Cli,
        own: anyhow::Result<T>,
        call: impl Fn(Channel) -> F,
    ) -> anyhow::Result<Option<Self>>
    where
        F: Future<Output = anyhow::Result<T>> + Send + 'static,
    {
        if cli.region.is_some() {
            return Ok(None);
        }
        with_runtime(async {
            let channel = client::channel(cli, cli.timeout).await?;
            let mut views = survey(&channel).await?;
            views.retain(|view| !view.is_removed && view.link() != LinkState::NotJoined);
            let Some(here) = views.iter().position(|view| view.link() == LinkState::Here) else {
                return Ok(None);
            };
            let others = [&views[..here], &views[here + 1..]].concat();
            let mut results = ask_each(&channel, &others, REGION_TIMEOUT, call).await;
            results.insert(here, own);
            let mut replies = Self {
                received: Vec::new(),
                missing: Vec::new(),
            };
            for (view, result) in views.into_iter().zip(results) {
                match result {
                    Ok(reply) => replies.received.push((view.name, reply)),
                    Err(error) => replies.missing.push(Missing {
                        name: view.name,
                        error: cause(&error),
                        lacks_gate: lacks_gate(&error),
                    }),
                }
            }
            Ok(Some(replies))
        })
    }
}

/// Returns a line for each region that some sums lack, after an empty one.
pub(super) fn missing_lines(missing: &[Missing]) -> String {
    let lines = missing.iter().map(|region| {
        let Missing { name, error, .. } = region;
        printable(&match region.lacks_gate {
            true => format!("{name} runs no gate for requests, and is not in these sums"),
            false => format!("{name} did not respond, and is not in these sums: {error}"),
        }) + "\n"
    });
    match missing.is_empty() {
        true => String::new(),
        false => format!("\n{}", String::from_iter(lines)),
    }
}

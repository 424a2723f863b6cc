//! The wait until a change at the source holds in all regions.

use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};
use weir_model::time::millis;
use weir_proto::regions::v1::{
    CopyState, Deviation, LatestRequest, LinkState, RegionView, Subject,
    documents_client::DocumentsClient, latest_reply,
};

use super::asking::{consult_source, survey};
use crate::{
    client::{Channel, ClientError, cause},
    hints,
    table::{Align, Cell, Table, Tone},
};

/// Pause between two surveys.
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// Time before a region's problem ends the wait for it. Until then its report may be older than the change.
const PROBLEM_DELAY: Duration = Duration::from_millis(1_500);

/// The state of a change in one region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Current,
    NotJoined,
    Behind,
    Unreachable,
    Refused,
    LostAtSource,
    Unknown,
}

#[derive(Debug, Serialize)]
struct Row {
    name: String,
    state: State,
    /// The cause, if the change is not known to hold there.
    reason: Option<String>,
    /// The time from the source's response until the region had reported the change.
    after_ms: Option<u64>,
}

/// The state of a change in each region. There are none outside a world.
#[derive(Debug, Default, Serialize)]
pub(in crate::command) struct Spread {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    regions: Vec<Row>,
    /// The reason why the state of the regions is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    regions_error: Option<String>,
}

impl Spread {
    /// Waits until each region has all changes of a subject so far, or has a problem.
    pub(in crate::command) async fn wait(
        channel: &Channel,
        subject: Subject,
        time_limit: Duration,
    ) -> Result<Self, ClientError> {
        let start = Instant::now();
        let mut spread = Self::default();
        let Some(latest) = latest_edition(channel, subject).await? else {
            eprintln!(
                "weir: warning: this region was removed from its world, so the change reaches no other region"
            );
            return Ok(spread);
        };
        loop {
            let mut views = survey(channel).await?;
            if let latest_reply::Result::Edition(edition) = &latest {
                let is_late = start.elapsed() >= PROBLEM_DELAY;
                let seems_behind = |view: &RegionView| {
                    (is_late || !view.is_reached())
                        && view.link() != LinkState::NotJoined
                        && judge(view, edition, &latest).0 != State::Current
                };
                consult_source(channel, &mut views, seems_behind).await;
            }
            // A later edition in a region follows from this change, unless the source has lost that edition.
            let newest = match views.iter().any(|view| is_ahead(view, &latest)) {
                true => latest_edition(channel, subject).await?,
                false => None,
            };
            spread.update(
                &views,
                &latest,
                newest.as_ref().unwrap_or(&latest),
                start.elapsed(),
            );
            let is_awaited =
                |row: &Row| row.state == State::Behind || start.elapsed() < PROBLEM_DELAY;
            if !spread.missing().any(is_awaited) || start.elapsed() >= time_limit {
                return Ok(spread);
            }
            sleep(POLL_PERIOD).await;
        }
    }

    /// Returns the result of a wait that has failed.
    pub(in crate::command) fn unknown(error: &anyhow::Error) -> Self {
        Self {
            regions: Vec::new(),
            regions_error: Some(cause(error)),
        }
    }

    /// `latest` is the edition with the change, and the source has reached `newest` since.
    fn update(
        &mut self,
        views: &[RegionView],
        latest: &latest_reply::Result,
        newest: &latest_reply::Result,
        elapsed: Duration,
    ) {
        let rows = views.iter().filter(|view| !view.is_removed).map(|view| {
            let (state, reason) = match latest {
                _ if view.is_source => (State::Current, None),
                _ if view.link() == LinkState::NotJoined => (State::NotJoined, None),
                latest_reply::Result::Edition(edition) => judge(view, edition, newest),
                latest_reply::Result::Failure(reason) => (State::Unknown, Some(reason.clone())),
            };
            let earlier = self
                .regions
                .iter()
                .find(|row| row.name == view.name)
                .and_then(|row| row.after_ms);
            let after_ms = if view.is_source {
                0
            } else {
                earlier.unwrap_or(millis(elapsed))
            };
            Row {
                name: view.name.clone(),
                state,
                reason,
                after_ms: (state == State::Current).then_some(after_ms),
            }
        });
        self.regions = rows.collect();
    }

    fn missing(&self) -> impl Iterator<Item = &Row> {
        self.regions
            .iter()
            .filter(|row| !matches!(row.state, State::Current | State::NotJoined))
    }

    /// Returns a sentence for each region that may lack the change. `effect` is the consequence there, if it matters.
    pub(in crate::command) fn failures(&self, effect: Option<&str>) -> Vec<String> {
        let effect = effect
            .map(|effect| format!(". Until then it {effect}"))
            .unwrap_or_default();
        let failures = self.missing().map(
            |Row {
                 name,
                 state,
                 reason,
                 ..
             }| {
                let reason = reason.as_deref().unwrap_or_default();
                let course = match state {
                    State::Unreachable => {
                        format!("is unreachable: {reason}; it catches up by itself when it returns")
                    }
                    State::Refused => format!(
                        "lacks it, since {reason}; it catches up by itself once that is resolved"
                    ),
                    State::LostAtSource => format!("does not take it, since {reason}"),
                    _ => format!("may lack it: {reason}; it catches up by itself"),
                };
                format!("the change is stored, but the region {name} {course}{effect}")
            },
        );
        let unknown = self.regions_error.iter().map(|reason| {
            format!("the change is stored, but the regions cannot be asked: {reason}; each catches up by itself{effect}")
        });
        failures.chain(unknown).collect()
    }

    /// Returns a table with a row for each region, or an empty text.
    pub(in crate::command) fn table(&self, has_colour: bool) -> String {
        if self.regions.is_empty() {
            return String::new();
        }
        let columns = [
            ("REGION", Align::Left),
            ("STATE", Align::Left),
            ("AFTER", Align::Right),
        ];
        let mut table = Table::new(&columns, has_colour);
        for row in &self.regions {
            let state = match row.state {
                State::Current => Cell::new("current", Tone::Good),
                State::NotJoined => Cell::new("not joined", Tone::Quiet),
                State::Behind => Cell::new("behind", Tone::Bad),
                State::Unreachable => Cell::new("unreachable", Tone::Bad),
                State::Refused => Cell::new("refused", Tone::Bad),
                State::LostAtSource => Cell::new("lost at source", Tone::Bad),
                State::Unknown => Cell::new("unknown", Tone::Bad),
            };
            let after = row
                .after_ms
                .map_or_else(Cell::missing, |ms| format!("{ms} ms").into());
            table.row([row.name.as_str().into(), state, after]);
        }
        table.to_string()
    }
}

/// Returns the source's edition of a subject; `None` unless the fleet is a member of a world.
pub(super) async fn latest_edition(
    channel: &Channel,
    subject: Subject,
) -> Result<Option<latest_reply::Result>, ClientError> {
    let request = LatestRequest {
        subject: subject.into(),
    };
    let reply = DocumentsClient::new(channel.clone())
        .latest(request)
        .await?;
    Ok(reply.into_inner().result)
}

/// Returns true if a region has changes that the source's edition lacks.
fn is_ahead(view: &RegionView, source: &latest_reply::Result) -> bool {
    let latest_reply::Result::Edition(edition) = source else {
        return false;
    };
    view.copy_of(edition.subject())
        .is_some_and(|copy| edition.lag_behind(copy) > 0)
}

/// Returns the state of an edition in a region that follows the source, and its cause.
fn judge(
    view: &RegionView,
    edition: &CopyState,
    newest: &latest_reply::Result,
) -> (State, Option<String>) {
    let is_lost = |copy: &CopyState| copy.deviation() == Deviation::Lost;
    let (state, reason) = match view.copy_of(edition.subject()) {
        _ if is_lost(edition) => (State::LostAtSource, &*edition.reason),
        Some(copy) if is_lost(copy) => (State::LostAtSource, &*copy.reason),
        Some(copy) if copy.lag_behind(edition) == 0 && !is_ahead(view, newest) => {
            return (State::Current, None);
        }
        _ if !view.is_reached() => (State::Unreachable, &*view.reason),
        Some(copy) if copy.deviation() == Deviation::Refused => (State::Refused, &*copy.reason),
        _ => (
            State::Behind,
            "its leader has not reported the change in time",
        ),
    };
    (state, Some(hints::in_region(Some(&view.name), reason)))
}

//! The time for which the counters of strict limits matter. The leader forgets no host that may have such counters.

use std::time::Duration;

use tokio::sync::watch;
use weir_model::{
    experiment::{Record, Section},
    requests::RequestLimit,
};

use super::copy::LocalCopy;

/// Sends the longest span of a strict limit after each change, until the copy ends. A span that has become unknown
/// is [`Duration::MAX`].
pub async fn follow_strict_span(mut copy: LocalCopy, spans: watch::Sender<Duration>) {
    // Before the first read, a missing document does not mean that the fleet has none.
    if copy.trials.changed().await.is_err() {
        return;
    }
    let (mut texts, mut documents) = (copy.texts.clone(), copy.document());
    let mut experiments = copy.experiments();
    loop {
        let records = experiments.borrow_and_update().clone();
        let is_known = records.is_some_and(|records| !records.iter().any(may_set_strict_limit));
        let text = texts.borrow_and_update().clone();
        let span = match (text, documents.borrow_and_update().clone()) {
            (None, _) => Some(Duration::ZERO),
            (Some(text), Some(document)) if document.stored == text => {
                let strict = document.requests.limits.iter().filter(|one| one.is_strict);
                Some(strict.map(RequestLimit::span).max().unwrap_or_default())
            }
            _ => None,
        };
        spans.send_replace(span.filter(|_| is_known).unwrap_or(Duration::MAX));
        let changed = tokio::select! {
            changed = texts.changed() => changed,
            changed = documents.changed() => changed,
            changed = experiments.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Returns true if an arm has request limits of its own.
fn may_set_strict_limit(record: &Record) -> bool {
    let mut edits = record.experiment.arms.iter().flat_map(|arm| &arm.edits);
    record.phase.is_live() && edits.any(|edit| edit.section == Section::RequestLimit)
}

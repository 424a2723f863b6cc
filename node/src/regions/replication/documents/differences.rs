//! The data that one of two fleets would lose by following the other.

use tonic::{Status, transport::Channel};
use weir_coord::zookeeper::{NO_LIMITS, table::Row};
use weir_model::{
    names::join_names,
    requests::{ApiKey, Override},
};
use weir_system::in_background;

use super::receiving::{Received, client};
use crate::{
    regions::editions::{Content, Rows, Subject},
    requests::{LocalCopy, status},
};

/// Clauses such as "the requests file" or "12 API keys (…)", with the first names. A fleet does not lose what it
/// merely lacks.
#[derive(Debug, Default)]
pub(crate) struct Differences {
    /// The losses of this fleet if it follows the other.
    pub(crate) replaced_here: Vec<String>,
    /// The losses of the other fleet if it follows this one.
    pub(crate) replaced_there: Vec<String>,
}

/// Compares this fleet with the one at a channel. Neither needs to belong to a world.
pub(crate) async fn differences(copy: &LocalCopy, channel: Channel) -> Result<Differences, Status> {
    let mut client = client(channel);
    let mut differences = Differences::default();
    for subject in Subject::ALL {
        let (own, _) = copy.editions().read(subject).await.map_err(status)?;
        let mut other = Received::based_on(own.clone());
        let mut parts = client.read(other.request(subject)).await?.into_inner();
        other.read(&mut parts).await?;
        let now_ms = weir_clock::passed_ms();
        let [here, there] = in_background(move || losses(subject, &own, &other, now_ms)).await;
        differences.replaced_here.extend(here);
        differences.replaced_there.extend(there);
    }
    Ok(differences)
}

fn losses(subject: Subject, own: &Content, other: &Received, now_ms: u64) -> [Option<String>; 2] {
    match (own, other) {
        (Content::Document(own), Received::Document(_, other)) if own.text != other.text => {
            [&own.text, &other.text]
                .map(|text| (text != NO_LIMITS).then(|| subject.title().to_owned()))
        }
        (Content::Keys(own), Received::Keys(other)) => {
            let name = |key: &ApiKey| format!("{} of {:?}", key.id(), key.customer);
            lost_rows("API key", name, own, other, now_ms)
        }
        (Content::Overrides(own), Received::Overrides(other)) => {
            let name = |one: &Override| format!("{:?} {}", one.customer, one.setting.subject());
            lost_rows("override", name, own, other, now_ms)
        }
        _ => [None, None],
    }
}

fn lost_rows<R: Row>(
    noun: &str,
    name: impl Fn(&R) -> String,
    own: &Rows<R>,
    other: &Rows<R>,
    now_ms: u64,
) -> [Option<String>; 2] {
    [own.missing_in(other, now_ms), other.missing_in(own, now_ms)].map(|rows| {
        let names = Vec::from_iter(rows.map(|(row, _)| name(row)));
        let count = names.len();
        let plural = if count == 1 { "" } else { "s" };
        Some(format!("{count} {noun}{plural} ({})", join_names(names)?))
    })
}

//! The regions that a ban, or its removal, does not reach now.
//!
//! Each region copies a ban from the region that has made it, and passes no copy on. So only the link between these two
//! counts. The last statements of their leaders show its state, and no command waits for another region here.

use std::{collections::BTreeSet, time::Duration};

use serde::Serialize;
use tokio::time::timeout;
use weir_proto::regions::v1::{LinkState, RegionView};

use super::asking::survey;
use crate::{
    cli::Cli,
    client::{self, ClientError, cause},
    command::{warn, with_runtime},
};

/// Time limit for the node's list of regions. Then their state is unknown.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The regions that lack a change of bans. Its keys are part of the output of `--json`.
#[derive(Debug, Default, Serialize)]
pub(in crate::command) struct BanGaps {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lacking_regions: Vec<Gap>,
    /// The reason why the state of the regions is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    regions_error: Option<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Gap {
    name: String,
    reason: String,
}

/// A removal of bans in a world.
pub(in crate::command) struct Removal<'r> {
    /// The regions that had made the bans.
    pub(in crate::command) writers: BTreeSet<&'r str>,
    /// The regions that were asked to remove them, and have not confirmed it.
    pub(in crate::command) silent: &'r [String],
    /// True if all other regions were asked.
    pub(in crate::command) has_asked_all: bool,
}

impl BanGaps {
    /// Returns the regions that do not get the new bans of a region.
    pub(in crate::command) fn of_ban(cli: &Cli, writer: &str) -> Self {
        Self::find(cli, |reader, all| {
            broken_link(writer, reader, all)
                .or_else(|| reader.statement()?.missing_bans.get(writer).cloned())
        })
    }

    /// Returns the regions that keep their copies of removed bans.
    pub(in crate::command) fn of_removal(cli: &Cli, removal: &Removal<'_>) -> Self {
        if removal.writers.is_empty() || removal.has_asked_all && removal.silent.is_empty() {
            return Self::default();
        }
        Self::find(cli, |reader, all| removal.obstacle(reader, all))
    }

    fn find(cli: &Cli, obstacle: impl Fn(&RegionView, &[RegionView]) -> Option<String>) -> Self {
        let views = with_runtime(async {
            let channel = client::channel(cli, SURVEY_TIMEOUT).await?;
            let views = timeout(SURVEY_TIMEOUT, survey(&channel)).await;
            Ok(views.map_err(|_| ClientError::TimedOut)??)
        });
        match views {
            Ok(views) => Self {
                lacking_regions: gaps(&views, obstacle),
                regions_error: None,
            },
            Err(error) => Self {
                lacking_regions: Vec::new(),
                regions_error: Some(cause(&error)),
            },
        }
    }

    /// Prints a warning for each region. `effect` is the consequence there, such as "lacks the ban".
    pub(in crate::command) fn warn(&self, cli: &Cli, effect: &str) {
        for Gap { name, reason } in &self.lacking_regions {
            warn(
                cli,
                &format!(
                    "the region {name} {effect}, and catches up by itself once this is resolved: {reason}"
                ),
            );
        }
        if let Some(error) = &self.regions_error {
            warn(cli, &format!("other regions may lack this change: {error}"));
        }
    }
}

impl Removal<'_> {
    fn obstacle(&self, reader: &RegionView, all: &[RegionView]) -> Option<String> {
        let is_silent = self.silent.contains(&reader.name);
        if self.has_asked_all && !is_silent {
            return None;
        }
        let mut writers = self.writers.iter().filter(|writer| **writer != reader.name);
        writers.find_map(|writer| {
            let is_here =
                |view: &RegionView| view.name == *writer && view.link() == LinkState::Here;
            // A link counts as down only seconds after it has broken.
            let has_just_broken = is_silent && all.iter().any(is_here);
            broken_link(writer, reader, all)
                .or_else(|| has_just_broken.then(|| format!("it does not respond to {writer}")))
        })
    }
}

/// Returns the other members for which there is an obstacle.
fn gaps(
    all: &[RegionView],
    obstacle: impl Fn(&RegionView, &[RegionView]) -> Option<String>,
) -> Vec<Gap> {
    let readers = all.iter().filter(|view| {
        !view.is_removed && !matches!(view.link(), LinkState::Here | LinkState::NotJoined)
    });
    let gaps = readers.filter_map(|reader| {
        Some(Gap {
            reason: obstacle(reader, all)?,
            name: reader.name.clone(),
        })
    });
    gaps.collect()
}

/// Returns the reason why a region cannot follow the bans of another one.
fn broken_link(writer: &str, reader: &RegionView, all: &[RegionView]) -> Option<String> {
    if reader.lacks_leader {
        return Some("it has no leader".to_owned());
    }
    if let Some(statement) = reader.statement() {
        let cause = statement.unreached.get(writer)?;
        return Some(format!("it cannot reach {writer}: {cause}"));
    }
    let origin = all.iter().find(|view| view.name == writer)?;
    let cause = match origin.link() {
        LinkState::Up => origin.statement()?.unreached.get(&reader.name)?,
        _ => &reader.reason,
    };
    Some(format!("it is unreachable: {cause}"))
}

#[cfg(test)]
mod tests {
    use weir_proto::regions::v1::Condition;

    use super::*;

    /// Returns the views in `us`, if the first region of each pair cannot reach the second.
    fn views(broken: &[(&str, &str)]) -> [RegionView; 3] {
        ["us", "eu", "ap"].map(|name| {
            let unreached = broken.iter().filter(|(from, _)| *from == name);
            let link = match name {
                "us" => LinkState::Here,
                _ if broken.contains(&("us", name)) => LinkState::Down,
                _ => LinkState::Up,
            };
            RegionView {
                name: name.to_owned(),
                link: link.into(),
                condition: Some(Condition {
                    unreached: (unreached.map(|(_, to)| ((*to).to_owned(), String::new())))
                        .collect(),
                    ..Condition::default()
                }),
                ..RegionView::default()
            }
        })
    }

    fn names(gaps: Vec<Gap>) -> String {
        Vec::from_iter(gaps.into_iter().map(|gap| gap.name)).join(" ")
    }

    #[test]
    fn a_ban_is_missing_where_its_region_is_out_of_reach() {
        let cases: [(&[_], _); 4] = [
            (&[], ""),
            (&[("eu", "ap"), ("ap", "eu")], ""),
            (&[("us", "ap"), ("ap", "us")], "ap"),
            (&[("eu", "us")], "eu"),
        ];
        for (broken, expected) in cases {
            let found = gaps(&views(broken), |reader, all| broken_link("us", reader, all));
            assert_eq!(names(found), expected, "{broken:?}");
        }
    }

    #[test]
    fn a_copy_stays_where_neither_the_command_nor_its_region_arrives() {
        let cut = [("us", "ap"), ("ap", "us")];
        let isolated = [("us", "ap"), ("eu", "ap")];
        let cases: [(&[_], _, &[_], _, _); 7] = [
            (&cut, "us", &["ap"], true, "ap"),
            (&[], "us", &["ap"], true, "ap"),
            (&cut, "us", &[], false, "ap"),
            (&cut, "eu", &["ap"], true, ""),
            (&isolated, "eu", &["ap"], true, "ap"),
            (&isolated, "ap", &["ap"], true, ""),
            (&[("ap", "eu")], "eu", &[], true, ""),
        ];
        for (broken, writer, silent, has_asked_all, expected) in cases {
            let removal = Removal {
                writers: [writer].into(),
                silent: &Vec::from_iter(silent.iter().copied().map(str::to_owned)),
                has_asked_all,
            };
            let found = gaps(&views(broken), |reader, all| removal.obstacle(reader, all));
            assert_eq!(names(found), expected, "{broken:?} {writer} {silent:?}");
        }
    }
}

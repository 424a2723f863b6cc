//! The table of regions in `weir status` and `weir apply`.

use std::{collections::BTreeMap, time::Duration};

use serde::Serialize;
use tokio::time::sleep;
use weir_proto::regions::{
    Currency,
    v1::{BorrowedLimit, Deviation, LinkState, RegionView, Subject},
};

use super::{
    REGION_TIMEOUT,
    asking::{ask_each, survey},
};
use crate::{
    cli::Cli,
    client::{self, Channel, ClientError, cause},
    command::{status, with_runtime},
    hints,
    number::span,
    table::{Align, Cell, Table, Tone, output_has_colour, printable},
    view::Status,
};

/// Time within which leaders renew their reports to each other.
const REPORT_DELAY: Duration = Duration::from_millis(700);

/// The regions of a world. There are none outside a world.
#[derive(Default)]
pub(in crate::command) struct Regions(Vec<Region>);

/// A command's object with the key `regions`.
#[derive(Serialize)]
struct WithRegions<'a, T> {
    #[serde(flatten)]
    own: &'a T,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    regions: &'a [Region],
}

#[derive(Serialize)]
struct Region {
    name: String,
    /// Its per cent by the regions file.
    portion: u32,
    /// The per cent that it may use now, as its leader has last stated.
    held_portion: Option<u32>,
    link: &'static str,
    round_trip_ms: Option<f64>,
    state: String,
    /// The parts of worldwide packet limits that other regions have lent to it, by name.
    borrowed: BTreeMap<String, f64>,
    #[serde(rename = "source")]
    is_source: bool,
    documents: String,
    #[serde(skip)]
    has_own_limits: bool,
    /// Missing unless the region has replied.
    #[serde(flatten)]
    fleet: Option<Fleet>,
    problems: Vec<String>,
}

/// The numbers in a region's own status.
#[derive(Clone, Copy, Serialize)]
struct Fleet {
    hosts: usize,
    live_hosts: usize,
    policy_version: u64,
    requests_version: Option<u64>,
}

impl Regions {
    /// Returns the regions of the fleet with this status, and adds their problems to it.
    pub(in crate::command) fn beside(cli: &Cli, own: &mut Status) -> Self {
        if !cli.responder.is_in_world() {
            return Self::default();
        }
        let asked = with_runtime(async {
            let channel = client::channel(cli, cli.timeout).await?;
            Ok(Self::ask(&channel, &recent_survey(&channel).await?, Some(own)).await)
        });
        let regions = asked.unwrap_or_else(|error| {
            own.problems.push(format!(
                "the node has not listed its regions: {}",
                cause(&error)
            ));
            Self::default()
        });
        for region in &regions.0 {
            let is_listed = |problem| region.is_here() && own.problems.contains(problem);
            let further = region.problems.iter().filter(|problem| !is_listed(problem));
            let lines =
                Vec::from_iter(further.map(|problem| format!("region {}: {problem}", region.name)));
            own.problems.extend(lines);
        }
        regions
    }

    /// Asks each region for its status, but not the responding one if that is known.
    pub(super) async fn ask(channel: &Channel, views: &[RegionView], own: Option<&Status>) -> Self {
        let is_in_world = views
            .iter()
            .any(|view| view.link() == LinkState::Here && !view.is_removed);
        let is_asked = |view: &&RegionView| match view.link() {
            LinkState::Here => own.is_none(),
            link => link == LinkState::Up && is_in_world && !view.is_removed,
        };
        let asked = Vec::from_iter(views.iter().filter(is_asked).cloned());
        let replies = ask_each(channel, &asked, REGION_TIMEOUT, status::of_region).await;
        let mut replies = replies.iter().map(Result::as_ref);
        Self(Vec::from_iter(views.iter().map(|view| {
            let status = match is_asked(&view) {
                true => replies.next(),
                false => own.filter(|_| view.link() == LinkState::Here).map(Ok),
            };
            let is_local = view.link() == LinkState::Here && !channel.names_region();
            Region::new(view, views, status, is_local)
        })))
    }

    pub(in crate::command) fn with<'a>(&'a self, own: &'a impl Serialize) -> impl Serialize {
        WithRegions {
            own,
            regions: &self.0,
        }
    }

    /// Returns the name of the responding region if it has its own packet limits, whose trial the source cannot confirm.
    pub(in crate::command) fn here_with_own_limits(&self) -> Option<&str> {
        let here = self.0.iter().find(|region| region.is_here())?;
        here.has_own_limits.then_some(&here.name)
    }

    /// Prints the table after an empty line, if there are regions.
    pub(in crate::command) fn print(&self) {
        if self.0.is_empty() {
            return;
        }
        let columns = ["REGION", "PORTION", "HOSTS", "LINK", "DOCUMENTS", "STATE"]
            .map(|title| (title, Align::Left));
        let mut table = Table::new(&columns, output_has_colour());
        for region in &self.0 {
            table.row(region.cells());
        }
        print!("\n{table}");
    }

    /// Prints a note if the revisions in the responding region have other numbers than those of the source.
    pub(in crate::command) fn print_numbering(&self) {
        let versions = |region: &Region| {
            region
                .fleet
                .map(|fleet| (fleet.policy_version, fleet.requests_version))
        };
        if let Some(own) = self.0.iter().find(|region| region.is_here())
            && let Some(source) = self
                .0
                .iter()
                .find(|region| region.is_source && region.fleet.is_some())
            && versions(own) != versions(source)
        {
            println!(
                "\nThe revisions above are those of {}. Commands without --region take those of the source, which `weir history` lists.",
                printable(&own.name)
            );
        }
    }
}

impl Region {
    /// `is_local` is true if commands reach the region without `--region`.
    fn new(
        view: &RegionView,
        all: &[RegionView],
        status: Option<Result<&Status, &anyhow::Error>>,
        is_local: bool,
    ) -> Self {
        let documents = Currency::of(view, all);
        let mut problems = match status {
            Some(Ok(status)) => status.problems.clone(),
            Some(Err(error)) => vec![format!("its state is unknown: {}", cause(error))],
            None => Vec::new(),
        };
        problems.extend(problems_in_world(view, all));
        if problems.is_empty() && !view.is_removed && documents.differs() {
            problems.push(format!(
                "its documents, API keys or overrides differ from those of the source: {documents}"
            ));
        }
        let limits = view.copy_of(Subject::Limits);
        let has_own_limits =
            view.is_removed || limits.is_some_and(|copy| copy.deviation() == Deviation::OwnFile);
        let name_if = |is_needed: bool| is_needed.then_some(&*view.name);
        for problem in &mut problems {
            *problem = hints::in_status(name_if(!is_local), name_if(has_own_limits), problem);
        }
        Self {
            name: view.name.clone(),
            portion: view.percent,
            held_portion: view
                .condition
                .as_ref()
                .map(|condition| condition.held_percent),
            link: link_name(view.link()),
            round_trip_ms: (view.link() == LinkState::Up)
                .then_some(view.round_trip_us as f64 / 1e3),
            state: state(view, &problems),
            borrowed: BTreeMap::from_iter(
                borrowed(view)
                    .iter()
                    .map(|limit| (limit.name.clone(), limit.ratio)),
            ),
            is_source: view.is_source,
            documents: documents.to_string(),
            has_own_limits,
            fleet: status.and_then(Result::ok).map(|status| Fleet {
                hosts: status.members.len(),
                live_hosts: status.members.iter().filter(|member| member.live).count(),
                policy_version: status.policy_version,
                requests_version: status.requests_version,
            }),
            problems,
        }
    }

    fn is_here(&self) -> bool {
        self.link == link_name(LinkState::Here)
    }

    fn cells(&self) -> [Cell; 6] {
        [
            self.name.clone().into(),
            format!("{} %", self.portion).into(),
            self.fleet.map_or("?".into(), |fleet| {
                format!("{}/{}", fleet.live_hosts, fleet.hosts).into()
            }),
            match self.round_trip_ms {
                Some(time) => format!("{} ms", time.ceil()).into(),
                None if self.is_here() => self.link.into(),
                None => Cell::new(self.link, Tone::Bad),
            },
            self.documents.clone().into(),
            Cell::new(
                &self.state,
                if self.problems.is_empty() {
                    Tone::Good
                } else {
                    Tone::Bad
                },
            ),
        ]
    }
}

/// Returns all regions. If a reachable one seems to be behind, its report may be old, and the next one counts.
async fn recent_survey(channel: &Channel) -> Result<Vec<RegionView>, ClientError> {
    let views = survey(channel).await?;
    let mut reachable = views.iter().filter(|view| view.link() == LinkState::Up);
    if reachable.any(|view| Currency::of(view, &views).differs() || has_old_record(view, &views)) {
        sleep(REPORT_DELAY).await;
        return survey(channel).await;
    }
    Ok(views)
}

fn has_old_record(view: &RegionView, all: &[RegionView]) -> bool {
    all.iter().any(|other| other.serial > view.serial)
}

const fn link_name(link: LinkState) -> &'static str {
    match link {
        LinkState::Here => "here",
        LinkState::Up => "up",
        LinkState::Down | LinkState::Unspecified => "down",
        LinkState::NotJoined => "none",
        LinkState::Refused => "refused",
    }
}

/// Returns the problem of the link to a region, or else those of its part in the world.
fn problems_in_world(view: &RegionView, all: &[RegionView]) -> Vec<String> {
    match view.link() {
        LinkState::Here | LinkState::Up => {
            let mut problems = view.condition.clone().unwrap_or_default().problems;
            let is_behind = has_old_record(view, all);
            problems.extend(is_behind.then(|| "it lacks the latest regions file".to_owned()));
            problems.extend(broken_links(view, all));
            problems
        }
        LinkState::Down | LinkState::Unspecified => {
            vec![format!("it is unreachable: {}", view.reason)]
        }
        LinkState::NotJoined | LinkState::Refused => vec![view.reason.clone()],
    }
}

/// Returns a problem for each region that this one does not reach. One that is unreachable from here has its own.
fn broken_links(view: &RegionView, all: &[RegionView]) -> impl Iterator<Item = String> {
    let others = all
        .iter()
        .filter(|other| other.is_reached() && !view.is_removed);
    others.filter_map(|RegionView { name, .. }| {
        let cause = view.statement()?.unreached.get(name)?;
        Some(format!(
            "it cannot reach {name}, and gets neither bans nor tokens from there: {cause}"
        ))
    })
}

/// Returns the limits of which a region has loans, largest first.
fn borrowed(view: &RegionView) -> &[BorrowedLimit] {
    view.statement()
        .map_or(&[], |condition| &condition.borrowed)
}

/// Returns the end of the column STATE for a region that borrows, with its largest loan.
fn loans(view: &RegionView) -> String {
    let Some((largest, others)) = borrowed(view).split_first() else {
        return String::new();
    };
    let more = if others.is_empty() {
        ""
    } else {
        ", and of other limits"
    };
    let percent = (100.0 * largest.ratio).round().max(1.0);
    format!(
        ", borrows {percent} % of {}{more}",
        printable(&largest.name)
    )
}

/// Returns the column STATE, which has the first problem.
fn state(view: &RegionView, problems: &[String]) -> String {
    let role = if view.is_source { ", source" } else { "" };
    let Some(first) = problems.first() else {
        let word = if view.is_removed { "removed" } else { "ok" };
        return format!("{word}{role}{}", loans(view));
    };
    if view.link() == LinkState::Down {
        let effect = if view.is_source {
            ", and changes wait for this source"
        } else {
            ""
        };
        return format!(
            "unreachable for {}; it goes on with its portion{effect}",
            span(view.down_for_ms)
        );
    }
    let role = if view.is_source { "source; " } else { "" };
    match problems.len() - 1 {
        0 => format!("{role}{first}"),
        more => format!("{role}{first} (and {more} more)"),
    }
}

#[cfg(test)]
mod tests {
    use weir_proto::regions::v1::Condition;

    use super::*;

    #[test]
    fn the_state_names_the_largest_loan() {
        let cases: [(&[(&str, f64)], &str); 4] = [
            (&[], "ok"),
            (&[("origin", 0.123)], "ok, borrows 12 % of origin"),
            (&[("origin", 0.002)], "ok, borrows 1 % of origin"),
            (
                &[("origin", 0.5), ("dns", 0.1)],
                "ok, borrows 50 % of origin, and of other limits",
            ),
        ];
        for (loans, expected) in cases {
            let borrowed = loans.iter().map(|&(name, ratio)| BorrowedLimit {
                name: name.to_owned(),
                ratio,
            });
            let view = RegionView {
                link: LinkState::Up.into(),
                condition: Some(Condition {
                    borrowed: borrowed.collect(),
                    ..Condition::default()
                }),
                ..RegionView::default()
            };
            assert_eq!(state(&view, &[]), expected);
        }
    }
}

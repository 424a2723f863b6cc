//! The state of the screen: the latest answer and the open pages.

use std::{cmp::Ordering, time::Duration};

use weir_proto::admin::v1;
use weir_traffic::figures::{Figures, Route};

use super::{history::History, requests::Requests, theme::Theme};
use crate::view::{LimitState, Member, NodeLimit, NodeLimits, Overview};

/// Number of heaviest sources to request.
const SOURCES: u32 = 40;
/// Number of pages to which Esc can return. The oldest is dropped.
const MAX_PAGES: usize = 16;

/// The state that determines the drawn screen.
#[derive(Debug)]
pub(crate) struct Screen {
    pub(super) theme: Theme,
    /// `None` before the first answer.
    pub(super) overview: Option<Overview>,
    pub(super) history: History,
    pub(super) requests: Requests,
    /// The open pages. Never empty; the last one is visible.
    pub(super) pages: Vec<Page>,
    /// The limit that refused most when refusals first appeared. The cursor rests on it until a key moves it.
    opening_limit: Option<String>,
    /// The filter while it is typed after `/`.
    pub(super) typed: Option<String>,
    pub(super) is_helping: bool,
    pub(super) is_paused: bool,
    pub(super) interval: Duration,
    /// The reason why the latest request failed.
    pub(super) trouble: Option<String>,
    /// The region that `--region` names.
    pub(crate) region: Option<String>,
}

/// A page, with selection, filter and order of its table.
#[derive(Clone, Debug)]
pub(super) struct Page {
    pub(super) kind: Kind,
    /// The name under the cursor, which follows it when rows move.
    pub(super) selected: Option<String>,
    pub(super) filter: String,
    pub(super) sort: Sort,
    pub(super) is_reversed: bool,
}

/// The kind of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// All limits, with nodes and sources of the selected one.
    Limits,
    /// One limit: its past, and every node's share of it.
    Limit(String),
    /// All members.
    Nodes,
    /// One member, with its share of every limit.
    Node(String),
    /// All routes of the gates.
    Routes,
}

/// The order of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sort {
    /// The daemon's order: limits as in their document, nodes by name.
    Given,
    Name,
    /// The used fraction of the budget.
    Used,
    Offered,
    Admitted,
    Dropped,
}

impl Sort {
    const ALL: [Self; 6] = [
        Self::Given,
        Self::Dropped,
        Self::Offered,
        Self::Admitted,
        Self::Used,
        Self::Name,
    ];

    /// Returns the next order.
    pub(super) fn next(self) -> Self {
        let at = Self::ALL.iter().position(|sort| *sort == self);
        let at = at.expect("ALL has every sort");
        Self::ALL[(at + 1) % Self::ALL.len()]
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Given => "",
            Self::Name => "name",
            Self::Used => "used",
            Self::Offered => "offered",
            Self::Admitted => "admitted",
            Self::Dropped => "dropped",
        }
    }
}

/// A row of the page's table, with the values for filter and order.
struct Row<'a> {
    /// Its index in the daemon's answer.
    index: usize,
    name: &'a str,
    used: f64,
    offered: f64,
    admitted: f64,
    dropped: f64,
}

impl Page {
    pub(super) fn new(kind: Kind) -> Self {
        Self {
            kind,
            selected: None,
            filter: String::new(),
            sort: Sort::Given,
            is_reversed: false,
        }
    }
}

impl Screen {
    /// Creates a screen without data.
    pub(crate) fn new(theme: Theme, interval: Duration, limit: Option<String>) -> Self {
        let limit = limit.map(|name| Page::new(Kind::Limit(name)));
        Self {
            theme,
            overview: None,
            history: History::default(),
            requests: Requests::default(),
            pages: [Page::new(Kind::Limits)].into_iter().chain(limit).collect(),
            opening_limit: None,
            typed: None,
            is_helping: false,
            is_paused: false,
            interval,
            trouble: None,
            region: None,
        }
    }

    /// Stores the figures of the gates, which the next answer adds to the limits.
    pub(crate) fn observe_gates(&mut self, figures: Figures, error: Option<String>) {
        self.requests = Requests::new(figures, error);
    }

    /// Stores an answer. Only answers to ticks enter the history.
    pub(crate) fn observe(&mut self, mut overview: Overview, is_tick: bool) {
        overview
            .limits
            .extend(self.requests.rows_beside(&overview.limits));
        self.trouble = None;
        if is_tick {
            self.history.observe(&overview.limits);
        }
        if self.opening_limit.is_none() {
            self.opening_limit = self.most_refusing(&overview.limits);
        }
        self.overview = Some(overview);
    }

    fn most_refusing(&self, limits: &[LimitState]) -> Option<String> {
        let rates = limits.iter().map(|state| {
            (
                state
                    .limit
                    .dropped
                    .max(self.requests.recent_refusal_rate(state)),
                state,
            )
        });
        let (_, state) = rates
            .filter(|(rate, _)| *rate > 0.0)
            .min_by(|a, b| b.0.total_cmp(&a.0))?;
        Some(state.limit.name.clone())
    }

    /// Records a failed request.
    pub(crate) fn fail(&mut self, trouble: String) {
        self.trouble = Some(trouble);
    }

    /// Returns the request for this page.
    pub(crate) fn needed_request(&self) -> v1::OverviewRequest {
        let (limit, node) = match &self.page().kind {
            Kind::Limits => (
                self.selected().unwrap_or_default().to_owned(),
                String::new(),
            ),
            Kind::Limit(limit) => (limit.clone(), String::new()),
            Kind::Routes | Kind::Nodes => (String::new(), String::new()),
            Kind::Node(node) => (String::new(), node.clone()),
        };
        v1::OverviewRequest {
            limit,
            node,
            top: SOURCES,
        }
    }

    /// Returns true if this page needs another request than the latest one.
    pub(crate) fn needs_other_request_than(&self, asked: &v1::OverviewRequest) -> bool {
        self.overview.is_some() && self.needed_request() != *asked
    }

    /// Returns the interval between two ticks; `None` during a pause.
    pub(crate) fn interval(&self) -> Option<Duration> {
        (!self.is_paused).then_some(self.interval)
    }

    pub(super) fn page(&self) -> &Page {
        self.pages.last().expect("the first page is never left")
    }

    pub(super) fn page_mut(&mut self) -> &mut Page {
        self.pages.last_mut().expect("the first page is never left")
    }

    pub(super) fn open(&mut self, kind: Kind) {
        if self.page().kind == kind {
            return;
        }
        if self.pages.len() == MAX_PAGES {
            self.pages.remove(1);
        }
        self.pages.push(Page::new(kind));
    }

    /// Returns the limit with this name.
    pub(super) fn limit(&self, name: &str) -> Option<&LimitState> {
        let limits = &self.overview.as_ref()?.limits;
        limits.iter().find(|state| state.limit.name == name)
    }

    /// Returns every node's share of a limit, if it was requested.
    pub(super) fn shares(&self, limit: &str) -> Vec<(&NodeLimits, &NodeLimit)> {
        let nodes = self.overview.iter().flat_map(|overview| &overview.nodes);
        let share = |node: &NodeLimits| node.limits.iter().position(|share| share.limit == limit);
        nodes
            .filter_map(|node| Some((node, &node.limits[share(node)?])))
            .collect()
    }

    /// Returns a member's share of every limit, if it was requested.
    pub(super) fn held(&self, node: &str) -> &[NodeLimit] {
        let nodes = self.overview.iter().flat_map(|overview| &overview.nodes);
        let mut named = nodes.filter(|row| row.node.name == node);
        named.next().map_or(&[][..], |row| &row.limits)
    }

    /// Returns the indices of the rows that match the filter, in the page's order.
    pub(super) fn listed(&self) -> Vec<usize> {
        self.rows().into_iter().map(|row| row.index).collect()
    }

    /// Returns the name under the cursor. Initially that is the limit that refuses most, or else the first row.
    pub(super) fn selected(&self) -> Option<&str> {
        let rows = self.rows();
        let at = self.cursor_in(&rows);
        rows.get(at).map(|row| row.name)
    }

    /// Returns the cursor's position in [`Self::listed`].
    pub(super) fn cursor(&self) -> usize {
        self.cursor_in(&self.rows())
    }

    /// Moves the cursor by `rows`, within the table.
    pub(super) fn move_cursor(&mut self, rows: isize) {
        let all = self.rows();
        let last = all.len().saturating_sub(1);
        let to = self.cursor_in(&all).saturating_add_signed(rows).min(last);
        let name = all.get(to).map(|row| row.name.to_owned());
        self.page_mut().selected = name;
    }

    fn cursor_in(&self, rows: &[Row<'_>]) -> usize {
        let page = self.page();
        let is_as_opened =
            page.kind == Kind::Limits && page.sort == Sort::Given && !page.is_reversed;
        let opening = self.opening_limit.as_deref().filter(|_| is_as_opened);
        let selected = page.selected.as_deref().or(opening);
        let at = rows.iter().position(|row| Some(row.name) == selected);
        at.unwrap_or(0)
    }

    fn rows(&self) -> Vec<Row<'_>> {
        let page = self.page();
        let filter = page.filter.to_lowercase();
        let mut rows = self.all_rows();
        rows.retain(|row| row.name.to_lowercase().contains(&filter));
        let descending = |a: f64, b: f64| b.total_cmp(&a);
        let order = |a: &Row<'_>, b: &Row<'_>| match page.sort {
            Sort::Given => Ordering::Equal,
            Sort::Name => a.name.cmp(b.name),
            Sort::Used => descending(a.used, b.used),
            Sort::Offered => descending(a.offered, b.offered),
            Sort::Admitted => descending(a.admitted, b.admitted),
            Sort::Dropped => descending(a.dropped, b.dropped),
        };
        rows.sort_by(|a, b| order(a, b).then(a.index.cmp(&b.index)));
        if page.is_reversed {
            rows.reverse();
        }
        rows
    }

    fn all_rows(&self) -> Vec<Row<'_>> {
        let Some(overview) = &self.overview else {
            return Vec::new();
        };
        let of_share = |name, share: &NodeLimit| Row {
            index: 0,
            name,
            used: part(share.share, share.rate),
            offered: share.offered,
            admitted: share.admitted,
            dropped: share.dropped,
        };
        let mut rows: Vec<Row<'_>> = match &self.page().kind {
            Kind::Limits => overview.limits.iter().map(Row::of_limit).collect(),
            Kind::Limit(limit) => {
                let shares = self.shares(limit).into_iter();
                shares
                    .map(|(node, share)| of_share(node.node.name.as_str(), share))
                    .collect()
            }
            Kind::Routes => self.requests.routes.iter().map(Row::of_route).collect(),
            Kind::Nodes => overview.members.iter().map(Row::of_member).collect(),
            Kind::Node(node) => {
                let held = self.held(node).iter();
                held.map(|share| of_share(share.limit.as_str(), share))
                    .collect()
            }
        };
        for (index, row) in rows.iter_mut().enumerate() {
            row.index = index;
        }
        rows
    }
}

impl<'a> Row<'a> {
    fn of_limit(LimitState { limit, .. }: &'a LimitState) -> Self {
        Self {
            index: 0,
            name: &limit.name,
            used: part(limit.admitted, limit.rate),
            offered: limit.offered,
            admitted: limit.admitted,
            dropped: limit.dropped,
        }
    }

    fn of_route((name, route): &'a (String, Route)) -> Self {
        Self {
            index: 0,
            name,
            used: 0.0,
            offered: route.requests().rate,
            admitted: route.forwarded.rate,
            dropped: route.all_refused().rate,
        }
    }

    fn of_member(member: &'a Member) -> Self {
        Self {
            index: 0,
            name: &member.node.name,
            used: 0.0,
            offered: 0.0,
            admitted: 0.0,
            dropped: 0.0,
        }
    }
}

/// Returns a fraction, or 0 if the whole is 0.
pub(super) fn part(amount: f64, whole: f64) -> f64 {
    if whole > 0.0 { amount / whole } else { 0.0 }
}

#[cfg(test)]
pub(super) mod tests;

//! The decision about a whole request, from the statuses of its limits.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{
    answer::{Status, Windows},
    entry::Entry,
    request::Request,
};

/// A model of a backend, as Envoy's AI gateway names it in descriptors. One part may be empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Backend<'a> {
    /// The value of the entry [`Self::NAME_KEY`].
    pub name: &'a str,
    /// The value of the entry [`Self::MODEL_KEY`].
    pub model: &'a str,
}

impl<'a> Backend<'a> {
    /// The key of the entry that names the backend.
    pub const NAME_KEY: &'static str = "backend_name";
    /// The key of the entry that names the model.
    pub const MODEL_KEY: &'static str = "model_name_override";

    fn of(entries: &'a [Entry]) -> Option<Self> {
        let value = |key| {
            let entry = entries.iter().rfind(|entry| entry.key == key);
            entry.map_or("", |entry| &entry.value)
        };
        let backend = Self {
            name: value(Self::NAME_KEY),
            model: value(Self::MODEL_KEY),
        };
        (backend != Self::default()).then_some(backend)
    }
}

/// A group of quotas, which is used up as soon as one of them is over.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group<'a> {
    Backend(Backend<'a>),
    Descriptor(&'a [Entry]),
}

impl<'a> Group<'a> {
    fn of<M>(status: &Status<'_, M>, request: &'a Request) -> Self {
        let entries = &request.descriptors[status.descriptor].entries;
        Backend::of(entries).map_or(Self::Descriptor(entries), Self::Backend)
    }
}

/// The counted statuses of a request.
#[derive(Debug)]
pub struct CountedStatuses<'a, M> {
    request: &'a Request,
    statuses: &'a [Status<'a, M>],
    all_are_quotas: bool,
    used_up: BTreeSet<Group<'a>>,
}

impl<'a, M> CountedStatuses<'a, M> {
    /// Combines the statuses that [`Limits::select`](super::Limits::select) made for this request.
    #[must_use]
    pub fn new(request: &'a Request, statuses: &'a [Status<'a, M>], all_are_quotas: bool) -> Self {
        let mut used_up = BTreeSet::new();
        for status in statuses {
            if status.is_over() && status.selection.is_quota(all_are_quotas) {
                used_up.insert(Group::of(status, request));
            }
        }
        Self {
            request,
            statuses,
            all_are_quotas,
            used_up,
        }
    }

    /// Returns the status of each limit.
    #[must_use]
    pub const fn statuses(&self) -> &'a [Status<'a, M>] {
        self.statuses
    }

    /// Returns the statuses of each descriptor, in the order of the request.
    pub fn descriptors(&self) -> impl DoubleEndedIterator<Item = Windows<'a, M>> + use<'a, M> {
        let descriptors = self
            .statuses
            .chunk_by(|one, next| one.descriptor == next.descriptor);
        descriptors.map(Windows)
    }

    /// Returns true if a limit that is no quota is over, or if all groups of quotas are used up.
    #[must_use]
    pub fn is_over(&self) -> bool {
        let mut quotas = self.statuses.iter().filter(|status| self.is_quota(status));
        self.statuses
            .iter()
            .any(|status| self.refuses_alone(status))
            || (!self.used_up.is_empty() && quotas.all(|status| self.is_used_up(status)))
    }

    /// Returns the status that headers describe: that of the last descriptor that is over and no quota,
    /// else of the first one with the least remaining.
    #[must_use]
    pub fn tightest(&self) -> Option<&'a Status<'a, M>> {
        let shown = || self.descriptors().map(|windows| windows.tightest());
        shown()
            .rfind(|status| self.refuses_alone(status))
            .or_else(|| {
                let counted = shown().filter(|status| status.count.is_some());
                counted.min_by_key(|status| status.remaining())
            })
    }

    /// Returns the statuses of the descriptors that are not over, not unlimited, and in no group that
    /// is used up.
    pub fn passed(&self) -> impl Iterator<Item = &'a Status<'a, M>> {
        let passed = self.descriptors().filter(|windows| {
            !windows.all().iter().any(|status| {
                status.is_over() || status.selection.is_unlimited() || self.is_used_up(status)
            })
        });
        passed.flat_map(|windows| windows.all())
    }

    /// Returns each backend of [`Self::passed`] once, if the request has a quota.
    #[must_use]
    pub fn passed_backends(&self) -> Vec<Backend<'a>> {
        if !self.statuses.iter().any(|status| self.is_quota(status)) {
            return Vec::new();
        }
        let mut seen = BTreeSet::new();
        self.passed()
            .filter_map(|status| Backend::of(&self.request.descriptors[status.descriptor].entries))
            .filter(|backend| seen.insert(*backend))
            .collect()
    }

    fn is_quota(&self, status: &Status<'_, M>) -> bool {
        status.selection.is_quota(self.all_are_quotas)
    }

    fn refuses_alone(&self, status: &Status<'_, M>) -> bool {
        status.is_over() && !self.is_quota(status)
    }

    fn is_used_up(&self, status: &Status<'_, M>) -> bool {
        self.is_quota(status) && self.used_up.contains(&Group::of(status, self.request))
    }
}

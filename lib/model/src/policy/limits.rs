//! A list of limits with lookup by identity.

use alloc::vec::{self, Vec};
use core::{
    fmt,
    hash::{Hash, Hasher},
    ops::Deref,
    slice,
};

use serde::{Deserialize, Serialize};

use super::limit::Limit;
use crate::{identity::LimitId, shared::Shared};

/// Limits in the order of their file, with lookup by identity in O(log n). They are immutable, so
/// copies share them. It dereferences to a slice.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Limit>", into = "Vec<Limit>")]
pub struct Limits(Shared<IndexedLimits>);

#[derive(Default)]
struct IndexedLimits {
    in_order: Vec<Limit>,
    /// The identity of each limit and its index in `in_order`, sorted.
    by_id: Vec<(LimitId, usize)>,
}

impl Limits {
    /// Returns the limit with this identity, or the first of several.
    #[must_use]
    pub fn with_id(&self, id: LimitId) -> Option<&Limit> {
        let IndexedLimits { in_order, by_id } = &*self.0;
        let first = by_id.partition_point(|(known, _)| *known < id);
        let (known, index) = by_id.get(first)?;
        (*known == id).then(|| &in_order[*index])
    }
}

impl From<Vec<Limit>> for Limits {
    fn from(in_order: Vec<Limit>) -> Self {
        let ids = in_order.iter().map(|limit| limit.id);
        let mut by_id: Vec<_> = ids.zip(0..).collect();
        by_id.sort_unstable();
        Self(Shared::new(IndexedLimits { in_order, by_id }))
    }
}

impl From<Limits> for Vec<Limit> {
    fn from(limits: Limits) -> Self {
        Shared::try_unwrap(limits.0)
            .map_or_else(|shared| shared.in_order.clone(), |limits| limits.in_order)
    }
}

impl FromIterator<Limit> for Limits {
    fn from_iter<I: IntoIterator<Item = Limit>>(limits: I) -> Self {
        limits.into_iter().collect::<Vec<_>>().into()
    }
}

/// Hashes the limits in order, which is consistent with `PartialEq`.
impl Hash for Limits {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.in_order.hash(state);
    }
}

impl Deref for Limits {
    type Target = [Limit];

    fn deref(&self) -> &[Limit] {
        &self.0.in_order
    }
}

impl IntoIterator for Limits {
    type Item = Limit;
    type IntoIter = vec::IntoIter<Limit>;

    fn into_iter(self) -> Self::IntoIter {
        Vec::from(self).into_iter()
    }
}

impl<'l> IntoIterator for &'l Limits {
    type Item = &'l Limit;
    type IntoIter = slice::Iter<'l, Limit>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.in_order.iter()
    }
}

impl PartialEq for Limits {
    fn eq(&self, other: &Self) -> bool {
        self.0.in_order == other.0.in_order
    }
}

impl Eq for Limits {}

impl fmt::Debug for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.in_order.fmt(f)
    }
}

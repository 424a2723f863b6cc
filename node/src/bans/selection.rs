//! The bans that a request removes, in this fleet and in other regions.

use std::collections::BTreeSet;

use weir_coord::zookeeper::{Ban, table::Change};
use weir_model::prefix::Prefix;
use weir_proto::{admin::v1::UnbanReach, bans::split_listed_origin};

use super::{InForce, LIMIT_ORIGIN};
use crate::regions::bans::{Elsewhere, Regions};

/// See the [module](self).
#[derive(Default)]
pub(super) struct Selected {
    pub(super) changes: Vec<Change<Ban>>,
    /// The prefix of each change.
    pub(super) prefixes: Vec<Prefix>,
    /// The prefixes that come without an origin.
    pub(super) of_all_origins: BTreeSet<Prefix>,
    /// Those prefixes, and the ones with the origin of bans by `ban_for`.
    pub(super) of_limits: BTreeSet<Prefix>,
    pub(super) elsewhere: Elsewhere,
}

impl Selected {
    pub(super) fn new(
        selectors: Vec<(Prefix, Option<String>)>,
        reach: UnbanReach,
        bans: &InForce,
        now_ms: u64,
    ) -> Self {
        let mut selected = Self::default();
        if reach == UnbanReach::Unspecified {
            let others = bans.regions.iter().flat_map(Regions::others);
            selected.elsewhere.regions = others.map(|name| (name, BTreeSet::new())).collect();
        }
        for (key, origin) in selectors {
            // Bans by `ban_for` and `drop_for` belong to one host, and another region does not choose the host.
            if reach != UnbanReach::AsListed {
                selected.add_of_host(key, origin.as_deref());
            }
            let origin = match origin {
                Some(origin) => Some(selected.resolve(key, origin, reach, bans)),
                None => {
                    let regions = bans.stored.rows_of(&key, now_ms).filter_map(Ban::region);
                    selected.elsewhere.add(key, None, regions);
                    None
                }
            };
            selected.prefixes.push(key);
            selected.changes.push(Change::Remove { key, origin });
        }
        selected
    }

    fn add_of_host(&mut self, prefix: Prefix, origin: Option<&str>) {
        if origin.is_none() {
            self.of_all_origins.insert(prefix);
        }
        if origin.is_none_or(|origin| origin == LIMIT_ORIGIN) {
            self.of_limits.insert(prefix);
        }
    }

    /// Returns the stored origin for that of a request, and notes if other regions have to remove the ban.
    fn resolve(
        &mut self,
        prefix: Prefix,
        origin: String,
        reach: UnbanReach,
        bans: &InForce,
    ) -> String {
        let Some((region, written)) = split_listed_origin(&origin) else {
            return origin;
        };
        let is_own = bans.region() == Some(region);
        let stored = match is_own {
            true => written.to_owned(),
            false => Ban::origin_of_copy(region, written),
        };
        // Ended bans count too, since fail2ban lifts each of its bans at about its end.
        let has = |origin: &str| {
            bans.stored
                .rows_of(&prefix, 0)
                .any(|ban| ban.origin == origin)
        };
        let is_region = is_own || self.elsewhere.regions.contains_key(region) || has(&stored);
        match reach {
            UnbanReach::AsListed => stored,
            UnbanReach::Unspecified if is_region && !has(&origin) => {
                // The copies of an own ban follow it by themselves.
                if !(is_own && has(&stored)) {
                    self.elsewhere.add(prefix, Some(&origin), [region]);
                }
                stored
            }
            UnbanReach::Unspecified | UnbanReach::AsWritten => origin,
        }
    }
}

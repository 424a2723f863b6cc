//! The prefixes that are never banned: `except` in `[bans]`, the sources of `management`, and the `nodes` of regions.

use std::fmt;

use weir_model::prefix::Prefix;

use crate::config::ManagementEntry;

/// The setting that protects a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Setting {
    Except,
    Management,
    Nodes,
}

/// A prefix that no ban may overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Protected {
    prefix: Prefix,
    setting: Setting,
}

impl fmt::Display for Protected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let setting = match self.setting {
            Setting::Except => "`except` of `[bans]`",
            Setting::Management => "`from` of `management`",
            Setting::Nodes => "`nodes` of the regions file",
        };
        write!(f, "{} in {setting}", self.prefix)
    }
}

/// All protected prefixes of a host.
///
/// Invariant: they are in order, and none overlaps another.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Protection(Vec<Protected>);

impl Protection {
    pub(crate) fn new(except: &[Prefix], management: &[ManagementEntry]) -> Self {
        let sources = management.iter().flat_map(|entry| &entry.from);
        // An entry for all sources protects only its ports.
        let sources = sources.filter(|from| from.length() > 0);
        let of = |setting| move |&prefix| Protected { prefix, setting };
        let mut all = Vec::from_iter(except.iter().map(of(Setting::Except)));
        all.extend(sources.map(of(Setting::Management)));
        Self::of_all(all)
    }

    /// Adds the addresses by which regions reach each other.
    pub(crate) fn with_nodes(&self, nodes: impl IntoIterator<Item = Prefix>) -> Self {
        let nodes = nodes.into_iter().map(|prefix| Protected {
            prefix,
            setting: Setting::Nodes,
        });
        Self::of_all(nodes.chain(self.0.iter().copied()).collect())
    }

    fn of_all(mut all: Vec<Protected>) -> Self {
        all.sort_unstable();
        all.dedup_by(|later, earlier| earlier.prefix.contains(later.prefix));
        Self(all)
    }

    /// Returns a protected prefix that overlaps this one.
    pub(crate) fn of(&self, prefix: Prefix) -> Option<Protected> {
        // A wider prefix is directly before it in the order, and a narrower one directly after it.
        let after = self.0.partition_point(|one| one.prefix <= prefix);
        let mut neighbours = self.0[after.saturating_sub(1)..].iter().take(2);
        neighbours.find(|one| one.prefix.overlaps(prefix)).copied()
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[test]
    fn management_protects_its_sources_unless_they_are_everywhere() {
        let prefix = |text: &str| text.parse::<Prefix>().unwrap();
        let management = [ManagementEntry {
            ports: Vec::new(),
            protocols: Vec::new(),
            from: ["2001:db8::7", "0.0.0.0/0"].map(prefix).into(),
        }];
        let protection = Protection::new(&[prefix("203.0.113.0/24")], &management);
        let named = |text| protection.of(prefix(text)).map(|one| one.to_string());
        assert_eq!(
            named("2001:db8::/64").unwrap(),
            "2001:db8::7/128 in `from` of `management`"
        );
        assert_eq!(
            named("203.0.113.9").unwrap(),
            "203.0.113.0/24 in `except` of `[bans]`"
        );
        assert_eq!(named("198.51.100.7"), None);
    }

    #[test]
    fn the_search_agrees_with_a_linear_one() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut prefix = || {
                let address = IpAddr::from([192, 0, 2, random.u8(..)]);
                Prefix::containing(address, random.u8(26..=32)).unwrap()
            };
            let except = Vec::from_iter((0..8).map(|_| prefix()));
            let protection = Protection::new(&except, &[]);
            for ban in (0..50).map(|_| prefix()) {
                let expected = except.iter().any(|one| one.overlaps(ban));
                assert_eq!(protection.of(ban).is_some(), expected, "seed {seed}: {ban}");
            }
        }
    }
}

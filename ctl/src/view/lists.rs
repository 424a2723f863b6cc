//! Prefix lists, of which each host has its own copy.

use std::collections::BTreeMap;

use serde::Serialize;
use weir_model::names::join_names;
use weir_proto::admin::v1;

/// A list that differs between hosts, or is invalid on some.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ListProblems {
    /// Its absolute path.
    pub(crate) path: String,
    /// Hosts that could never read the file, so none of its prefixes is active there.
    pub(crate) missing: Vec<String>,
    /// Hosts where the file is missing or has errors, so the last valid copy is active.
    pub(crate) faulty: Vec<String>,
    /// Hosts whose prefixes differ from the majority's; all hosts if there is no majority.
    pub(crate) differing: Vec<String>,
}

impl ListProblems {
    /// Returns a problem if a host has never had the list, so that its limits lack their effect there.
    pub(super) fn problem(&self) -> Option<String> {
        let hosts = join_names(self.missing.iter().map(String::as_str))?;
        Some(format!(
            "{} cannot be used on {hosts}: none of its prefixes is active there, and no limit that blocks all but them; \
             `weir check` on that file says why",
            self.path
        ))
    }

    /// Returns the lists with a problem, by path.
    pub(super) fn among(members: &[v1::Member]) -> Vec<Self> {
        let mut copies: BTreeMap<&str, Vec<(&str, &v1::PrefixList)>> = BTreeMap::new();
        for member in members {
            let name = member.node.as_ref().map_or("?", |node| &node.name);
            for list in &member.lists {
                copies.entry(&list.path).or_default().push((name, list));
            }
        }
        let lists = copies.into_iter().map(|(path, copies)| {
            let digests = copies.iter().map(|(_, list)| list.digest);
            let digests: Vec<u64> = digests.filter(|digest| *digest != 0).collect();
            let hosts_with = |digest| digests.iter().filter(|other| **other == digest).count();
            let is_usual = |digest| hosts_with(digest) * 2 > digests.len();
            let hosts = |is_meant: &dyn Fn(&v1::PrefixList) -> bool| {
                let meant = copies.iter().filter(|(_, list)| is_meant(list));
                meant.map(|(name, _)| (*name).to_owned()).collect()
            };
            Self {
                path: path.to_owned(),
                missing: hosts(&|list| list.digest == 0 && list.has_fault),
                faulty: hosts(&|list| list.digest != 0 && list.has_fault),
                differing: hosts(&|list| list.digest != 0 && !is_usual(list.digest)),
            }
        });
        let is_doubtful = |list: &Self| {
            let hosts = [&list.missing, &list.faulty, &list.differing];
            hosts.iter().any(|hosts| !hosts.is_empty())
        };
        lists.filter(is_doubtful).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_with_different_lists_are_listed() {
        let member = |name: &str, lists: &[(&str, u64, bool)]| v1::Member {
            node: Some(v1::Node {
                name: name.to_owned(),
                ..v1::Node::default()
            }),
            lists: lists
                .iter()
                .map(|(path, digest, has_fault)| v1::PrefixList {
                    path: (*path).to_owned(),
                    digest: *digest,
                    has_fault: *has_fault,
                })
                .collect(),
            ..v1::Member::default()
        };
        let members = [
            member(
                "a",
                &[("/us", 1, false), ("/de", 5, false), ("/fr", 1, false)],
            ),
            member(
                "b",
                &[("/us", 2, false), ("/de", 5, false), ("/fr", 2, false)],
            ),
            member(
                "c",
                &[("/us", 1, true), ("/de", 5, false), ("/fr", 0, true)],
            ),
            // A member that has not reported yet.
            member("d", &[]),
        ];
        let names = |names: &str| names.chars().map(String::from).collect();
        let fr = ListProblems {
            path: "/fr".to_owned(),
            missing: names("c"),
            faulty: Vec::new(),
            differing: names("ab"),
        };
        let us = ListProblems {
            path: "/us".to_owned(),
            missing: Vec::new(),
            faulty: names("c"),
            differing: names("b"),
        };
        assert!(
            fr.problem()
                .is_some_and(|line| line.contains("/fr cannot be used on c"))
        );
        assert_eq!(us.problem(), None);
        assert_eq!(ListProblems::among(&members), [fr, us]);
    }
}

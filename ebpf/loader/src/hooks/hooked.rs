//! The interfaces that have a hook of their own, while a plan or a start goes through all of them.

use super::topology::Topology;
use crate::{error::LoadError, netlink::Link, options::Hook};

/// An interface with a hook of its own.
#[derive(Clone, Copy, Debug)]
pub(super) struct WithHook<'a> {
    pub(super) name: &'a str,
    pub(super) link: &'a Link,
    pub(super) hook: Hook,
}

impl WithHook<'_> {
    /// Returns the note for an interface that this one covers.
    pub(super) fn note(&self) -> String {
        format!("all its packets pass the hook of {}", self.name)
    }
}

/// Those that have got one so far.
pub(super) struct Hooked<'a> {
    topology: &'a Topology,
    all: Vec<WithHook<'a>>,
}

impl<'a> Hooked<'a> {
    pub(super) const fn among(topology: &'a Topology) -> Self {
        Self {
            topology,
            all: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, name: &'a str, link: &'a Link, hook: Hook) {
        self.all.push(WithHook { name, link, hook });
    }

    pub(super) fn links(&self) -> Vec<&'a Link> {
        self.all.iter().map(|one| one.link).collect()
    }

    /// Returns the one whose hook sees all packets of an interface. Only native XDP of a bond runs on its members.
    pub(super) fn covering(&self, link: &Link) -> Option<WithHook<'a>> {
        self.all.iter().copied().find(|one| {
            self.topology.covers(one.link, link)
                && (one.hook == Hook::Native || !self.topology.bypasses(link, one.link))
        })
    }

    /// Returns an error if a new hook on an interface would see some packets that pass one of these.
    pub(super) fn refuse_overlap(&self, name: &str, link: &Link) -> Result<(), LoadError> {
        let mut all = self.all.iter();
        match all.find(|one| self.topology.overlap(link, one.link)) {
            Some(other) => Err(LoadError::Overlap {
                one: name.to_owned(),
                other: other.name.to_owned(),
            }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hooks::topology::tests::host;

    #[test]
    fn only_native_xdp_of_a_bond_covers_a_vlan_on_its_member() {
        let mut host = host();
        host.0.push(Link {
            index: 20,
            name: "eth0.9".to_owned(),
            kind: "vlan".to_owned(),
            lower: Some(host.named("eth0").unwrap().index),
            ..Link::default()
        });
        let covered = |hook| {
            let mut hooked = Hooked::among(&host);
            hooked.add("bond0", host.named("bond0").unwrap(), hook);
            let covered = host.0.iter().filter(|link| hooked.covering(link).is_some());
            Vec::from_iter(covered.map(|link| link.name.as_str()))
        };
        assert_eq!(
            covered(Hook::Native),
            ["eth0", "eth1", "bond0.7", "br0", "eth0.9"]
        );
        assert_eq!(covered(Hook::Tc), ["eth0", "eth1", "bond0.7", "br0"]);
    }
}

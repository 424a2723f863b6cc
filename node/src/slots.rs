//! The room that hosts have for packet limits: `[xdp] limit_slots`.

use weir_coord::zookeeper::{PolicyError, Store};
use weir_coord_core::record::{LiveRecord, MemberRecord};
use weir_model::names::join_names;

/// A host holds two policies during a change.
pub(crate) const SLOTS_PER_LIMIT: usize = 2;

/// The names of some hosts, each with its number of slots.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostSlots(Vec<(String, u32)>);

impl HostSlots {
    /// Returns the slots of a host alone; `None` stands for a host without interfaces.
    pub(crate) fn of_host(name: &str, slots: Option<u32>) -> Self {
        Self(Vec::from_iter(slots.map(|slots| (name.to_owned(), slots))))
    }

    /// Returns the slots of the running members. Before the first admission, all running hosts count.
    pub(crate) fn of_members<'r>(
        live: impl IntoIterator<Item = &'r LiveRecord>,
        members: &[MemberRecord],
    ) -> Self {
        let is_member = |host: &&LiveRecord| {
            members.is_empty() || members.iter().any(|member| member.node == host.node)
        };
        let hosts = live.into_iter().filter(is_member);
        let hosts = hosts.filter_map(|host| Some((host.name.clone(), host.limit_slots?)));
        let mut hosts = Vec::from_iter(hosts);
        hosts.sort();
        Self(hosts)
    }

    /// Reads the slots of the running members from ZooKeeper.
    pub(crate) async fn read(store: &Store) -> Result<Self, PolicyError> {
        let (live, members) = store.registrations().hosts().await?;
        let live = live.iter().map(|host| &host.daemon);
        Ok(Self::of_members(live, &members))
    }

    /// Returns an error that names the hosts without room for this number of limits, which `subject` has.
    pub(crate) fn check(&self, subject: &str, limits: usize) -> Result<(), String> {
        let needed = limits * SLOTS_PER_LIMIT;
        let small = self
            .0
            .iter()
            .filter(|(_, slots)| (*slots as usize) < needed);
        let small = small.map(|(name, slots)| format!("{name} (`limit_slots = {slots}`)"));
        match join_names(small) {
            None => Ok(()),
            Some(hosts) => Err(format!(
                "{hosts} cannot hold the {limits} limits of {subject}; raise `[xdp] limit_slots` there to at least \
                 {needed} and restart weir-node, or apply a file with fewer limits"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};
    use weir_model::NodeId;

    use super::*;

    #[test]
    fn only_running_members_with_known_slots_count() {
        let host = |number: u128, slots: Option<u32>| {
            json!({
                "node": NodeId::from_u128(number), "name": format!("edge-{number}"), "address": "", "version": "",
                "weight": 1, "boot_id": "", "limit_slots": slots,
            })
        };
        let hosts = [(1, Some(9)), (2, Some(64)), (3, None), (4, Some(2))];
        let hosts = hosts.map(|(number, slots)| host(number, slots));
        let live: Vec<LiveRecord> = from_value(json!(hosts)).unwrap();
        let members: Vec<MemberRecord> = from_value(json!(hosts[..3])).unwrap();

        let slots = HostSlots::of_members(&live, &members);
        assert_eq!(slots.check("the file", 4), Ok(()));
        let refusal = slots.check("the file", 5).unwrap_err();
        let expected = "edge-1 (`limit_slots = 9`) cannot hold the 5 limits of the file";
        assert!(refusal.starts_with(expected), "{refusal}");
        assert!(refusal.contains("at least 10"), "{refusal}");

        let refusal = HostSlots::of_members(&live, &[]).check("the file", 2);
        assert!(refusal.is_err_and(|refusal| refusal.starts_with("edge-4 ")));
    }
}

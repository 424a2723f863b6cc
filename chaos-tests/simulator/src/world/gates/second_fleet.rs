//! The partition tables of leaders that begin after ZooKeeper has lost data.

use weir_model::message::{Propose, Report};

use super::limits::USED_PARTITIONS;
use crate::{settings::TIMING, world::World};

/// The number of leases for which a leader without a table waits for registered nodes.
const AWAITED_LEASES: u32 = 3;

impl World {
    /// Checks G1 for the first table of a host without saved state, which has begun a fleet in an empty ZooKeeper.
    /// The table is excused if no node of the old fleet is registered, or the wait for them is over (exception 7).
    pub(crate) fn check_second_fleet(&mut self, host: usize, propose: &Propose) {
        let table = propose
            .register
            .as_ref()
            .and_then(|one| one.partitions.as_ref());
        let oracle = &self.gates.oracle;
        let Some((table, known)) = table.zip(oracle.table.as_ref()) else {
            return;
        };
        let is_second = self.lost_term.is_some() && propose.policy.0 == 0;
        if !is_second || table.is_of_fleet_of(known) || oracle.lineage.is_of_second_fleet(table) {
            return;
        }
        let daemon = |host: usize| self.hosts[host].daemon.as_ref();
        let live = daemon(host).into_iter().flat_map(|one| one.member.live());
        let others = live.filter(|live| live.record.node != propose.leader);
        let mut registered = others.filter_map(|live| daemon(self.host_of(live.record.node)?));
        let taken_over_at = oracle.lineage.taken_over_at.get(&propose.position.term);
        let is_early =
            taken_over_at.is_some_and(|&at| self.now - at < TIMING.lease * AWAITED_LEASES);
        if is_early && registered.any(|one| one.member.sees_data_loss()) {
            let details = format!("{host} makes a table beside that of a registered node");
            return self.oracle.report_violation("G1", details);
        }
        self.note(|| format!("{host}: begins a second fleet of gates"));
        let oracle = &mut self.gates.oracle;
        (oracle.lineage.second_fleets).insert((table.seed, table.origin.since_s));
        self.excuse_second_fleet();
    }

    /// Allows all partitions one more quota and burst, since the gates of another fleet count from their own files.
    pub(super) fn excuse_second_fleet(&mut self) {
        for partition in 0..USED_PARTITIONS {
            self.gates.oracle.record_loss(partition, self.now);
            self.gates.oracle.tally.excused_by_second_fleet += 1;
        }
    }

    /// Records the tables that a member's gates offer to a leader before its term begins.
    pub(crate) fn note_offered_tables(&mut self, host: usize, report: &Report) {
        let leader = self.hosts[host].leader();
        let Some(leader) = leader.filter(|leader| leader.is_campaigning()) else {
            return;
        };
        let offers = report.gates.reports.iter();
        let oracle = &mut self.gates.oracle;
        for table in offers.filter_map(|gate| gate.last_table.as_ref()) {
            let is_own = oracle
                .table
                .as_ref()
                .is_some_and(|own| own.is_of_fleet_of(table));
            let members = leader.roster_records();
            if is_own && members.iter().any(|member| member.node == report.node) {
                oracle.lineage.record_offered(leader.term(), table);
            }
        }
    }
}

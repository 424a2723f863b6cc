//! The condition of the members, for operators (rule 24).

use weir_coord::zookeeper::Notes;
use weir_coord_core::{leader::MemberView, partitions::GateView};
use weir_model::time::millis;
use weir_proto::admin::v1::{Ailment, RejectedFile};
use weir_system::rejections;

/// Returns the ways in which a member works badly. Those of its last report stay while it is silent.
pub(super) fn ailments(member: &MemberView, gates: &[&GateView], notes: &Notes) -> Vec<Ailment> {
    let (record, health) = (&member.record, &member.health);
    let is_meant = record.is_drained
        || record.is_powered_off
        || health.is_stopping
        || notes.stopped.contains_key(&record.node);
    if health.is_silent && is_meant {
        return Vec::new();
    }
    let live_gates = || gates.iter().filter(|gate| gate.is_live);
    let found = [
        (Ailment::Silent, health.is_silent),
        (Ailment::Deaf, health.is_deaf),
        (
            Ailment::Lossy,
            health.verdict.is_lossy && !health.is_silent && !health.is_deaf,
        ),
        (
            Ailment::BadDisk,
            health.reported.has_bad_disk
                || live_gates().any(|gate| !gate.has_disk || gate.health.has_slow_disk),
        ),
        (
            Ailment::BlockedLog,
            health.reported.process.has_blocked_log
                || live_gates().any(|gate| gate.health.process.has_blocked_log),
        ),
        (Ailment::WrongClock, health.verdict.has_wrong_clock),
        (Ailment::RejectedFile, health.reported.has_rejected_file),
    ];
    found
        .into_iter()
        .filter_map(|(ailment, is_present)| is_present.then_some(ailment))
        .collect()
}

/// Returns the earliest end of the certificates of a member's node and gates, in seconds since 1970.
pub(super) fn certificate_end_s(member: &MemberView, gates: &[&GateView]) -> Option<u64> {
    let of_gates = gates
        .iter()
        .filter(|gate| gate.is_live)
        .map(|gate| gate.health.process);
    of_gates
        .chain([member.health.reported.process])
        .filter_map(|process| process.certificate_end_s)
        .min()
}

/// Returns the files whose latest edit this daemon has rejected.
pub(super) fn rejected_files() -> Vec<RejectedFile> {
    let files = rejections::rejected().map(|(file, rejection)| RejectedFile {
        file,
        problem: rejection.problem,
        since_ms: millis(rejection.since.elapsed()),
    });
    files.collect()
}

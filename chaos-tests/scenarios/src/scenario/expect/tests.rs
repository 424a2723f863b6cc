//! A healthy fleet meets each expectation, and a faulty one misses it.

use super::*;
use crate::stage::{
    DaemonSample, Event, Server, TargetHost,
    recording::{HostRecord, LeaderSeen},
};

const LENGTH: u64 = 16_000;
/// Packets in a bin: each host's admitted third of the rate, and its offered traffic.
const SHARE: u32 = 4;
const OFFERED: u32 = 10;
const FOLLOWER: usize = 1;

/// Returns a recording of three hosts under an even flood. Each admits a third, and the first leads.
fn fleet() -> Recording {
    let host = |name: &str| HostRecord {
        name: name.to_owned(),
        offered: Series::new(0, vec![OFFERED; LENGTH as usize]),
        admitted: Series::new(0, vec![SHARE; LENGTH as usize]),
        ..HostRecord::default()
    };
    let samples = |bin| DaemonSample {
        bin,
        ..DaemonSample::default()
    };
    Recording {
        hosts: ["a", "b", "c"].map(host).to_vec(),
        events: vec![Event {
            bin: 0,
            what: TimelineEvent::Shaped {
                label: String::new(),
                rates: vec![f64::from(OFFERED) * 1e3; 3],
            },
        }],
        leaders: vec![LeaderSeen {
            bin: 0,
            term: 1,
            name: "a".to_owned(),
        }],
        samples: vec![(0..=LENGTH).step_by(200).map(samples).collect(); 3],
        end: LENGTH,
        ..Recording::default()
    }
}

fn hit(recording: Recording, fault: &Fault, hosts: &[usize], bins: Range<Bin>) -> Recording {
    let servers: &[usize] = if fault.is_of_servers() { &[0, 1] } else { &[] };
    // Undoing the fault takes a tenth of a second.
    recording.with_fault(fault, (hosts, servers), bins, 100)
}

/// Sets the admitted packets a second of a host in a range of bins.
fn admit(recording: &mut Recording, host: usize, per_second: u64, bins: Range<Bin>) {
    let admitted = &recording.hosts[host].admitted;
    let count = |bin: Bin| {
        if bins.contains(&bin) {
            ((bin + 1) * per_second / 1_000 - bin * per_second / 1_000) as u32
        } else {
            admitted.at(bin)
        }
    };
    recording.hosts[host].admitted = Series::new(0, (0..LENGTH).map(count).collect());
}

/// Returns the findings that miss their bars.
fn missed(recording: &Recording, expected: &[Expect]) -> Vec<String> {
    missed_with(Settling::InTime, recording, expected)
}

fn missed_with(settling: Settling, recording: &Recording, expected: &[Expect]) -> Vec<String> {
    let (limit, timing) = (testbed::limit(), Timing::default());
    let (_, findings) = judge(recording, &limit, &timing, settling, expected);
    let missed = findings.into_iter().filter(|found| !found.holds());
    missed.map(|found| found.what).collect()
}

const NONE: [&str; 0] = [];
const FLOOR: u64 = 240;
const LEASE: Duration = Duration::from_secs(2);

#[test]
fn a_fleet_at_its_budget_meets_every_bar_of_calm() {
    let bars = [
        Expect::Utilisation(0.97),
        Expect::NoMissedTick,
        Expect::NobodyElseFalls,
        Expect::Fair(0.99),
        Expect::LeaderChanges(0, 0),
    ];
    assert_eq!(missed(&fleet(), &bars), NONE);
    let mut slow = fleet();
    admit(&mut slow, 0, 3_000, 0..LENGTH);
    assert_eq!(
        missed(&slow, &bars),
        [figure::UTILISATION, "fairness (Jain)"]
    );
    let mut fast = fleet();
    admit(&mut fast, 0, 5_000, 0..LENGTH);
    assert!(missed(&fast, &bars).contains(&figure::OVER_ADMISSION.to_owned()));
}

#[test]
fn a_daemon_without_samples_proves_nothing() {
    let bars = [Expect::NoMissedTick, Expect::NobodyElseFalls];
    for silence in [0..=2_400, 13_600..=LENGTH, 0..=LENGTH] {
        let mut recording = fleet();
        recording.samples[2].retain(|samples| !silence.contains(&samples.bin));
        assert_eq!(missed(&recording, &bars).len(), 2, "{silence:?}");
    }
    let mut recording = fleet();
    recording.samples[2]
        .iter_mut()
        .skip(40)
        .for_each(|samples| samples.gaps = 1);
    assert_eq!(missed(&recording, &bars), ["missed ticks"]);
}

#[test]
fn an_isolated_host_falls_to_its_floor_within_its_lease() {
    let cut = Fault::LinkDown(TargetHost::Follower(0));
    let bars = [Expect::OnFloor(0, LEASE)];
    let with = |fell: Bin, rate: u64| {
        let mut recording = hit(fleet(), &cut, &[FOLLOWER], 2_000..7_000);
        admit(&mut recording, FOLLOWER, rate, fell..7_000);
        missed(&recording, &bars)
    };
    assert_eq!(with(3_900, FLOOR), NONE);
    assert_eq!(
        with(4_200, FLOOR),
        [
            "affected hosts: time until they are on their floors",
            "affected hosts: rate on their floors"
        ],
        "two ticks late"
    );
    assert_eq!(with(3_900, 0), ["affected hosts: rate on their floors"]);
    assert_eq!(with(9_000, FLOOR).len(), 2, "never");
}

/// Stops the quorum from 2,000 to 8,000 and the leader at 2,200. Hosts are on their floors from 4,000 on.
fn everything_lost(all_fall: bool, quorum: Bin, full: Bin) -> Vec<String> {
    let no_quorum = Fault::ServersPaused(Server::Majority);
    let recording = hit(fleet(), &no_quorum, &[], 2_000..8_000);
    let mut recording = hit(
        recording,
        &Fault::Killed(TargetHost::Leader),
        &[0],
        2_200..3_200,
    );
    for host in 0..2 + usize::from(all_fall) {
        admit(&mut recording, host, FLOOR, 4_000..full);
    }
    let serves = |bin: Bin| (bin, bin < 2_000 || bin >= quorum);
    recording.served = vec![(0..LENGTH).step_by(50).map(serves).collect(); 3];
    let bars = [Expect::AllOnFloor(1, LEASE), Expect::FullOnceQuorum(10.0)];
    missed(&recording, &bars)
}

#[test]
fn recovery_is_measured_from_the_quorum() {
    assert_eq!(everything_lost(true, 8_400, 9_300), NONE);
    assert_eq!(
        everything_lost(true, 8_000, 8_500),
        NONE,
        "the last sample without a quorum is older than the repair"
    );
    let late = everything_lost(true, 8_400, 9_600);
    assert_eq!(late.len(), 2, "utilisation and shares: {late:?}");
    let never = everything_lost(true, 90_000, 9_300);
    assert_eq!(never.len(), 2, "no server reported a quorum: {never:?}");
    let one_goes_on = everything_lost(false, 8_400, 9_300);
    assert!(
        one_goes_on[0].starts_with("all hosts: time until"),
        "{one_goes_on:?}"
    );
}

#[test]
fn without_times_a_recovery_may_be_late_but_must_be_complete() {
    // The settle interval of this fault ends at about 5,500.
    let killed = Fault::Killed(TargetHost::Leader);
    let on_floor = |gaps: &[(Bin, Bin)]| {
        let mut recording = hit(fleet(), &killed, &[0], 2_000..3_000);
        for &(from, to) in gaps {
            admit(&mut recording, 0, FLOOR, from..to);
        }
        recording
    };
    // The results with and without times, and whether the run may end.
    let results = |recording: &Recording| {
        let passes =
            |settling| missed_with(settling, recording, &[Expect::Utilisation(0.97)]).is_empty();
        let has_settled = stage::has_settled(recording, &testbed::limit(), &Timing::default());
        (
            passes(Settling::InTime),
            passes(Settling::UntilInUse),
            has_settled,
        )
    };
    assert_eq!(results(&on_floor(&[(2_000, 5_000)])), (true, true, true));
    let late = on_floor(&[(2_000, 9_000)]);
    assert_eq!(results(&late), (false, true, true));
    let never = on_floor(&[(2_000, LENGTH)]);
    assert_eq!(results(&never), (false, false, false));
    let brief_return = on_floor(&[(2_000, 9_000), (9_500, LENGTH)]);
    assert_eq!(results(&brief_return), (false, false, false));
    let too_recent = on_floor(&[(2_000, 14_000)]);
    assert_eq!(results(&too_recent), (false, true, false));
    let relapse = on_floor(&[(2_000, 7_000), (8_500, 12_000)]);
    assert_eq!(results(&relapse), (false, false, true));
    let healed_by_the_next_fault = hit(late, &killed, &[0], 8_500..9_000);
    assert_eq!(results(&healed_by_the_next_fault), (false, false, true));
}

#[test]
fn without_times_faults_without_effect_still_have_no_interval() {
    let upgraded = Fault::Upgraded(TargetHost::Leader);
    let mut recording = hit(fleet(), &upgraded, &[0], 2_000..2_100);
    admit(&mut recording, 0, FLOOR, 2_000..5_000);
    let bars = [Expect::Utilisation(0.97)];
    let missed = missed_with(Settling::UntilInUse, &recording, &bars);
    assert_eq!(missed, [figure::UTILISATION]);
}

#[test]
fn the_ring_must_have_been_full() {
    let paused = hit(
        fleet(),
        &Fault::Paused(TargetHost::Host(0)),
        &[0],
        2_000..3_800,
    );
    let bars = [Expect::RingFull(0)];
    assert_eq!(missed(&paused, &bars).len(), 1, "nothing was lost");
    let mut full = paused.clone();
    full.samples[0]
        .iter_mut()
        .skip(20)
        .for_each(|samples| samples.events_lost = 5_000);
    assert_eq!(missed(&full, &bars), NONE);
    let mut elsewhere = paused.clone();
    elsewhere.samples[1]
        .iter_mut()
        .skip(20)
        .for_each(|samples| samples.events_lost = 5_000);
    assert_eq!(missed(&elsewhere, &bars).len(), 1, "at another host");
    full.samples[0].clear();
    assert_eq!(missed(&full, &bars).len(), 1, "no expectation");
    assert_eq!(missed(&fleet(), &bars).len(), 1, "no daemon was paused");
}

#[test]
fn a_lower_rate_must_be_kept_and_used() {
    let bars = [Expect::BudgetAfter(0, 6_000.0), Expect::Utilisation(0.97)];
    let with = |rate: u64| {
        let mut recording = hit(fleet(), &Fault::Rate(6_000), &[], 3_000..3_500);
        for host in 0..3 {
            admit(&mut recording, host, rate / 3, 4_000..LENGTH);
        }
        missed(&recording, &bars)
    };
    assert_eq!(with(6_000), NONE);
    assert_eq!(with(3_000), [figure::UTILISATION]);
    assert_eq!(with(12_000), ["never above the new budget after one lease"]);
}

#[test]
fn a_rate_on_trial_is_the_budget_until_its_end() {
    let trial = Fault::Trial {
        rate: 6_000,
        within: Duration::from_secs(4),
    };
    let bars = [Expect::BudgetAfter(0, 6_000.0), Expect::Utilisation(0.97)];
    let with = |rate: u64, back: Bin| {
        let mut recording = hit(fleet(), &trial, &[], 3_000..8_000);
        for host in 0..3 {
            admit(&mut recording, host, rate / 3, 3_500..back);
        }
        missed(&recording, &bars)
    };
    assert_eq!(with(6_000, 8_000), NONE);
    assert_eq!(
        with(12_000, 8_000),
        ["never above the new budget after one lease"]
    );
    assert_eq!(with(6_000, LENGTH), [figure::UTILISATION], "the rate stays");
}

#[test]
fn every_window_of_an_upgrade_counts() {
    let upgraded = hit(
        fleet(),
        &Fault::Upgraded(TargetHost::Leader),
        &[0],
        3_000..3_100,
    );
    let bars = [Expect::NeverUnder(0.9, 300)];
    let with = |hole: Range<Bin>| {
        let mut recording = upgraded.clone();
        admit(&mut recording, 0, 0, hole);
        missed(&recording, &bars)
    };
    assert_eq!(with(0..0), NONE);
    assert_eq!(
        with(4_000..4_050),
        NONE,
        "a twentieth of a second of one host"
    );
    assert_eq!(with(4_000..4_200), ["lowest admitted part of any window"]);
}

#[test]
fn hot_sources_get_exactly_their_rate() {
    let bars = [Expect::StrictKey, Expect::ElasticKey, Expect::KeysUse(0.9)];
    let with = |strict: u32, elastic: u32| {
        let mut recording = fleet();
        // The fleet admits two packets a bin, all on the first host.
        let key = |packets| Series::new(0, vec![packets; LENGTH as usize]);
        recording.hosts[0].keys = vec![key(strict), key(elastic)];
        recording.hosts[1].keys = vec![key(0), key(0)];
        missed(&recording, &bars)
    };
    assert_eq!(with(2, 2), NONE);
    assert_eq!(with(3, 2), ["strict source never above its rate"]);
    assert_eq!(with(2, 3), ["merged elastic source never above its excess"]);
    assert_eq!(
        with(2, 1),
        ["elastic source: lowest part of its rate in any second"]
    );
    assert_eq!(
        with(1, 2),
        ["strict source: lowest part of its rate in any second"]
    );
    assert_eq!(missed(&fleet(), &bars).len(), 4, "no source was counted");
}

#[test]
fn removed_hosts_admit_nothing() {
    let removed = hit(
        fleet(),
        &Fault::Removed(TargetHost::Leader),
        &[0],
        3_000..3_500,
    );
    let bars = [Expect::GivenBack(0, LEASE)];
    let mut recording = removed.clone();
    admit(&mut recording, 0, 0, 4_900..LENGTH);
    assert_eq!(missed(&recording, &bars), NONE);
    admit(&mut recording, 0, FLOOR, 9_000..9_100);
    assert_eq!(missed(&recording, &bars).len(), 1);
    assert_eq!(missed(&removed, &bars).len(), 1);
    assert_eq!(missed(&fleet(), &bars).len(), 1, "no host was removed");
}

#[test]
fn shares_are_measured_from_the_end_of_the_fault() {
    let cut = hit(
        fleet(),
        &Fault::LinkDown(TargetHost::Follower(0)),
        &[FOLLOWER],
        2_000..7_100,
    );
    let bars = [Expect::Back(0, 5.0)];
    let with = |back: Bin| {
        let mut recording = cut.clone();
        admit(&mut recording, FOLLOWER, FLOOR, 4_000..back);
        missed(&recording, &bars)
    };
    assert_eq!(with(7_450), NONE);
    assert_eq!(
        with(7_700),
        ["shares are back after the fault"],
        "six ticks after 7,000"
    );
    assert_eq!(with(LENGTH).len(), 1);
}

#[test]
fn without_unaffected_hosts_nothing_is_measured() {
    let mut recording = fleet();
    for (host, begin) in [(0, 2_000), (1, 5_000), (2, 8_000)] {
        let upgraded = Fault::Upgraded(TargetHost::Host(host));
        recording = hit(recording, &upgraded, &[host], begin..begin + 200);
    }
    let else_falls = ["other hosts that fell to their floors"];
    assert_eq!(missed(&recording, &[Expect::NobodyElseFalls]), else_falls);
    assert_eq!(missed(&recording, &[Expect::NobodyFalls]), NONE);
    recording.samples[1]
        .iter_mut()
        .skip(30)
        .for_each(|samples| samples.falls = 1);
    let falls = ["hosts that fell to their floors"];
    assert_eq!(missed(&recording, &[Expect::NobodyFalls]), falls);
}

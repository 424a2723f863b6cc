//! The arms of experiments in the kernel: each source gets the limits of the arm that the model assigns, and
//! is counted there.

use std::{collections::BTreeSet, net::IpAddr};

use weir_abi::{GroupCounters, maps::GROUPS};
use weir_loader::{Clock, Dataplane, LoadOptions, Sizes, SplitCounts};
use weir_model::{Nanos, Policy, PolicyVersion, policy::Split};

use crate::kernel_support::{
    TestHost,
    arms::{split, under_experiment},
    frames,
    upgrade::{Build, Loaded},
};

const PORT: u16 = 443;
/// Packets that each source sends at once: more than any burst here.
const SENT: u64 = 6;
const SECOND: u64 = 1_000_000_000;

/// Returns a limit that admits this many packets of a source, and then none for an hour.
fn limit(name: &str, port: u16, burst: u64, per: &str) -> String {
    format!(
        "[[limit]]\nname = \"{name}\"\nproto = \"tcp\"\nports = [{port}]\nper = {{ {per} }}\n\
         promise = \"local\"\nrate = \"1 packets/h\"\nburst = \"{burst} packets\"\n"
    )
}

fn login(burst: u64) -> String {
    limit("login", PORT, burst, "")
}

/// Returns sources of both families that differ in every prefix of these tests.
fn sources(count: u16) -> impl Iterator<Item = IpAddr> {
    (0..count).map(|number| match number.to_be_bytes() {
        [high, low] if number.is_multiple_of(2) => IpAddr::from([10, high, low, 7]),
        _ => IpAddr::from([0x2001, 0xdb8, number, 9, 0, 0, 0, 1]),
    })
}

fn segment(source: IpAddr, ports: (u16, u16)) -> Vec<u8> {
    let destination = match source {
        IpAddr::V4(_) => "198.18.0.2",
        IpAddr::V6(_) => "2001:db8::2",
    };
    frames::tcp(source, destination.parse().unwrap(), ports)
}

fn passed(dataplane: &Dataplane, source: IpAddr, port: u16) -> u64 {
    let frame = segment(source, (4_000, port));
    let passes = (0..SENT).map(|_| dataplane.run_frame(&frame).unwrap());
    passes.map(u64::from).sum()
}

fn activate(dataplane: &mut Dataplane, policy: &Policy) {
    let version = dataplane.active_policy().next();
    dataplane.activate(policy, version).unwrap();
}

/// The counts that the packets of a test should cause in one experiment.
struct Expected<'s>(&'s Split, SplitCounts);

impl<'s> Expected<'s> {
    fn new(split: &'s Split) -> Self {
        let counts = SplitCounts {
            experiment: split.id,
            stage: split.stage,
            arms: vec![[GroupCounters::default(); GROUPS]; split.arm_names.len()],
            units: Vec::new(),
        };
        Self(split, counts)
    }

    fn add(&mut self, source: IpAddr, passed: u64) {
        if let Some(assigned) = self.0.assignment.assign_address(source) {
            let group = &mut self.1.arms[assigned.arm][assigned.group];
            group.packets += SENT;
            group.dropped += SENT - passed;
            let unit = (assigned.arm, assigned.unit_hash & !0xff);
            self.1.units.push(unit);
        }
    }

    #[track_caller]
    fn check(&self, taken: &[SplitCounts]) {
        let is_own =
            |counts: &&SplitCounts| (counts.experiment, counts.stage) == (self.0.id, self.0.stage);
        let found = taken.iter().find(is_own).unwrap();
        assert!(found.arms == self.1.arms, "other counters");
        let units = |counts: &SplitCounts| counts.units.iter().copied().collect::<BTreeSet<_>>();
        assert_eq!(units(found), units(&self.1));
        let arms: BTreeSet<_> = found.units.iter().map(|(arm, _)| arm).collect();
        assert_eq!(arms.len(), self.0.arm_names.len(), "an arm is empty");
    }
}

/// One data plane serves all parts, since the verifier is slow.
#[test]
fn sources_get_the_limits_of_their_arms_and_are_counted_there() {
    TestHost::run(|host| {
        // The table's seed is random. With the default size two keys share a bucket in one of 2,000 runs.
        let options = LoadOptions {
            clock: Clock::Test,
            sizes: Sizes {
                key_slots: 1 << 24,
                ..Sizes::default()
            },
            ..host.options(&[])
        };
        let mut dataplane = host.load(&options).unwrap();
        let parts: [fn(&mut Dataplane); 7] = [
            arms_change_and_remove_a_limit,
            all_arms_count_the_packets_that_match_in_one,
            experiments_share_a_layer_and_overlap_others,
            a_wide_key_stays_in_one_arm,
            each_stage_keeps_its_counts,
            repeated_syns_are_reconnects,
            many_units_shrink_the_sample_of_all_arms,
        ];
        for (number, part) in (1..).zip(parts) {
            // All buckets are full again.
            let now = Nanos(number * 6 * 3_600 * SECOND);
            dataplane.set_test_clock(now).unwrap();
            part(&mut dataplane);
            assert_eq!(dataplane.take_split_counts().unwrap(), [], "{number}");
        }
    });
}

fn arms_change_and_remove_a_limit(dataplane: &mut Dataplane) {
    let split = split(1, &[0..2_000, 2_500..4_500, 5_000..7_000, 7_500..9_500]);
    let other = limit("other", 22, 5, "");
    let arms = [login(1) + &other, login(4) + &other, other.clone()];
    let policy = under_experiment(&(login(2) + &other), &[(&split, &arms)]);
    activate(dataplane, &policy);
    let mut expected = Expected::new(&split);
    for source in sources(1_000) {
        let burst = [2, 1, 4, SENT][split.arm_of(source).unwrap_or(0)];
        assert_eq!(passed(dataplane, source, PORT), burst, "{source}");
        expected.add(source, burst);
        // These are not counted.
        assert_eq!(passed(dataplane, source, 22), 5);
        assert_eq!(passed(dataplane, source, 80), SENT);
    }
    expected.check(&dataplane.take_split_counts().unwrap());
}

fn all_arms_count_the_packets_that_match_in_one(dataplane: &mut Dataplane) {
    let split = split(2, &[0..5_000, 5_000..10_000]);
    let arms = [limit("login", 8_443, 3, "")];
    activate(dataplane, &under_experiment(&login(2), &[(&split, &arms)]));
    let mut expected = Expected::new(&split);
    for source in sources(200) {
        let bursts = [[2, SENT], [SENT, 3]][split.arm_of(source).unwrap()];
        for (port, burst) in [PORT, 8_443].into_iter().zip(bursts) {
            assert_eq!(passed(dataplane, source, port), burst, "{source}");
            expected.add(source, burst);
        }
    }
    expected.check(&dataplane.take_split_counts().unwrap());
}

fn experiments_share_a_layer_and_overlap_others(dataplane: &mut Dataplane) {
    let mut splits = [3, 4, 5, 6].map(|id| split(id, &[0..5_000, 5_000..10_000]));
    for (split, first) in splits.iter_mut().zip([0, 3_000, 6_000]) {
        split.assignment.layer = first..first + 3_000;
    }
    splits[3].assignment.seeds.layer = 1;
    // With these, the limits of arms are beyond the first entry of the service.
    let others: String = (1..9).map(|n| limit(&format!("l{n}"), n, 1, "")).collect();
    let added = login(2) + &limit("added", PORT, 1, "");
    let arms = [login(3), login(4), login(5), added].map(|arm| [arm + &others]);
    let arms: Vec<_> = splits.iter().zip(&arms).map(|(a, b)| (a, &b[..])).collect();
    activate(dataplane, &under_experiment(&(login(2) + &others), &arms));
    let mut expected = splits.each_ref().map(Expected::new);
    for source in sources(500) {
        let mut bursts = splits.iter().zip([3, 4, 5, 1]);
        let burst = bursts.rfind(|(split, _)| split.arm_of(source) == Some(1));
        let burst = burst.map_or(2, |(_, burst)| burst);
        assert_eq!(passed(dataplane, source, PORT), burst, "{source}");
        expected.iter_mut().for_each(|one| one.add(source, burst));
    }
    let taken = dataplane.take_split_counts().unwrap();
    expected.iter().for_each(|one| one.check(&taken));
}

fn a_wide_key_stays_in_one_arm(dataplane: &mut Dataplane) {
    let wide = |burst| limit("wide", PORT, burst, "source_v4 = 24, source_v6 = 48");
    let given = split(7, &[0..5_000, 5_000..10_000]);
    let policy = under_experiment(&wide(2), &[(&given, &[wide(3)])]);
    activate(dataplane, &policy);
    let split = &policy.splits()[0];
    let mut expected = Expected::new(split);
    for source in sources(200) {
        let burst = [2, 3][split.arm_of(source).unwrap()];
        let neighbour = source.to_string().replace(":9::", ":10::");
        let neighbour = match source {
            IpAddr::V4(_) => neighbour + "7",
            IpAddr::V6(_) => neighbour,
        };
        for (source, burst) in [(source, burst), (neighbour.parse().unwrap(), 0)] {
            assert_eq!(passed(dataplane, source, PORT), burst, "{source}");
            expected.add(source, burst);
        }
    }
    expected.check(&dataplane.take_split_counts().unwrap());
}

fn each_stage_keeps_its_counts(dataplane: &mut Dataplane) {
    let running = split(8, &[0..5_000, 5_000..10_000]);
    let warm_up = Split {
        stage: 0,
        is_warming_up: true,
        ..running.clone()
    };
    let mut expected = [&warm_up, &running].map(Expected::new);
    // Only the new arm has fresh buckets.
    for (expected, bursts) in expected.iter_mut().zip([[2, 2], [0, 4]]) {
        let policy = under_experiment(&login(2), &[(expected.0, &[login(4)])]);
        activate(dataplane, &policy);
        for source in sources(200) {
            let burst = bursts[running.arm_of(source).unwrap()];
            assert_eq!(passed(dataplane, source, PORT), burst, "{source}");
            expected.add(source, burst);
        }
    }
    activate(dataplane, &under_experiment(&login(2), &[]));
    assert!(sources(200).all(|source| passed(dataplane, source, PORT) == 0));
    let taken = dataplane.take_split_counts().unwrap();
    expected.iter().for_each(|one| one.check(&taken));
}

fn repeated_syns_are_reconnects(dataplane: &mut Dataplane) {
    const FLAGS: usize = 14 + 20 + 13;
    let split = split(9, &[0..5_000, 5_000..10_000]);
    let other = [limit("other", 22, 1, "")];
    activate(dataplane, &under_experiment(&login(2), &[(&split, &other)]));
    let mut now = 37 * 3_600 * SECOND;
    // The second arm has no limit that would read the clock.
    for arm in [0, 1] {
        let is_wanted = |source: &IpAddr| source.is_ipv4() && split.arm_of(*source) == Some(arm);
        let source = sources(100).find(is_wanted).unwrap();
        for (pause_ms, source_port, flags, expected) in [
            (0, 4_000, 0x02, (1, 0)),
            (1_000, 4_000, 0x02, (1, 1)),
            (0, 4_001, 0x02, (1, 0)),
            (0, 4_000, 0x12, (0, 0)),
            (2_900, 4_000, 0x02, (1, 1)),
            (3_100, 4_000, 0x02, (1, 0)),
        ] {
            now += pause_ms * 1_000_000;
            dataplane.set_test_clock(Nanos(now)).unwrap();
            let mut frame = segment(source, (source_port, PORT));
            frame[FLAGS] = flags;
            dataplane.run_frame(&frame).unwrap();
            let taken = dataplane.take_split_counts().unwrap();
            let group = taken[0].arms[arm].iter().find(|group| group.packets == 1);
            let found = group.map(|group| (group.syns, group.reconnects));
            assert_eq!(found, Some(expected), "arm {arm}, after {pause_ms} ms");
        }
    }
}

fn many_units_shrink_the_sample_of_all_arms(dataplane: &mut Dataplane) {
    let split = split(10, &[0..9_000, 9_000..10_000]);
    let policy = under_experiment(&login(2), &[(&split, &[login(4)])]);
    activate(dataplane, &policy);
    let sample = |dataplane: &mut Dataplane| {
        for source in sources(10_000) {
            let frame = segment(source, (4_000, PORT));
            dataplane.run_frame(&frame).unwrap();
        }
        let units = dataplane.take_split_counts().unwrap().remove(0).units;
        units.into_iter().collect::<BTreeSet<_>>()
    };
    let mut whole = sample(dataplane);
    assert!(whole.len() > 9_990, "{}", whole.len());
    // The smaller sample outlasts a new version of the policy.
    activate(dataplane, &policy);
    whole.retain(|(_, hash)| *hash <= u64::MAX / 2);
    assert_eq!(sample(dataplane), whole);
}

#[test]
fn a_restart_and_an_upgrade_keep_arms_and_count_nothing_twice() {
    let split = split(1, &[0..5_000, 5_000..10_000]);
    let policy = under_experiment(&login(2), &[(&split, &[login(4)])]);
    TestHost::run(|host| {
        host.wire("near", "far");
        let mut sources = sources(300);
        let (small, large) = (Build::current(128, 1 << 16), Build::current(256, 1 << 18));
        for build in [small, small, large] {
            let loaded = build.load(&build.options(host, Some(policy.clone())));
            let Ok(Loaded::Own(mut dataplane)) = loaded else {
                panic!("{loaded:?}");
            };
            if dataplane.active_policy() == PolicyVersion(0) {
                activate(&mut dataplane, &policy);
            }
            let mut expected = Expected::new(&split);
            for source in sources.by_ref().take(100) {
                let burst = [2, 4][split.arm_of(source).unwrap()];
                assert_eq!(passed(&dataplane, source, PORT), burst, "{source}");
                expected.add(source, burst);
            }
            expected.check(&dataplane.take_split_counts().unwrap());
        }
    });
}

//! Keys with known traffic, sampled as the kernel does.

use std::{net::Ipv4Addr, ops::Range};

use super::*;

const MILLISECOND: u64 = 1_000_000;
const KEY: &str = "198.51.100.7/32";

fn policy(rate: &str, more: &str) -> Policy {
    let ban_for = if more.contains("ban_for") {
        ""
    } else {
        "ban_for = \"5min\""
    };
    let text = format!(
        "version = 2\n[[limit]]\nname = \"clients\"\nper = {{ source_v4 = 32, source_v6 = 64 }}\n\
         promise = \"local\"\nrate = \"{rate}\"\n{ban_for}\n{more}"
    );
    weir_language::parse(&text).unwrap()
}

/// A detector with one key under test.
struct Run {
    policy: Policy,
    detector: ExcessDetector,
    random: fastrand::Rng,
    /// The sampling interval.
    one_in: u32,
    /// Number of samples of random sources in each tick.
    flood_samples: u32,
    now_ms: u64,
    /// The part of a packet that the key has not sent yet.
    due: f64,
    /// The excesses, each with the time of its report in milliseconds.
    found: Vec<(u64, Excess)>,
}

impl Run {
    fn new(policy: Policy) -> Self {
        Self {
            policy,
            detector: ExcessDetector::default(),
            random: fastrand::Rng::with_seed(0),
            one_in: 1,
            flood_samples: 0,
            now_ms: 0,
            due: 0.0,
            found: Vec::new(),
        }
    }

    /// Lets the key send this many packets a second, for some ticks of 100 ms.
    fn send(&mut self, rate: f64, seconds: f64) -> &mut Self {
        for _ in 0..(seconds * 10.0).round() as u32 {
            for _ in 0..self.flood_samples {
                let address = Ipv4Addr::from(self.random.u32(..));
                self.observe(Prefix::containing(address.into(), 32).unwrap());
            }
            assert!(self.detector.keys.len() <= MAX_KEYS);
            for _ in 0..10 {
                self.now_ms += 10;
                self.due += rate / 100.0;
                while self.due >= 1.0 {
                    self.due -= 1.0;
                    if self.random.u32(..self.one_in) == 0 {
                        self.observe(KEY.parse().unwrap());
                    }
                }
            }
            let now = Nanos(self.now_ms * MILLISECOND);
            let found = self.detector.poll(&self.policy, &KnownSources::new(0), now);
            self.found.extend(
                found
                    .into_iter()
                    .flatten()
                    .map(|excess| (self.now_ms, excess)),
            );
        }
        self
    }

    fn observe(&mut self, key: Prefix) {
        let limit = &self.policy.limits[0];
        let packet = SampledPacket {
            at: Nanos(self.now_ms * MILLISECOND),
            key,
            tokens: limit.cost.of_frame(125, 0),
            weight: self.one_in,
        };
        self.detector.observe(packet, limit);
    }

    /// Returns the time from the first ban to the latest end, in seconds.
    fn banned(&self) -> Option<Range<f64>> {
        let ends = self.found.iter().map(|(_, excess)| match excess.action {
            Action::Ban(end) => end.0 as f64 / 1e9,
            other => panic!("{other:?}"),
        });
        assert!(self.found.iter().all(|(_, one)| one.key.to_string() == KEY));
        Some(self.found.first()?.0 as f64 / 1e3..ends.fold(0.0, f64::max))
    }

    fn new_actions(&self) -> Vec<Action> {
        let new = self.found.iter().filter(|(_, excess)| excess.is_new);
        new.map(|(_, excess)| excess.action).collect()
    }
}

#[test]
fn a_ban_needs_twice_the_rate_for_ten_seconds() {
    // The limit, the key's packets a second, its seconds, and whether it is banned.
    for (limit, more, rate, seconds, is_banned) in [
        ("100 packets/s", "", 205.0, 11.2, true),
        ("100 packets/s", "", 199.0, 300.0, false),
        ("100 packets/s", "", 5_000.0, 9.9, false),
        ("100 packets/s", "", 100_000.0, 1.0, false),
        ("5 packets/s", "", 9.95, 300.0, false),
        ("100 kbit/s", "", 205.0, 11.2, true),
        ("100 kbit/s", "", 199.0, 60.0, false),
        ("6 packets/min", "", 20.0, 11.2, true),
        ("6 packets/min", "", 0.25, 120.0, true),
        ("6 packets/min", "", 0.19, 900.0, false),
        (
            "100 packets/s",
            "burst = \"5000 packets\"",
            300.0,
            24.0,
            false,
        ),
        (
            "100 packets/s",
            "burst = \"5000 packets\"",
            300.0,
            27.0,
            true,
        ),
    ] {
        let mut run = Run::new(policy(limit, more));
        let banned = run.send(rate, seconds).send(0.0, 3.0).banned();
        let case = format!("{rate}/s for {seconds} s under {limit} {more}: {banned:?}");
        assert_eq!(banned.is_some(), is_banned, "{case}");
        assert!(banned.is_none_or(|banned| banned.start >= 10.0), "{case}");
    }
}

#[test]
fn bursts_with_pauses_are_no_excess() {
    let mut run = Run::new(policy("100 packets/s", ""));
    for _ in 0..10 {
        run.send(2_000.0, 7.0).send(100.0, 2.0);
    }
    assert_eq!(run.banned(), None);
}

#[test]
fn a_ban_outlasts_the_excess_by_as_long_as_that_lasted() {
    // `ban_for`, the seconds of the excess, and the end of the ban.
    for (ban_for, seconds, end) in [
        ("5min", 12.0, 24.0),
        ("5min", 100.0, 200.0),
        ("30s", 100.0, 130.0),
        ("2s", 12.0, 14.0),
    ] {
        // A forger's victim goes on sending within its rate, which moves each end of the excess within its window.
        for (own_rate, tolerance) in [(0.0, 0.05), (100.0, 3.0)] {
            let mut run = Run::new(policy("100 packets/s", &format!("ban_for = \"{ban_for}\"")));
            run.send(own_rate, 5.5).send(1_000.0, seconds);
            let banned = run.send(own_rate, 60.0).banned().unwrap();
            let case = format!("{ban_for}, {seconds} s, then {own_rate}/s: {banned:?}");
            assert!((banned.end - 5.5 - end).abs() <= tolerance, "{case}");
            assert!(banned.end - banned.start < 2.0 * seconds, "{case}");
            assert_eq!(run.new_actions().len(), 1, "{case}");
        }
    }
}

#[test]
fn the_shortest_ban_has_no_gaps_during_the_excess() {
    let mut run = Run::new(policy("20 packets/s", "ban_for = \"1s\""));
    run.send(45.0, 20.0);
    assert!(run.found.len() > 5);
    for [(_, excess), (next_ms, _)] in run.found.array_windows() {
        // The next report may be a tick late.
        let next = Nanos((next_ms + 100) * MILLISECOND);
        assert!(matches!(excess.action, Action::Ban(end) if end > next));
    }
}

#[test]
fn a_change_of_the_mode_begins_a_new_excess() {
    let mut run = Run::new(policy("100 packets/s", "mode = \"shadow\""));
    run.send(500.0, 12.0).policy = policy("100 packets/s", "");
    assert_eq!(run.send(500.0, 9.0).new_actions(), [Action::OnlyCount]);
    assert!(matches!(
        run.send(500.0, 4.0).new_actions()[..],
        [_, Action::Ban(_)]
    ));
}

#[test]
fn the_noise_of_sampling_bans_no_key_below_twice_its_rate() {
    for one_in in [2, 16, 64, 256] {
        for seed in 0..5 {
            let mut run = Run::new(policy("100 packets/s", ""));
            run.one_in = one_in;
            run.random.seed(seed);
            let banned = run.send(199.0, 1_800.0).banned();
            assert_eq!(banned, None, "1 in {one_in}, seed {seed}");
        }
    }
}

#[test]
fn one_sample_with_a_large_weight_confirms_nothing() {
    let mut run = Run::new(policy("100 packets/s", ""));
    for _ in 0..30 {
        run.one_in = 100_000;
        run.observe(KEY.parse().unwrap());
        run.one_in = 1;
        run.send(100.0, 1.0);
    }
    assert_eq!(run.banned(), None);
}

#[test]
fn a_flood_from_random_sources_hides_no_heavy_key_and_bans_no_other() {
    // Under a slow limit each source of the flood is watched for a minute, which fills the table.
    for (limit, is_filled) in [("100 packets/s", false), ("1 packets/min", true)] {
        let mut run = Run::new(policy(limit, ""));
        run.one_in = 256;
        run.flood_samples = 2_000;
        run.send(0.0, 2.1);
        assert_eq!(run.detector.keys.len() == MAX_KEPT_KEYS, is_filled);
        let banned = run.send(10_000.0, 14.0).banned();
        assert!(banned.is_some(), "{limit}");
    }
}

#[test]
fn shadow_mode_bans_nobody() {
    let mut run = Run::new(policy("100 packets/s", "mode = \"shadow\""));
    run.send(300.0, 120.0);
    assert_eq!(run.new_actions(), [Action::OnlyCount]);
    let is_counted = |(_, excess): &(u64, Excess)| excess.action == Action::OnlyCount;
    assert!(run.found.iter().all(is_counted));
}

#[test]
fn a_forgotten_key_needs_another_ten_seconds() {
    let mut run = Run::new(policy("100 packets/s", ""));
    assert!(run.send(1_000.0, 12.0).banned().is_some());
    run.detector.forget(|key| key.to_string() == KEY);
    run.found.clear();
    assert!(run.send(1_000.0, 12.0).banned().unwrap().start >= 22.0);
}

#[test]
fn a_limit_without_ban_for_is_not_watched() {
    let mut run = Run::new(policy("100 packets/s", ""));
    run.send(1_000.0, 9.0);
    let mut limit = run.policy.limits[0].clone();
    limit.ban_for = None;
    run.policy.limits = [limit].into_iter().collect();
    assert_eq!(run.send(1_000.0, 20.0).banned(), None);
    assert!(run.detector.keys.is_empty());
}

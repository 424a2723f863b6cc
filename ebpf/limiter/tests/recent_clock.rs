//! Decisions by the last clock reading, compared with exact buckets.
//! Guarantee 1.

use weir_abi::{InstallRequest, InstallStatus, Operation, Prepayment, Reason, Rule};
use weir_bucket::install;
use weir_limiter::{Environment as _, PacketState};

use crate::support::{
    Host, Random, START, any, from4, keyed,
    keys::Exact,
    limit::{Limit, Piece},
    udp,
};

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;
/// Maximum number of packets in a row without a clock reading.
const IN_A_ROW: u64 = 63;
/// Maximum age of a clock reading that is used again.
const MAX_AGE: u64 = 1 << 24;
/// The kernel's tick.
const TICK: u64 = 10 * MILLISECOND;

fn by(source: usize) -> Vec<u8> {
    from4(udp(53), [10, 0, 0, source as u8])
}

#[test]
fn a_flood_against_a_slow_limit_rarely_reads_the_clock() {
    let mut host = Host::new([(keyed(SECOND, 1), 0)]);
    assert_eq!(host.passed(&by(1), 1), 1);
    assert_eq!(host.readings.get(), 1);
    assert_eq!(host.passed(&by(1), 1_000), 0);
    assert_eq!(host.readings.get(), 1 + 1_000 / (IN_A_ROW + 1));
    assert_eq!(host.counted(0).over_limit.packets, 1_000);
    // Packets of another key still use the clock.
    assert_eq!(host.passed(&by(2), 1_000), 1);
    host.now += SECOND;
    assert_eq!(host.passed(&by(1), 1_000), 1);
    assert_eq!(host.passed(&by(2), 1_000), 1);
}

#[test]
fn a_tick_always_causes_a_clock_reading() {
    let mut host = Host::new([(keyed(SECOND, 1), 0)]);
    assert_eq!(host.passed(&by(1), 1), 1);
    for tick in 2..20 {
        host.now += host.tick;
        assert_eq!(host.decide(&by(1)), Reason::OverLimit);
        assert_eq!(host.readings.get(), tick);
    }
}

#[test]
fn a_missing_tick_delays_the_clock_reading_only_briefly() {
    let mut host = Host::new([(keyed(SECOND, 1), 0)]);
    host.tick = u64::MAX;
    assert_eq!(host.passed(&by(1), 1), 1);
    host.now += SECOND;
    let until = (1..1_000).find(|_| host.decide(&by(1)).passes());
    assert_eq!(until, Some(IN_A_ROW + 1));
}

#[test]
fn small_bursts_and_shadow_limits_always_read_the_clock() {
    let in_shadow = Rule {
        shadow: 1,
        ..keyed(SECOND, 1)
    };
    for rule in [keyed(16 * MILLISECOND, 1), in_shadow, any()] {
        let host = Host::new([(rule, 1)]);
        for packet in 1..100 {
            host.decide(&by(1));
            assert_eq!(host.readings.get(), packet);
        }
    }
}

/// With and without the early drop, all decisions are the same, for random times and limits.
#[test]
fn early_drop_does_not_change_decisions() {
    const KEYS: usize = 4;
    for seed in 0..300 {
        let mut random = Random(seed);
        let interval = *random.pick(&[15, 17, 20, 25, 40, 100, 1_000]) * MILLISECOND;
        let burst = 1 + random.below(3);
        // With a tick of a nanosecond, each packet reads the clock.
        let [mut quick, mut careful] = [10 * MILLISECOND, 1].map(|tick| {
            let mut host = Host::new([(keyed(interval, burst), 0), (any(), 10_000)]);
            host.tick = tick;
            host
        });
        let mut exact = Exact::new(interval, burst, KEYS);
        for _ in 0..2_000 {
            let step = *random.pick(&[100, 10_000, MILLISECOND, 12 * MILLISECOND, interval]);
            quick.now += 1 + random.below(step);
            careful.now = quick.now;
            let key = random.below(KEYS as u64) as usize;
            let reason = quick.decide(&by(key));
            assert_eq!(reason, careful.decide(&by(key)), "seed {seed}");
            assert_eq!(
                reason.passes(),
                exact.offer(key, quick.now - START),
                "seed {seed}"
            );
        }
        for slot in 0..2 {
            assert_eq!(quick.counted(slot), careful.counted(slot), "seed {seed}");
        }
        assert_eq!(quick.totals(), careful.totals(), "seed {seed}");
        assert!(quick.readings.get() < careful.readings.get() || interval < 17 * MILLISECOND);
    }
}

#[test]
fn packets_within_their_limits_rarely_read_the_clock() {
    let limits = [(keyed(MILLISECOND, 2_000), 0), (prepaid(2), 1_000_000)];
    for rules in [&limits[..1], &limits[1..], &limits[..]] {
        let host = Host::new(rules.iter().copied());
        assert_eq!(host.passed(&by(1), 640), 640);
        assert_eq!(host.readings.get(), 640 / (IN_A_ROW + 1));
        for slot in 0..rules.len() {
            assert_eq!(host.counted(slot).passed.packets, 640);
        }
    }
}

#[test]
fn all_of_several_limits_are_charged() {
    const TOKENS: usize = 10_000;
    let (small, large) = ((prepaid(2), TOKENS as u64), (prepaid(2), 1_000_000));
    let keys = (keyed(MILLISECOND, 100_000), 0);
    // Each limit has buckets of its own.
    let few_keys = Rule {
        key_seed: 1,
        ..keyed(MILLISECOND, TOKENS as u64)
    };
    for rules in [
        vec![small, large],
        vec![large, small],
        vec![keys, small],
        vec![keys, large, small],
        vec![keys, small, large],
        vec![(few_keys, 0), keys],
        vec![keys, (few_keys, 0)],
    ] {
        let passed = Host::new(rules).passed(&by(1), 2 * TOKENS);
        assert!(
            (TOKENS - TOKENS / 100..=TOKENS).contains(&passed),
            "{passed}"
        );
    }
}

/// Every admitted packet also fits an exact bucket that only gets those. Every refused one exceeds
/// an exact bucket whose burst is smaller by the age of a reading.
#[test]
fn keys_get_their_limit_by_recent_readings() {
    const KEYS: usize = 3;
    for seed in 0..12 {
        let mut random = Random(seed);
        let interval = *random.pick(&[700_000, 5 * MILLISECOND, 16 * MILLISECOND]);
        let burst = 2 * SECOND / interval;
        let mut host = Host::new([(keyed(interval, burst), 0)]);
        let mut cpus = <[Box<PacketState>; 2]>::default();
        let mut paid = [START; KEYS];
        let mut refused = 0;
        for _ in 0..20 {
            let pause = *random.pick(&[TICK, 100 * TICK]);
            host.now += random.below(pause);
            let key = random.below(KEYS as u64) as usize;
            for _ in 0..random.below(2 * burst) {
                host.now += random.below(interval / 8);
                let passes = host
                    .decide_on(random.pick_mut(&mut cpus), &by(key))
                    .passes();
                let debt = paid[key].saturating_sub(host.now) + interval;
                if passes {
                    assert!(debt <= burst * interval, "seed {seed}");
                    paid[key] = paid[key].max(host.now) + interval;
                } else {
                    assert!(debt + MAX_AGE > burst * interval, "seed {seed}");
                    refused += 1;
                }
            }
        }
        assert!(refused > 0, "seed {seed}");
    }
}

/// Returns a rule whose tokens two CPUs charge in advance.
fn prepaid(packets: u64) -> Rule {
    Rule {
        prepayment: Prepayment {
            units: 32 * packets,
            burst_shift: 9,
            cpu_bits: 1,
        },
        ..any()
    }
}

/// Returns a grant without an end, from `now` on.
fn lasting(now: u64, rate: u64, burst: u64) -> Piece {
    Piece {
        begins: now,
        expires: u64::MAX,
        rate,
        burst,
        floor_rate: 1_000,
        floor_burst: 10,
    }
}

/// A host with two CPUs and an aggregate limit, beside an exact bucket that only gets the admitted
/// packets.
struct Witnessed {
    host: Host,
    cpus: [Box<PacketState>; 2],
    witness: Limit,
}

impl Witnessed {
    fn new() -> Self {
        let host = Host::new([(prepaid(1), 0)]);
        Self {
            cpus: <[Box<PacketState>; 2]>::default(),
            witness: Limit::new(host.now),
            host,
        }
    }

    fn grant(&self, piece: &Piece) {
        self.witness.grant(piece, self.host.now);
        let request = InstallRequest {
            limit: 0,
            revision: 0,
            ..piece.request()
        };
        let status = self.host.install(0, request);
        assert!(matches!(
            status,
            InstallStatus::Installed | InstallStatus::Renewed
        ));
    }

    /// Returns true if a packet passes, which the exact bucket must admit too.
    fn offer(&mut self, cpu: usize, case: &str) -> bool {
        let passes = self.host.decide_on(&mut self.cpus[cpu], &by(1)).passes();
        assert!(!passes || self.witness.offer(1, self.host.now), "{case}");
        passes
    }

    /// Moves the bucket to a new slot, as a hand-over between layouts does.
    fn hand_over(&mut self) {
        let mut request = InstallRequest {
            operation: Operation::Export as u16,
            ..InstallRequest::default()
        };
        let status = install(self.host.limit(&0).unwrap(), &mut request, self.host.now);
        assert_eq!(status, InstallStatus::Exported);
        request.operation = Operation::Restore as u16;
        assert_eq!(self.host.install(0, request), InstallStatus::Installed);
    }
}

/// A CPU spends its tokens when the shared bucket is full again. Later changes must not return them.
#[test]
fn spent_prepaid_tokens_stay_spent() {
    const RATE: u64 = 1_000_000;
    const BURST: u64 = 100_000;
    fn raise(limit: &mut Witnessed, times: u64) {
        for step in 1..=times {
            limit.host.now += 1;
            limit.grant(&lasting(limit.host.now, RATE, BURST + step * 1_000));
        }
    }
    type Change = fn(&mut Witnessed);
    let changes: [(&str, Change); 5] = [
        ("no change", |_| {}),
        ("a larger burst", |limit| raise(limit, 1)),
        ("two larger bursts", |limit| raise(limit, 2)),
        ("a policy without prepayment", |limit| {
            limit.host.rules[0] = any();
        }),
        ("a hand-over and a larger burst", |limit| {
            limit.hand_over();
            raise(limit, 1);
        }),
    ];
    for (case, change) in changes {
        let mut limit = Witnessed::new();
        limit.grant(&lasting(limit.host.now, RATE, BURST));
        limit.host.now = (limit.host.now + SECOND).next_multiple_of(TICK);
        assert!(limit.offer(0, case));
        limit.host.now += MILLISECOND;
        assert!((0..32).all(|_| limit.offer(0, case)));
        assert_eq!(limit.host.readings.get(), 1, "the tokens were prepaid");
        change(&mut limit);
        let passed = (0..2 * BURST).filter(|_| limit.offer(1, case)).count() as u64;
        assert!(passed >= BURST - BURST / 256, "{case}: {passed}");
    }
}

/// Every admitted packet also fits an exact bucket, for any order of short pauses, grants and packets.
#[test]
fn prepaid_tokens_never_exceed_a_changing_burst() {
    for seed in 0..50 {
        let case = format!("seed {seed}");
        let mut random = Random(seed);
        let mut limit = Witnessed::new();
        let mut passed = 0;
        for _ in 0..100 {
            let pause = *random.pick(&[10, 10_000, MILLISECOND, 30 * MILLISECOND]);
            limit.host.now += 1 + random.below(pause);
            let now = limit.host.now;
            if random.below(3) == 0 {
                // Bursts on both sides of the smallest one with prepaid tokens.
                limit.grant(&Piece {
                    expires: now + *random.pick(&[20 * MILLISECOND, SECOND]),
                    floor_burst: random.below(6_000),
                    ..lasting(now, 1_000_000, 1_500 + random.below(4_500))
                });
            } else {
                let cpu = random.below(2) as usize;
                let packets = 0..*random.pick(&[1, 1, 8, 8, 8, 7_000]);
                passed += packets.take_while(|_| limit.offer(cpu, &case)).count();
            }
        }
        assert!(passed > 0, "{case}");
    }
}

/// Every admitted packet also fits an exact bucket that only gets those, while grants are renewed,
/// replaced and expire. A second exact bucket gets all packets, and admits hardly more.
#[test]
fn prepaid_tokens_never_exceed_an_exact_bucket() {
    for seed in 0..8 {
        let case = format!("seed {seed}");
        let mut random = Random(seed);
        let mut limit = Witnessed::new();
        let exact = Limit::new(limit.host.now);
        let mut admitted = [0_u64; 2];
        let (mut rate, mut burst) = (1_000_000, 100_000);
        for _ in 0..20 {
            if random.below(3) == 0 {
                rate = 200_000 + random.below(2_000_000);
                burst = rate / 10;
            }
            let now = limit.host.now;
            let piece = Piece {
                // Some grants end before the next one.
                expires: now + *random.pick(&[90, 200, 2_000]) * MILLISECOND,
                ..lasting(now, rate, burst)
            };
            limit.grant(&piece);
            exact.grant(&piece, now);
            let distance = *random.pick(&[1_000, 3_000, 20_000]);
            while limit.host.now < now + 100 * MILLISECOND {
                limit.host.now += random.below(distance);
                admitted[0] += u64::from(limit.offer(random.below(2) as usize, &case));
                admitted[1] += u64::from(exact.offer(1, limit.host.now));
            }
        }
        let [found, expected] = admitted;
        assert!(
            found * 1_000 >= expected * 995,
            "{case}: {found} of {expected}"
        );
    }
}

//! Changes of the limits, and of the daemon.

use super::*;

const OTHER: PreferringLimit = PreferringLimit {
    id: LimitId(8),
    seed: 0x0dd,
    cost: Cost::Packets,
};

#[test]
fn limits_have_separate_histories_that_outlast_other_changes() {
    let mut host = Host::new();
    host.send(0..100, 1, 2);
    host.set_limits(&[LIMIT, OTHER]);
    host.tick(TICK);
    assert_eq!(host.counts().established, 100);
    assert_eq!(host.known.state_of(OTHER.id, source(1), host.now), None);
    host.check();
}

#[test]
fn a_removed_or_changed_limit_loses_its_sources_and_their_words() {
    let reseeded = PreferringLimit { seed: 1, ..LIMIT };
    let cost = Cost::Bits;
    let in_bits = PreferringLimit { cost, ..LIMIT };
    for limits in [&[][..], &[OTHER], &[reseeded], &[in_bits]] {
        let mut host = Host::new();
        host.send(0..100, 1, 2);
        host.admit(source(1), 1);
        host.known.report(LIMIT.id, source(200));
        host.set_limits(limits);
        assert_eq!(host.counts(), Counts::default());
        host.tick(TICK);
        assert_eq!(host.used_words(), 0);
        host.check();
    }
}

#[test]
fn a_daemon_clears_the_words_that_its_history_does_not_have() {
    let mut host = Host::new();
    host.send(0..10, 1, 2);
    let saved = host.save();
    host.send(10..20, 1, 2);
    assert_eq!(host.protected(source(1), 100), 32);
    host.known = KnownSources::new(4_096);
    host.set_limits(&[LIMIT]);
    assert_eq!(host.restore(&saved), Ok(10));
    assert_eq!(host.protected(source(1), 100), 0, "the bucket stays empty");
    host.tick(TICK);
    assert_eq!(host.used_words(), 10);
    host.check();
}

#[test]
fn any_order_of_calls_keeps_the_invariants() {
    for seed in 0..100 {
        std::println!("seed {seed}");
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut host = Host::with_capacity(1 << rng.u32(..8));
        for _ in 0..100 {
            (0..100).for_each(|_| host.act(&mut rng, 200));
            match rng.u32(..40) {
                0 => host.set_limits(&[OTHER]),
                1..10 => host.set_limits(&[LIMIT]),
                _ => {}
            }
            host.check();
        }
    }
}

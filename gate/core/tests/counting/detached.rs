//! Detached partitions change no outcome.

use proptest::{collection::vec, prelude::*, test_runner::RngSeed};
use weir_gate_core::{Ask, GateId, LoanRole, Message, Output, Partition, Scope};

use super::{
    at_ms, bucket, decide, hit,
    pair::{MAX_KEYS, Pair, Server},
    single, window,
};

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn outcomes_counters_and_copies_stay_the_same(steps in vec((0..2_usize, 0..12_u64, -1..4_i64, 0..10), 3_000)) {
        let mut pairs = [true, false].map(Pair::new);
        for (ms, (server, number, hits, refund)) in (1..).zip(steps) {
            let now = at_ms(ms);
            let limit = [window(20, 1), window(5_000, 1), bucket(30, 10), bucket(5_000, 5_000)][number as usize % 4];
            let charge = hit(number, limit).with_hits(hits);
            let [detached, whole] = pairs.each_mut().map(|pair| pair.charge(server, charge, refund == 0, now));
            prop_assert_eq!(detached, whole);
            if ms % 100 == 0 {
                prop_assert!(pairs[0].0.iter().any(|one| !one.detached.is_empty()), "at {ms} ms");
                pairs.iter_mut().for_each(|pair| pair.tick(now));
                let [detached, whole] = pairs.each_ref().map(|pair| {
                    let engine = &pair.0[server].engine;
                    engine.check_invariants();
                    (engine.statistics(now), Vec::from_iter(Partition::all().flat_map(|one| engine.records_of(one, now))))
                });
                prop_assert_eq!(detached, whole);
            }
        }
    }
}

#[test]
fn the_bound_of_keys_stays_exact() {
    let mut server = Server::new(single(MAX_KEYS), true);
    for number in 0..2 * MAX_KEYS as u64 {
        server.charge(hit(number, window(1, 60)), at_ms(0));
    }
    let statistics = server.engine(Scope::All).statistics(at_ms(0));
    assert_eq!(
        [statistics.keys, statistics.keys_refused],
        [MAX_KEYS as u64; 2]
    );
}

#[test]
fn a_detached_partition_decides_nothing_after_a_pause() {
    let mut engine = single(MAX_KEYS);
    let charge = hit(0, window(5, 60));
    let mut detached = engine.detach(charge.key.partition(), at_ms(0)).unwrap();
    assert_eq!(detached.charge(charge, at_ms(999)).unwrap().after, 1);
    assert_eq!(detached.charge(charge, at_ms(1_001)), None);
    engine.attach(detached);
    assert_eq!(decide(&mut engine, charge, at_ms(1_001)).after, 2);
}

#[test]
fn a_broken_link_repeats_no_relayed_request() {
    const CALLER: GateId = GateId(7);
    let Pair([Server { mut engine, .. }, _]) = Pair::new(false);
    let mut charges = (0..).map(|number| hit(number, window(10, 60)));
    let charge = charges
        .find(|charge| !engine.owns(charge.key.partition(), at_ms(0)))
        .unwrap();
    let ask = Ask {
        charge,
        is_admitted: false,
        reads_copy: false,
        wanted: 0,
        slot: 0,
        loan_role: LoanRole::Local,
        hops: 1,
    };
    engine.link(CALLER, at_ms(0));
    engine.receive(CALLER, Message::Ask { id: 5, ask }, at_ms(0));
    engine.unlink(GateId(1), at_ms(1));

    let answers = engine.outputs().filter_map(|output| match output {
        Output::Send(CALLER, Message::Answer { id, answer }) => Some((id, answer.is_some())),
        _ => None,
    });
    assert_eq!(Vec::from_iter(answers), [(5, false)]);
}

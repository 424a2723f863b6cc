//! A gate repeats an owner's refusal only while it can still be true.

use weir_gate_core::Verdict;

use super::{at_ms, bucket, hit, pair::Pair};

#[test]
fn a_refusal_that_arrives_after_a_refund_is_not_repeated() {
    let now = at_ms(0);
    let mut pair = Pair::new(false);
    let mut charges = (0..100).map(|number| hit(number, bucket(1, 1)));
    let charge = charges.find(|charge| pair.0[1].engine.owns(charge.key.partition(), now));
    let charge = charge.expect("a key of the other gate");

    let first = pair.charge(0, charge, false, now);
    assert_eq!(first.verdict, Verdict::Within);
    pair.0[0].charge(charge, now);
    pair.0[0].refund(charge, first, now);
    assert_eq!(pair.deliver(now).unwrap().verdict, Verdict::Over);

    assert_eq!(pair.charge(0, charge, false, now).verdict, Verdict::Within);
}

//! A gate repeats an owner's refusal only while it can still be true.

use weir_gate_core::{Decision, Engine, GateId, Outcome, Output, Phase, Verdict};

use super::{at_ms, bucket, hit};

/// Moves the messages of one engine to the other, and returns the outcomes that the first has decided.
fn deliver(engines: &mut [Engine; 2], from: usize) -> Vec<Outcome> {
    let mut decided = Vec::new();
    for output in Vec::from_iter(engines[from].outputs()) {
        match output {
            Output::Send(_, message) => {
                engines[1 - from].receive(GateId(from as u64), message, at_ms(0));
            }
            Output::Decided(_, outcome) => decided.push(outcome),
            _ => {}
        }
    }
    decided
}

/// Exchanges messages for some round trips, and returns the outcomes that they have brought.
fn exchange(engines: &mut [Engine; 2]) -> Vec<Outcome> {
    (0..9).flat_map(|turn| deliver(engines, turn % 2)).collect()
}

#[test]
fn a_refusal_that_arrives_after_a_refund_is_not_repeated() {
    let now = at_ms(0);
    let mut engines = [0, 1].map(|number| {
        let mut engine = Engine::new(GateId(number), 100);
        engine.link(GateId(1 - number), now);
        engine
    });
    for number in 0..2 {
        exchange(&mut engines);
        engines[number].enter(Phase::Active, now);
    }
    exchange(&mut engines);
    engines.iter_mut().for_each(|engine| engine.tick(now));
    exchange(&mut engines);
    let mut charges = (0..100).map(|number| hit(number, bucket(1, 1)));
    let charge = charges.find(|charge| engines[1].owns(charge.key.partition(), now));
    let charge = charge.expect("a key of the other gate");
    let ask = |engines: &mut [Engine; 2]| match engines[0].charge(charge, now) {
        Decision::Now(outcome) => outcome,
        Decision::Later(_) => *exchange(engines).last().expect("the owner answers"),
    };

    let first = ask(&mut engines);
    assert_eq!(first.verdict, Verdict::Within);
    engines[0].charge(charge, now);
    engines[0].refund(charge, first.receipt, now);
    assert_eq!(exchange(&mut engines)[0].verdict, Verdict::Over);

    assert_eq!(ask(&mut engines).verdict, Verdict::Within);
}

//! `CL.THROTTLE`.

use std::time::Instant;

use super::client::{Redis, file};
use crate::gateway::support::Gate;

#[tokio::test]
async fn three_gates_share_a_bucket_and_reply_with_five_integers() {
    let gates = Gate::start_all(Gate::several::<3>(&file(&[])).map(Gate::with_api)).await;
    let begun = Instant::now();
    let steps = [
        ("a 2 1 1000 0", [0, 3, 3, -1, 0]),
        ("a 2 1 1000", [0, 3, 2, -1, 1_000]),
        ("a 2 1 1000 3", [1, 3, 2, 1_000, 1_000]),
        ("a 2 1 1000 4000000000", [1, 3, 2, -1, 1_000]),
        ("a 2 1 1000 2", [0, 3, 0, -1, 3_000]),
        ("a 2 1 1000", [1, 3, 0, 1_000, 3_000]),
        ("a 2 1 1000", [1, 3, 0, 1_000, 3_000]),
        ("b 2 1 1000", [0, 3, 2, -1, 1_000]),
        // These gates may repeat the refusal of a smaller quantity.
        ("a 2 1 1000 2", [1, 3, 0, 2_000, 3_000]),
        ("a 2 1 1000 2", [1, 3, 0, 2_000, 3_000]),
        ("a 2 2 2000", [0, 3, 2, -1, 1_000]),
    ];
    for ((arguments, expected), gate) in steps.into_iter().zip(gates.iter().cycle()) {
        let reply = Redis::to(gate)
            .await
            .call(format!("CL.THROTTLE {arguments}"))
            .await;
        let found: [i64; 5] = serde_json::from_value(reply).unwrap();
        let passed = 0..=begun.elapsed().as_secs().cast_signed();
        let are_times_right =
            (3..5).all(|index| passed.contains(&(expected[index] - found[index])));
        assert!(
            found[..3] == expected[..3] && are_times_right,
            "{arguments}: {found:?}"
        );
    }
    let mut redis = Redis::to(&gates[0]).await;
    redis
        .expect(&[
            ("CL.THROTTLE a 2 1", "-expected CL.THROTTLE KEY"),
            ("CL.THROTTLE a 2 1 1 1 1", "-expected CL.THROTTLE KEY"),
            ("CL.THROTTLE a x 1 1", "-MAX_BURST is \"x\""),
            ("CL.THROTTLE a 2 0 1", "-COUNT is \"0\""),
            ("CL.THROTTLE a 2 1 0", "-PERIOD is \"0\""),
            ("CL.THROTTLE a 2 1 1000 -1", "-QUANTITY is \"-1\""),
            ("CL.THROTTLE a 4294967295 1 4294967295", "-100 years"),
        ])
        .await;
}

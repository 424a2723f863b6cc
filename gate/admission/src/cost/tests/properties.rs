//! The readers against `serde_json`, and against damaged bodies.

use fastrand::Rng;
use serde_json::Value;

use super::{Call, Cost, framings};

const KEYS: [&str; 6] = ["a", "b", "ab", "", "[]", "\"a"];
const TEXTS: [&str; 4] = [
    "\\",
    "\"},\"a\":{\"b\":1}",
    "\n\ndata: {\"b\":1}\n\n",
    "ÿ?>]",
];

fn object(random: &mut Rng, depth: u8) -> Value {
    (0..random.u8(..6))
        .map(|_| (random.choice(KEYS).unwrap(), value(random, depth)))
        .collect()
}

fn value(random: &mut Rng, depth: u8) -> Value {
    match random.u8(..if depth == 0 { 4 } else { 8 }) {
        0 => Value::Null,
        1 => random.choice(TEXTS).into(),
        2 | 3 => random.u16(..).into(),
        4 => (0..random.u8(..3))
            .map(|_| value(random, depth - 1))
            .collect(),
        _ => object(random, depth - 1),
    }
}

#[test]
fn every_framing_finds_the_numbers_that_a_parser_finds_and_survives_damage() {
    for seed in 0..400 {
        let mut random = Rng::with_seed(seed);
        let documents = [(); 4].map(|()| object(&mut random, 3));
        let last = |path| {
            documents
                .iter()
                .rev()
                .find_map(|one| one.pointer(path)?.as_u64())
        };
        let expected = last("/a/b")
            .zip(last("/b"))
            .map(|(one, other)| one + other)
            .or(last("/a"));
        let texts = documents.each_ref().map(Value::to_string);
        for (media_type, mut body) in framings(&texts.each_ref().map(String::as_str)) {
            let call = Call::with_sums(media_type, &["a.b+b", "a"]);
            let found = match call.cost(&body, true) {
                Cost::Read(tokens) => Some(tokens.into()),
                Cost::Estimated(_) => None,
            };
            assert_eq!(found, expected, "seed {seed}, {media_type}");
            for _ in 0..5 {
                *random.choice(&mut body).unwrap() = random.choice(*b"{}[]:,\"\\\n\0\xff").unwrap();
            }
            if let Cost::Estimated(tokens) = call.cost(&body, true) {
                assert!(tokens >= 1_000, "seed {seed}, {media_type}");
            }
        }
    }
}

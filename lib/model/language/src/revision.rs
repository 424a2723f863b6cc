//! The revision of a bucket: a number that identifies the units of its content.

use weir_model::{
    amount::Scale,
    identity::Revision,
    policy::{Cost, KeyAddress, Limit, Promise},
};

use crate::terms::Terms;

/// The position of each part in the number. These positions and the codes are permanent: buckets
/// outlive the daemon, and a number must always have the same meaning.
const COST_SHIFT: u32 = Revision::SCALE_BITS;
const PROMISE_SHIFT: u32 = 16;
const PER_SHIFT: u32 = 18;

/// The codes of the cost without overhead. Those with overhead follow.
const PACKETS: u32 = 4;
const BITS: u32 = 8;
const CONNECTIONS: u32 = 12;
const CONNECTIONS_WITH_QUIC: u32 = 16;

/// The number of pairs of prefix lengths.
const KEYS_OF_AN_ADDRESS: u32 = 32 * 128;

const _: () = {
    assert!(Scale::MAX_FRACTION_BITS < 1 << COST_SHIFT);
    let largest_cost = CONNECTIONS_WITH_QUIC + Limit::MAX_OVERHEAD_BYTES;
    assert!(largest_cost < 1 << (PROMISE_SHIFT - COST_SHIFT));
    assert!(2 * KEYS_OF_AN_ADDRESS < 1 << (u32::BITS - PER_SHIFT));
};

/// Returns the revision for these terms. It changes with the token and its scale, since the
/// bucket's numbers then have another meaning. It changes with the promise, since the amount that a
/// host may spend of a local limit is not valid for a strict one. And it changes with the keys,
/// since the debt of one key must not pass to another.
pub(super) fn of(terms: &Terms, scale: Scale) -> Revision {
    let cost = match (terms.rate.cost, terms.overhead_bytes, terms.quic) {
        (Cost::Packets, ..) => PACKETS,
        (Cost::Connections, _, false) => CONNECTIONS,
        (Cost::Connections, _, true) => CONNECTIONS_WITH_QUIC,
        (Cost::Bits, 0, _) => BITS,
        (Cost::Bits, overhead, _) => CONNECTIONS_WITH_QUIC + overhead,
    };
    let promise = match terms.promise {
        Promise::Strict => 0,
        Promise::Local => 1,
        Promise::Elastic => 2,
    };
    let per = terms.per.map_or(0, |key| {
        let first = match key.address {
            KeyAddress::Source => 1,
            KeyAddress::Destination => 1 + KEYS_OF_AN_ADDRESS,
        };
        // Lengths begin at one.
        first + (u32::from(key.length_v4) - 1) * 128 + (u32::from(key.length_v6) - 1)
    });
    Revision(
        per << PER_SHIFT
            | promise << PROMISE_SHIFT
            | cost << COST_SHIFT
            | u32::from(scale.fraction_bits),
    )
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, time::Duration};

    use weir_model::policy::Key;

    use super::*;
    use crate::quantity::Rate;

    fn terms(cost: Cost, promise: Promise) -> Terms {
        Terms {
            rate: Rate {
                cost,
                tokens: 1,
                period: Duration::from_secs(1),
            },
            burst_tokens: None,
            floor: None,
            promise,
            excess: None,
            per: None,
            on_expiry: None,
            overhead_bytes: 0,
            quic: false,
            max_members: 1,
            scope: crate::Scope::Fleet,
        }
    }

    /// These numbers are stored in pinned buckets.
    #[test]
    fn stored_revisions_are_stable() {
        let scale = Scale { fraction_bits: 25 };
        for (cost, promise, expected) in [
            (Cost::Packets, Promise::Strict, 1 << 8 | 25),
            (Cost::Bits, Promise::Strict, 2 << 8 | 25),
            (Cost::Packets, Promise::Local, 1 << 16 | 1 << 8 | 25),
            (Cost::Bits, Promise::Local, 1 << 16 | 2 << 8 | 25),
        ] {
            assert_eq!(of(&terms(cost, promise), scale), Revision(expected));
        }
    }

    /// Different terms never share a number.
    #[test]
    fn revisions_are_unique() {
        let mut costs = vec![terms(Cost::Packets, Promise::Strict)];
        for quic in [false, true] {
            costs.push(Terms {
                quic,
                ..terms(Cost::Connections, Promise::Strict)
            });
        }
        for overhead_bytes in [0, 1, 24, Limit::MAX_OVERHEAD_BYTES] {
            costs.push(Terms {
                overhead_bytes,
                ..terms(Cost::Bits, Promise::Strict)
            });
        }
        let mut keys = vec![None];
        for address in [KeyAddress::Source, KeyAddress::Destination] {
            let key = |(length_v4, length_v6)| {
                Some(Key {
                    address,
                    length_v4,
                    length_v6,
                })
            };
            keys.extend([(1, 1), (1, 2), (2, 1), (1, 128), (32, 1), (32, 128)].map(key));
        }
        let mut seen = BTreeSet::new();
        let mut all = 0;
        for cost in costs {
            for promise in [Promise::Strict, Promise::Elastic, Promise::Local] {
                for per in &keys {
                    for fraction_bits in [0, 1, Scale::MAX_FRACTION_BITS] {
                        let terms = Terms {
                            promise,
                            per: *per,
                            ..cost
                        };
                        seen.insert(of(&terms, Scale { fraction_bits }));
                        all += 1;
                    }
                }
            }
        }
        assert_eq!(seen.len(), all);
    }
}

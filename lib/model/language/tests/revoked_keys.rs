//! The list of revoked keys, and its two stored forms.

use std::ops::Range;

use proptest::{collection::vec, prelude::*, test_runner::RngSeed};
use weir_model::requests::{MAX_REVOKED_KEYS, NotAnId, RevokedKeys};

fn list(numbers: Range<usize>) -> RevokedKeys {
    RevokedKeys::of_ids(numbers.map(|number| format!("{number:012x}")))
}

#[test]
fn the_oldest_ids_are_displaced_and_a_repeated_one_is_new() {
    let full = list(0..MAX_REVOKED_KEYS);
    let next = list(MAX_REVOKED_KEYS..MAX_REVOKED_KEYS + 1);
    assert!(full.followed_by(&next) == list(1..MAX_REVOKED_KEYS + 1));
    assert!(next.followed_by(&full) == full);
    assert_eq!(full.as_bytes().len(), 600_000);
    assert_eq!(
        list(0..2).followed_by(&list(0..1)).to_lines(),
        "000000000001\n000000000000\n"
    );
}

#[test]
fn a_line_that_is_no_id_is_named() {
    assert_eq!(
        RevokedKeys::from_lines("\n 000000000000\r\n"),
        Ok(list(0..1))
    );
    assert_eq!(
        RevokedKeys::from_lines("000000000000\n\n0000"),
        Err(NotAnId(3))
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn both_forms_are_read_back(bytes in vec(any::<u8>(), 0..100), text in "([0-9a-fA]{12}\n|[0a ä+\n]){0,14}") {
        for list in RevokedKeys::from_lines(&text).into_iter().chain([RevokedKeys::from_bytes(&bytes)]) {
            prop_assert_eq!(&RevokedKeys::from_bytes(list.as_bytes()), &list);
            prop_assert_eq!(RevokedKeys::from_lines(&list.to_lines()), Ok(list));
        }
    }
}

//! Tests of a region's portion of the packet limits.

use proptest::{prelude::*, sample::select};
use weir_language::{
    Scope, check, check_with_portion, parse,
    portion::{stamped, unstamped},
    splits::base,
};
use weir_model::Amount;

fn document(members: u32, keys: &str) -> String {
    format!(
        "version = 2\n[fleet]\nmax_members = {members}\n[[limit]]\nname = \"near\"\nrate = \"9k packets/s\"\n\
         [[limit]]\nname = \"far\"\nscope = \"world\"\n{keys}\n# the end"
    )
}

const KEYS: &[&str] = &[
    "",
    "floor = \"1%\"",
    "on_expiry = \"closed\"",
    "on_expiry = \"keep\"",
    "prefer = \"known\"",
    "mode = \"shadow\"",
];

proptest! {
    #[test]
    fn portions_keep_the_bucket_and_add_up_to_at_most_the_limit(
        members in 1_u32..=100,
        rate in 1_u32..10_000_000,
        burst in 100_u32..5_000,
        key in select(KEYS),
        percent in prop_oneof![0_u32..3, 0_u32..=100],
    ) {
        let keys = format!("rate = \"{rate} packets/s\"\nburst = \"{burst} packets\"\n{key}");
        let text = document(members, &keys);
        let stored = stamped(&stamped(&text, Some(7)), Some(percent));
        prop_assert_eq!([base(&stored), unstamped(&stored)], [&text; 2]);
        prop_assert_eq!(&stamped(&stored, None), &text);

        let whole = parse(&text).unwrap();
        let own = parse(&stored).unwrap();
        let others = whole.clone().with_portion(100 - percent);
        prop_assert_eq!(&own.limits[0], &whole.limits[0]);
        let [own, others, whole] = [&own, &others, &whole].map(|policy| &policy.limits[1]);
        prop_assert_eq!(own.revision, whole.revision);
        prop_assert_eq!(own.budget.rate.0, whole.budget.rate.0 * u64::from(percent) / 100);
        prop_assert!(own.budget.saturating_add(others.budget).fits(whole.budget));
        let floors: Amount = (0..members).map(|_| own.floor).sum();
        prop_assert!(floors.max(own.equal_part(members)).fits(own.budget));
        prop_assert!(own.floor == Amount::ZERO || own.floor.burst >= own.smallest_burst);
    }
}

#[test]
fn only_a_stored_document_with_worldwide_limits_has_a_stamp() {
    let text = document(4, "rate = \"1k packets/s\"");
    let regional = text.replace("world", "fleet");
    assert_eq!(stamped(&regional, Some(35)), regional);

    let stored = stamped(&text, Some(35));
    assert_eq!(
        stored,
        format!("{text}\u{1e}portion = 35"),
        "the stored format"
    );
    assert_eq!(Scope::Fleet.draft(&stored).outcome.value, None);
    for damaged in ["101", "-1", "", "35 ", "35\u{1e}portion = 35"] {
        assert_eq!(
            check(&stored.replace("35", damaged)).value,
            None,
            "{damaged:?}"
        );
    }
}

#[test]
fn a_portion_that_is_too_small_for_a_packet_names_the_burst() {
    let with_burst = |packets| {
        document(
            64,
            &format!("rate = \"1k packets/s\"\nburst = \"{packets} packets\""),
        )
    };
    let problems = check_with_portion(&with_burst(2), 35)
        .into_result()
        .unwrap_err();
    assert_eq!((problems.len(), problems[0].line), (1, 11));
    assert!(
        problems[0].to_string().contains("burst = \"3 packets\""),
        "{}",
        problems[0]
    );
    assert!(check_with_portion(&with_burst(3), 35).value.is_some());
    assert!(check_with_portion(&with_burst(2), 0).value.is_some());
    let default = document(64, "rate = \"5 packets/s\"");
    assert!(check_with_portion(&default, 1).value.is_some());
}

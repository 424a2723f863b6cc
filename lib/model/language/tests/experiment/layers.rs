//! Several experiments in one fleet.

use weir_model::experiment::{End, MAX_FINISHED, MAX_LIVE, Phase, Record};

use super::fleet::{login, sources, start};

fn add(records: &mut Vec<Record>, name: &str, share: &str, layer: &str) -> Result<Record, String> {
    let layer = format!("layer = \"{layer}\"");
    let file = [
        ("login-20", name),
        ("20%", share),
        ("layer  = \"login\"", &layer),
    ];
    start(records, login(&file).into_result().unwrap(), false)
}

#[test]
fn experiments_of_a_layer_share_no_unit() {
    let mut records = Vec::new();
    let both = [("a", "60%"), ("b", "30%")]
        .map(|(name, share)| add(&mut records, name, share, "one").unwrap());
    let (mut addresses, mut texts) = ([0; 4], [0; 4]);
    for source in sources() {
        let place = |is_in: &dyn Fn(&Record) -> bool| {
            usize::from(is_in(&both[0])) + 2 * usize::from(is_in(&both[1]))
        };
        addresses[place(&|one| one.assignment.assign_address(source).is_some())] += 1;
        texts[place(&|one| one.assignment.assign_text(&source.to_string()).is_some())] += 1;
    }
    for counts in [addresses, texts] {
        assert_eq!(
            counts.map(|count: u32| (count + 400) / 800 * 2),
            [10, 60, 30, 0]
        );
        assert_eq!(counts[3], 0);
    }
}

#[test]
fn a_start_that_does_not_fit_is_refused() {
    let mut records = Vec::new();
    add(&mut records, "a", "30%", "one").unwrap();
    add(&mut records, "b", "40%", "one").unwrap();
    for (name, share, layer, expected) in [
        (
            "c",
            "40.5%",
            "one",
            "would have 110.5% of all units: a 30% + b 40% + c 40.5%",
        ),
        (
            "c",
            "10%",
            "two",
            "a already changes limit \"login-per-client\"",
        ),
        ("b", "10%", "one", "b has not ended"),
    ] {
        let refused = add(&mut records, name, share, layer).unwrap_err();
        assert!(refused.contains(expected), "{refused}");
    }
    let cookies = login(&[
        ("source", "cookie:a"),
        ("\"login\"\n", "\"one\"\n"),
        ("limit  =", "#"),
    ]);
    let refused = start(&mut records, cookies.into_result().unwrap(), false).unwrap_err();
    assert!(refused.contains("divides units by \"source\""), "{refused}");

    records[0].phase = Phase::Ended(End::Operator);
    assert!(
        add(&mut records, "c", "50%", "one")
            .unwrap_err()
            .contains("no gap has 50%")
    );
    assert_eq!(
        add(&mut records, "a", "25%", "one")
            .unwrap()
            .assignment
            .layer,
        0..2500
    );
    assert_eq!(records.len(), 2);
}

#[test]
fn the_number_of_records_is_bounded() {
    let mut records = Vec::new();
    for number in 0..MAX_FINISHED + 5 {
        add(&mut records, &format!("old-{number}"), "1%", "one").unwrap();
        records.last_mut().unwrap().phase = Phase::Ended(End::Time);
    }
    for number in 0..MAX_LIVE {
        add(&mut records, &format!("new-{number}"), "1%", "one").unwrap();
    }
    assert!(
        add(&mut records, "more", "1%", "one")
            .unwrap_err()
            .contains("stop one first")
    );
    assert_eq!(
        (records.len(), &*records[0].experiment.name),
        (MAX_FINISHED + MAX_LIVE, "old-5")
    );
}

//! Records and confirmations from other regions.

use proptest::prelude::*;
use prost::Message as _;
use uuid::Uuid;
use weir_model::{
    FleetId,
    regions::{Places, Region, WorldNews, WorldRecord, WorldSeed},
};
use weir_proto::regions::v1;

fn news() -> WorldNews {
    let fleet = |number| FleetId(Uuid::from_u128(number));
    let region = |number, places| Region {
        name: format!("r{number}"),
        nodes: vec![format!("192.0.2.{number}:7946")],
        fleet: Some(fleet(number)),
        places,
        founding_places: places,
    };
    let parts = Places::divide(&[60, 40]);
    WorldNews {
        record: WorldRecord {
            seed: WorldSeed([1, 2]),
            era: 3,
            serial: 4,
            nonce: 5,
            source: "r1".to_owned(),
            regions: vec![region(1, parts[0]), region(2, parts[1])],
            powered_off: vec![fleet(4)],
        },
        former: [(fleet(3), region(3, parts[1]))].into(),
        confirmations: [(fleet(1), 1_000), (fleet(3), 2_000)].into(),
    }
}

#[test]
fn malformed_records_are_refused_by_field() {
    assert_eq!(v1::News::from(&news()).try_into(), Ok(news()));
    let refuses = |field: &str, damage: fn(&mut v1::Record)| {
        let mut record = v1::Record::from(&news().record);
        damage(&mut record);
        let error = WorldRecord::try_from(record).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{field} ")), "{error}");
    };
    refuses("record.seed", |record| record.seed.clear());
    refuses("record.serial", |record| record.serial = u64::MAX);
    refuses("record.source", |record| record.source.push('x'));
    refuses("record.regions", |record| {
        record.regions[1].name = "r1".to_owned()
    });
    refuses("record.regions.places", |record| {
        record.regions[1].places[15] = u8::MAX
    });
    refuses("region.places", |record| record.regions[1].places[0] = 1);
    refuses("region.name", |record| record.regions[1].name.push('\x1b'));
    refuses("region.fleet", |record| record.regions[1].fleet.push(0));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(25), ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_message_never_deals_more_than_the_limit(index: prop::sample::Index, byte: u8) {
        let mut bytes = v1::News::from(&news()).encode_to_vec();
        *index.get_mut(&mut bytes) = byte;
        if let Ok(Ok(news)) = v1::News::decode(&*bytes).map(WorldNews::try_from) {
            for first in 0..Places::COUNT {
                let parts = news.record.regions.iter().map(|region| region.places.part_of(1, first.into()));
                prop_assert_eq!(parts.sum::<u32>(), 1);
            }
        }
    }
}

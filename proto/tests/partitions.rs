//! The reports of gates, with the tables in them.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use proptest::{collection::vec, prelude::*};
use prost::Message as _;
use weir_model::{
    Nanos, NodeId, Term,
    partition::{
        Gate, GateId, GatePhase, GateReport, Partition, Row, StoreId, Table, TableOrigin, Version,
    },
    regions::{Places, Portion, WorldSeed},
};
use weir_proto::partitions::v1;

prop_compose! {
    fn report()(
        (id, term, change, seed) in any::<(u64, u64, u64, [u64; 2])>(),
        (since_s, source_s) in (1_u64.., any::<u64>()),
        rows in 0..4_usize,
        places in prop::option::of(0..=Places::ALL.bits()),
        unreached in vec(any::<u64>().prop_map(GateId), 0..4),
    ) -> GateReport {
        let gate = Gate {
            id: GateId(id),
            node: NodeId::from_u128(id.into()),
            store: StoreId(!id),
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 7947)),
        };
        let version = Version { term: Term(term), change };
        let row = Row {
            version,
            epoch: change,
            owner: gate,
            backup: None,
            next_backup: None,
            is_moving: false,
            gaps: Vec::new(),
        };
        let portion = places.and_then(Places::from_bits).map(|places| {
            let mut portion = Portion::new(change / 2, WorldSeed(seed), Places::ALL);
            portion.lower(places, since_s);
            Arc::new(portion)
        });
        let table = Table {
            seed,
            portion,
            origin: TableOrigin { since_s, source: (source_s, version) },
            rows: Partition::all().take(rows).map(|one| (one, row.clone())).collect(),
            ..Table::default()
        };
        GateReport {
            gate,
            at: Nanos(change),
            unix_s: since_s,
            answered: None,
            table: version,
            requests: 0,
            phase: GatePhase::Serving,
            has_disk: true,
            events: Vec::new(),
            last_table: (rows > 0).then(|| Arc::new(table)),
            unreached, health: Default::default(),
        }
    }
}

fn decode(bytes: &[u8]) -> Option<GateReport> {
    GateReport::try_from(&v1::GateReport::decode(bytes).ok()?).ok()
}

proptest! {
    #[test]
    fn a_report_survives_the_wire_and_a_changed_one_has_a_whole_table_or_none(
        report in report(),
        (position, byte) in any::<(prop::sample::Index, u8)>(),
    ) {
        let mut bytes = v1::GateReport::from(&report).encode_to_vec();
        prop_assert_eq!(decode(&bytes), Some(report));
        *position.get_mut(&mut bytes) = byte;
        if let Some(table) = decode(&bytes).and_then(|changed| changed.last_table) {
            let mut rows = table.rows.iter().enumerate();
            prop_assert!(!table.rows.is_empty() && rows.all(|(index, (one, _))| one.index() == index));
        }
    }
}

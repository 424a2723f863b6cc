//! The partition table and the messages about it: generated types, and checked conversions.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use prost::Message as _;
use weir_model::{
    Nanos, NodeId, Term,
    health::{GateHealth, ProcessHealth},
    partition::{
        Gap, Gate, GateId, GateLease, GatePhase, GateReport, HostGates, HostVerdict, MAX_GAPS,
        MAX_GATES_PER_HOST, MAX_NAMED_GATES, PARTITIONS, Partition, Replica, Row, RowEvent,
        RowEventKind, StoreId, Table, TableOrigin, Version,
    },
    regions::{Portion, Span, WorldSeed},
    time::nanos_of,
};

use self::v1::row_event::Kind;
use crate::{
    error::{WireError, at_most, node_id, required},
    regions::{places_from_wire, places_to_wire},
};

/// Code generated from `weir/partitions/v1/partitions.proto`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.partitions.v1");
}

/// Returns the content of the znode `partitions`.
#[must_use]
pub fn encode_table(table: &Table) -> Vec<u8> {
    v1::Table::from(table).encode_to_vec()
}

/// Reads the content of the znode `partitions`.
///
/// # Errors
///
/// If it is no whole table.
pub fn decode_table(data: &[u8]) -> Result<Table, WireError> {
    let wire = v1::Table::decode(data);
    whole_table(wire.map_err(|_| WireError::Missing { field: "table" })?)
}

/// Returns a version for a field that is absent by default.
#[must_use]
pub fn encode_version(version: Version) -> Option<v1::Version> {
    let (term, change) = (version.term.0, version.change);
    (version != Version::default()).then_some(v1::Version { term, change })
}

/// Reverses [`encode_version`].
#[must_use]
pub fn decode_version(wire: Option<v1::Version>) -> Version {
    let v1::Version { term, change } = wire.unwrap_or_default();
    let term = Term(term);
    Version { term, change }
}

/// Returns the partition with a number.
///
/// # Errors
///
/// If there is none.
pub fn decode_partition(number: u32) -> Result<Partition, WireError> {
    at_most("partition", number.into(), u8::MAX.into()).map(|number| Partition(number as u8))
}

pub(crate) fn encode_gates(host: &HostGates) -> Option<v1::HostGates> {
    (!host.reports.is_empty() || !host.ended.is_empty()).then(|| v1::HostGates {
        reports: host.reports.iter().map(Into::into).collect(),
        ended: host.ended.iter().map(|gate| gate.0).collect(),
    })
}

pub(crate) fn decode_gates(wire: Option<&v1::HostGates>) -> Result<HostGates, WireError> {
    let Some(v1::HostGates { reports, ended }) = wire else {
        return Ok(HostGates::default());
    };
    Ok(HostGates {
        reports: list(
            "gates.reports",
            reports,
            MAX_GATES_PER_HOST,
            TryInto::try_into,
        )?,
        ended: list("gates.ended", ended, MAX_GATES_PER_HOST, |&id| {
            Ok(GateId(id))
        })?,
    })
}

/// Converts a table whose rows are those of the first partitions, without a gap.
///
/// # Errors
///
/// If it is no such table.
pub fn whole_table(wire: v1::Table) -> Result<Table, WireError> {
    let table = Table::try_from(wire)?;
    let partitions = table.rows.iter().map(|&(partition, _)| partition);
    let is_whole = !table.rows.is_empty() && partitions.eq(Partition::all().take(table.rows.len()));
    required("table.rows", is_whole.then_some(table))
}

impl From<&Table> for v1::Table {
    fn from(table: &Table) -> Self {
        let (mut gates, mut positions) = (Vec::new(), BTreeMap::new());
        let mut position = |gate: Gate| {
            *positions.entry(gate.id).or_insert_with(|| {
                gates.push(v1::Gate::from(gate));
                gates.len() as u32 - 1
            })
        };
        let rows = table.rows.iter().map(|(partition, row)| {
            let owner = position(row.owner);
            let mut replica = |replica: Replica| v1::Replica {
                gate: position(replica.gate),
                since: encode_version(replica.since),
            };
            v1::Row {
                partition: partition.0.into(),
                version: encode_version(row.version),
                epoch: row.epoch,
                owner,
                backup: row.backup.map(&mut replica),
                next_backup: row.next_backup.map(&mut replica),
                is_moving: row.is_moving,
                gaps: row.gaps.iter().map(Into::into).collect(),
            }
        });
        Self {
            version: encode_version(table.version),
            seed_high: table.seed[0],
            seed_low: table.seed[1],
            gate_count: table.gates,
            has_successor: table.has_successor,
            awaits_disks: table.awaits_disks,
            origin: (table.origin.since_s > 0).then(|| v1::TableOrigin {
                since_s: table.origin.since_s,
                source_since_s: table.origin.source.0,
                source_version: encode_version(table.origin.source.1),
            }),
            portion: table.portion.as_deref().map(Into::into),
            rows: rows.collect(),
            gates,
        }
    }
}

impl TryFrom<v1::Table> for Table {
    type Error = WireError;

    fn try_from(wire: v1::Table) -> Result<Self, WireError> {
        let gates = list("table.gates", &wire.gates, MAX_NAMED_GATES, Gate::try_from)?;
        let gate = |position: u32| required("table.gates", gates.get(position as usize).copied());
        let replica = |wire: v1::Replica| {
            let since = decode_version(wire.since);
            gate(wire.gate).map(|gate| Replica { gate, since })
        };
        let rows = list("table.rows", &wire.rows, PARTITIONS, |wire| {
            let row = Row {
                version: decode_version(wire.version),
                epoch: wire.epoch,
                owner: gate(wire.owner)?,
                backup: wire.backup.map(replica).transpose()?,
                next_backup: wire.next_backup.map(replica).transpose()?,
                is_moving: wire.is_moving,
                gaps: list("row.gaps", &wire.gaps, MAX_GAPS, Gap::try_from)?,
            };
            Ok((decode_partition(wire.partition)?, row))
        })?;
        let portion = wire.portion.as_ref().map(Portion::try_from).transpose()?;
        Ok(Self {
            version: decode_version(wire.version),
            seed: [wire.seed_high, wire.seed_low],
            gates: wire.gate_count,
            has_successor: wire.has_successor,
            awaits_disks: wire.awaits_disks,
            portion: portion.map(Arc::new),
            origin: wire
                .origin
                .map_or_else(TableOrigin::default, |wire| TableOrigin {
                    since_s: wire.since_s,
                    source: (wire.source_since_s, decode_version(wire.source_version)),
                }),
            rows,
        })
    }
}

impl From<Gate> for v1::Gate {
    fn from(gate: Gate) -> Self {
        let (node_high, node_low) = gate.node.0.as_u64_pair();
        let (address_high, address_low) = match gate.address.ip() {
            IpAddr::V4(address) => (None, address.to_bits().into()),
            IpAddr::V6(address) => {
                let bits = address.to_bits();
                (Some((bits >> u64::BITS) as u64), bits as u64)
            }
        };
        Self {
            id: gate.id.0,
            node_high,
            node_low,
            store: gate.store.0,
            address_high,
            address_low,
            port: gate.address.port().into(),
        }
    }
}

impl TryFrom<&v1::Gate> for Gate {
    type Error = WireError;

    fn try_from(wire: &v1::Gate) -> Result<Self, WireError> {
        let join = |high: u64, low: u64| u128::from(high) << u64::BITS | u128::from(low);
        let address: IpAddr = match wire.address_high {
            Some(high) => Ipv6Addr::from_bits(join(high, wire.address_low)).into(),
            None => {
                let bits = at_most("gate.address_low", wire.address_low, u32::MAX.into())?;
                Ipv4Addr::from_bits(bits as u32).into()
            }
        };
        let port = at_most("gate.port", wire.port.into(), u16::MAX.into())?;
        Ok(Self {
            id: GateId(wire.id),
            node: NodeId::from_u128(join(wire.node_high, wire.node_low)),
            store: StoreId(wire.store),
            address: SocketAddr::new(address, port as u16),
        })
    }
}

impl From<&Gap> for v1::Gap {
    fn from(gap: &Gap) -> Self {
        let holders = gap.holders.iter().map(|(node, store)| v1::Holder {
            node: node.0.into_bytes().to_vec(),
            store: store.0,
        });
        Self {
            holders: holders.collect(),
            until_s: gap.until_s,
        }
    }
}

impl TryFrom<&v1::Gap> for Gap {
    type Error = WireError;

    fn try_from(wire: &v1::Gap) -> Result<Self, WireError> {
        let holders = list("gap.holders", &wire.holders, 2, |holder| {
            Ok((node_id("holder.node", &holder.node)?, StoreId(holder.store)))
        })?;
        let until_s = wire.until_s;
        Ok(Self { holders, until_s })
    }
}

impl From<&GateReport> for v1::GateReport {
    fn from(report: &GateReport) -> Self {
        let phase = match report.phase {
            GatePhase::Serving => v1::Phase::Serving,
            GatePhase::Leaving => v1::Phase::Leaving,
            GatePhase::Retired => v1::Phase::Retired,
        };
        let events = report.events.iter().map(|event| v1::RowEvent {
            partition: event.partition.0.into(),
            version: encode_version(event.version),
            kind: Some(match event.kind {
                RowEventKind::Copied => Kind::Copied(true),
                RowEventKind::Silent(gate) => Kind::Silent(gate.0),
                RowEventKind::Recovered(store) => Kind::Recovered(store.0),
                RowEventKind::Taken => Kind::Taken(true),
                RowEventKind::Declined => Kind::Taken(false),
            }),
        });
        Self {
            gate: Some(report.gate.into()),
            at_ns: report.at.0,
            unix_s: report.unix_s,
            answered_ns: report.answered.map(|answered| answered.0),
            table: encode_version(report.table),
            requests: report.requests,
            phase: phase.into(),
            lacks_disk: !report.has_disk,
            has_slow_disk: report.health.has_slow_disk,
            is_recovering: report.health.is_recovering,
            has_blocked_log: report.health.process.has_blocked_log,
            certificate_end_s: report.health.process.certificate_end_s,
            events: events.collect(),
            last_table: report.last_table.as_deref().map(Into::into),
            unreached: report.unreached.iter().map(|gate| gate.0).collect(),
        }
    }
}

impl TryFrom<&v1::GateReport> for GateReport {
    type Error = WireError;

    fn try_from(wire: &v1::GateReport) -> Result<Self, WireError> {
        let events = list("report.events", &wire.events, PARTITIONS, |event| {
            let partition = decode_partition(event.partition)?;
            Ok(event.kind.map(|kind| RowEvent {
                partition,
                version: decode_version(event.version),
                kind: match kind {
                    Kind::Copied(_) => RowEventKind::Copied,
                    Kind::Silent(gate) => RowEventKind::Silent(GateId(gate)),
                    Kind::Recovered(store) => RowEventKind::Recovered(StoreId(store)),
                    Kind::Taken(true) => RowEventKind::Taken,
                    Kind::Taken(false) => RowEventKind::Declined,
                },
            }))
        })?;
        let last_table = wire.last_table.clone().map(whole_table).transpose()?;
        Ok(Self {
            gate: required("report.gate", wire.gate.as_ref())?.try_into()?,
            at: Nanos(wire.at_ns),
            unix_s: wire.unix_s,
            answered: wire.answered_ns.map(Nanos),
            table: decode_version(wire.table),
            requests: wire.requests,
            phase: match wire.phase() {
                v1::Phase::Serving => GatePhase::Serving,
                v1::Phase::Leaving => GatePhase::Leaving,
                v1::Phase::Retired => GatePhase::Retired,
            },
            has_disk: !wire.lacks_disk,
            health: GateHealth {
                has_slow_disk: wire.has_slow_disk,
                is_recovering: wire.is_recovering,
                process: ProcessHealth {
                    has_blocked_log: wire.has_blocked_log,
                    certificate_end_s: wire.certificate_end_s,
                },
            },
            events: events.into_iter().flatten().collect(),
            last_table: last_table.map(Arc::new),
            unreached: list(
                "report.unreached",
                &wire.unreached,
                MAX_NAMED_GATES,
                |&id| Ok(GateId(id)),
            )?,
        })
    }
}

impl From<&Portion> for v1::Portion {
    fn from(portion: &Portion) -> Self {
        let spans = portion.spans.iter().map(|span| v1::Span {
            from_ms: span.from_ms,
            places: places_to_wire(span.places),
        });
        Self {
            revision: portion.revision,
            seed_high: portion.seed.0[0],
            seed_low: portion.seed.0[1],
            places: places_to_wire(portion.places),
            spans: spans.collect(),
        }
    }
}

impl TryFrom<&v1::Portion> for Portion {
    type Error = WireError;

    fn try_from(wire: &v1::Portion) -> Result<Self, WireError> {
        let spans = list("portion.spans", &wire.spans, Self::MAX_SPANS, |span| {
            Ok(Span {
                from_ms: span.from_ms,
                places: places_from_wire("span.places", &span.places)?,
            })
        })?;
        if !spans.is_sorted_by_key(|span| span.from_ms) {
            return Err(WireError::Invalid {
                field: "portion.spans",
                expected: "ascending times",
            });
        }
        Ok(Self {
            revision: wire.revision,
            seed: WorldSeed([wire.seed_high, wire.seed_low]),
            places: places_from_wire("portion.places", &wire.places)?,
            spans,
        })
    }
}

impl From<GateLease> for v1::GateLease {
    fn from(lease: GateLease) -> Self {
        Self {
            gate: lease.gate.0,
            anchor_ns: lease.anchor.0,
            lease_ns: nanos_of(lease.lease),
            version: encode_version(lease.version),
            base: encode_version(lease.base),
            changes: lease.changes.as_deref().map(Into::into),
            is_cut_off: lease.is_cut_off,
            is_lossy: lease.verdict.is_lossy,
            has_wrong_clock: lease.verdict.has_wrong_clock,
            boot_unix_ms: lease.boot_unix_ms,
        }
    }
}

impl TryFrom<v1::GateLease> for GateLease {
    type Error = WireError;

    fn try_from(wire: v1::GateLease) -> Result<Self, WireError> {
        let convert = match wire.base {
            Some(_) => Table::try_from,
            None => whole_table,
        };
        Ok(Self {
            gate: GateId(wire.gate),
            anchor: Nanos(wire.anchor_ns),
            lease: Duration::from_nanos(wire.lease_ns),
            version: decode_version(wire.version),
            base: decode_version(wire.base),
            changes: wire.changes.map(convert).transpose()?.map(Arc::new),
            is_cut_off: wire.is_cut_off,
            verdict: HostVerdict {
                is_lossy: wire.is_lossy,
                has_wrong_clock: wire.has_wrong_clock,
            },
            boot_unix_ms: wire.boot_unix_ms,
        })
    }
}

/// Converts the elements of a list that has at most `most`.
fn list<'w, W, T>(
    field: &'static str,
    wire: &'w [W],
    most: usize,
    convert: impl FnMut(&'w W) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    let found = wire.len();
    if found > most {
        return Err(WireError::TooMany { field, found, most });
    }
    wire.iter().map(convert).collect()
}

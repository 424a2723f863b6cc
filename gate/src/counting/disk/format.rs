//! The format of the file: a line that names it, then one frame for each write.
//!
//! A frame is a marker, the length of its content (4 bytes, little-endian), the first 8 bytes of the content's
//! BLAKE3 hash, and a `weir.gate.v1.Batch`. A later record of a key replaces the earlier ones.

use std::{collections::BTreeMap, time::Duration};

use prost::Message as _;
use thiserror::Error;
use weir_gate_core::{Key, Record};
use weir_model::time::nanos_of;
use weir_proto::gate::v1::Batch;

use crate::counting::records::{decode_records, encode_records};

/// The start of a file, with the version of the format.
pub(super) const HEADER: &[u8] = b"weir counters 1\n";
const MARKER: [u8; 4] = *b"\xf7\xe1\x1e\xc0";

/// A file that may lack marks on which requests were admitted.
#[derive(Debug, Error, PartialEq, Eq)]
pub(super) enum Damage {
    #[error("it is not a file of counters that this release reads")]
    Foreign,
    #[error("it is damaged at byte {0}")]
    At(usize),
}

/// The content of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Content {
    /// The latest record of each key, unless it has expired.
    pub(super) records: Vec<Record>,
    /// The length without a last write that did not finish.
    pub(super) length: u64,
}

pub(super) fn frame(records: &[Record], unix: Duration) -> Vec<u8> {
    let batch = Batch {
        unix_ns: nanos_of(unix),
        records: encode_records(records),
    };
    let content = batch.encode_to_vec();
    // The bound of keys keeps a batch far below 4 GiB.
    let length = (content.len() as u32).to_le_bytes();
    [&MARKER, &length, checksum(&content).as_slice(), &content].concat()
}

/// Reads a file as of the time `unix`.
pub(super) fn read(bytes: &[u8], unix: Duration) -> Result<Content, Damage> {
    let mut rest = bytes.strip_prefix(HEADER).ok_or(Damage::Foreign)?;
    let mut latest: BTreeMap<Key, Record> = BTreeMap::new();
    while let Some((content, after)) = split_frame(rest) {
        let damaged = || Damage::At(bytes.len() - rest.len());
        let batch = Batch::decode(content).map_err(|_| damaged())?;
        let written = Duration::from_nanos(batch.unix_ns);
        for record in decode_records(batch.records).map_err(|_| damaged())? {
            latest.insert(record.key, record.aged(written, unix));
        }
        rest = after;
    }
    // Each write is on the disk before the next begins, so only the last one can be torn.
    let length = bytes.len() - rest.len();
    if (1..rest.len()).any(|start| split_frame(&rest[start..]).is_some()) {
        return Err(Damage::At(length));
    }
    let records = latest
        .into_values()
        .filter(|record| !record.has_expired(unix));
    Ok(Content {
        records: records.collect(),
        length: length as u64,
    })
}

/// Returns the content of the intact frame at the start, and the bytes after it.
fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.strip_prefix(&MARKER)?.split_first_chunk()?;
    let (expected, rest) = rest.split_first_chunk()?;
    let (content, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    (checksum(content) == *expected).then_some((content, rest))
}

fn checksum(content: &[u8]) -> [u8; 8] {
    let hash = blake3::hash(content);
    std::array::from_fn(|index| hash.as_bytes()[index])
}

//! The file of one copy of the rows.
//!
//! After the header, each entry is a `RowsStep`, preceded by its length and its CRC-32 in four bytes each, little-endian.
//! The entries up to `resume` are a snapshot. Later steps are appended until they outgrow it.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Seek as _, Write as _},
    path::Path,
};

use prost::Message as _;
use weir_experiment::rows::{Cursor, Rows, Step};
use weir_proto::tallies::v1::RowsStep;
use weir_system::durable;

/// The first bytes, with the version of the format.
const HEADER: &[u8] = b"weir rows 1\n";

/// Maximum size of an entry. The largest has all waiting outcomes, and a larger length is damage.
const MAX_ENTRY_BYTES: u32 = 16 << 20;

/// The size by which appended steps may exceed the snapshot. Then the file is written anew.
const SLACK_BYTES: u64 = 4 << 20;

/// A file that ends with a whole entry.
#[derive(Debug)]
pub(crate) struct Journal {
    file: File,
    bytes: u64,
    snapshot_bytes: u64,
}

impl Journal {
    /// Applies all intact steps of a file. After an error it must be written anew.
    pub(crate) fn replay(path: &Path, rows: &mut Rows) -> io::Result<Self> {
        let mut reader = BufReader::new(File::open(path)?);
        if read_array::<{ HEADER.len() }>(&mut reader)? != HEADER {
            return Err(io::Error::other(
                "it is damaged, or from a newer version of Weir",
            ));
        }
        let mut snapshot_bytes = None;
        while !reader.fill_buf()?.is_empty() {
            let step = read_entry(&mut reader)?;
            rows.apply(&step);
            if let Step::Resume(_) = step {
                snapshot_bytes = Some(reader.stream_position()?);
            }
        }
        Self::open(path, snapshot_bytes.ok_or(io::ErrorKind::UnexpectedEof)?)
    }

    /// Replaces a file by a snapshot of the rows.
    pub(crate) fn create(path: &Path, rows: &Rows) -> io::Result<Self> {
        durable::replace_by(path, |mut file| {
            file.write_all(HEADER)?;
            let mut cursor = Cursor::default();
            loop {
                let (changes, has_more) = rows.changes(&mut cursor);
                file.write_all(&entry(Step::Merge(changes)))?;
                if !has_more {
                    return file.write_all(&entry(Step::Resume(rows.intake())));
                }
            }
        })?;
        Self::open(path, path.metadata()?.len())
    }

    fn open(path: &Path, snapshot_bytes: u64) -> io::Result<Self> {
        let file = File::options().append(true).open(path)?;
        Ok(Self {
            bytes: file.metadata()?.len(),
            file,
            snapshot_bytes,
        })
    }

    /// Appends a step. A batch is synced, since its gate deletes it next; other copies would send their facts again.
    pub(crate) fn append(mut self, step: Step) -> io::Result<Self> {
        let is_batch = matches!(step, Step::Take(_));
        let entry = entry(step);
        self.file.write_all(&entry)?;
        self.bytes += entry.len() as u64;
        if is_batch {
            self.file.sync_data()?;
        }
        Ok(self)
    }

    pub(crate) const fn has_room(&self) -> bool {
        self.bytes < 2 * self.snapshot_bytes + SLACK_BYTES
    }
}

fn entry(step: Step) -> Vec<u8> {
    let content = RowsStep {
        kind: Some(step.into()),
    }
    .encode_to_vec();
    let [length, checksum] =
        [content.len() as u32, crc32fast::hash(&content)].map(u32::to_le_bytes);
    [&length[..], &checksum, &content].concat()
}

fn read_entry(reader: &mut impl Read) -> io::Result<Step> {
    let [length, checksum] = [read_array(reader)?, read_array(reader)?].map(u32::from_le_bytes);
    let mut content = Vec::new();
    reader
        .take(length.min(MAX_ENTRY_BYTES).into())
        .read_to_end(&mut content)?;
    let step =
        (crc32fast::hash(&content) == checksum).then(|| RowsStep::decode(&*content).ok()?.kind);
    step.flatten()
        .map(Into::into)
        .ok_or_else(|| io::Error::other("an entry is incomplete or damaged"))
}

fn read_array<const N: usize>(reader: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    reader.read_exact(&mut bytes).map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use weir_experiment::rows::{Batch, Event, Moment};
    use weir_language::experiment::check;

    use super::*;

    fn empty(origin: u32) -> Rows {
        let file = "version = 1\nexperiment = { name = 'a', unit = 'id', length = '1h' }\n\
    arm = [{ name = 'a' }, { name = 'b' }]\nmetric = [{ name = 'sale', cap = 9 }]";
        Rows::new(&check(file, None).into_result().unwrap(), origin)
    }

    #[test]
    fn a_damaged_file_gives_the_rows_of_its_last_intact_step() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("rows");
        let state = |rows: &Rows| (rows.changes(&mut Cursor::default()), rows.intake());
        for seed in 0..20 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut step = |id| {
                let event = |_| Event {
                    user: random.u64(..40),
                    arm: 1,
                    at: Moment(random.u32(..5_000)),
                    values: random.bool().then_some([1, 2, 3, 4]),
                };
                Step::Take(Batch {
                    id,
                    events: (0..20).map(event).collect(),
                    dropped: 1,
                })
            };
            let mut rows = empty(1);
            rows.apply(&step(0));
            let mut journal = Journal::create(&path, &rows).unwrap();
            let mut states = vec![(journal.bytes as usize, state(&rows))];
            for step in [step(1), Step::Wait, step(2)] {
                rows.apply(&step);
                journal = journal.append(step).unwrap();
                states.push((journal.bytes as usize, state(&rows)));
            }
            let whole = fs::read(&path).unwrap();
            for place in (0..30)
                .map(|_| random.usize(..whole.len()))
                .chain([whole.len()])
            {
                let mut bytes = whole.clone();
                match bytes.get_mut(place) {
                    Some(byte) if seed % 2 == 0 => *byte ^= 1 << (place % 8),
                    _ => bytes.truncate(place),
                }
                fs::write(&path, &bytes).unwrap();
                let mut read = empty(2);
                let is_intact = Journal::replay(&path, &mut read).is_ok();
                let last = states.iter().rfind(|(end, _)| *end <= place);
                assert_eq!(
                    is_intact,
                    last.is_some_and(|(end, _)| *end == bytes.len()),
                    "seed {seed}, byte {place}"
                );
                assert!(
                    last.is_none_or(|(_, expected)| *expected == state(&read)),
                    "seed {seed}, byte {place}"
                );
            }
        }
    }
}

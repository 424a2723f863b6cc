//! The backup file: one JSON object with the znodes, and a checksum.
//!
//! The checksum covers the values, not their spelling, so other line endings or a formatter do no damage.
//!
//! The command often shares the memory of a container with the node, which holds the whole backup. So it writes each
//! part as it arrives, and frees the text of a file while it sends it.

use std::{
    io::{self, Write},
    ops::Range,
};

use aws_lc_rs::digest;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::{Deserialize, Serialize};
use serde_json::{json, value::RawValue};
use thiserror::Error;
use weir_language::FileKind;
use weir_proto::{
    admin::v1::{Backup, Znode},
    backup::{BackupError, MAX_BACKUP_BYTES, MAX_ZNODES, groups},
};

/// Maximum size of a file: the largest backup, with room for escapes. A larger one is neither written nor read.
pub(super) const MAX_FILE_BYTES: u64 = FileKind::Backup.max_bytes();
const _: () = assert!(MAX_FILE_BYTES >= 2 * MAX_BACKUP_BYTES as u64);
/// The value of `format`, which tells a backup from other JSON.
const FORMAT: &str = "weir backup";
/// The version of the format. Version 1 only lacks the record of a world.
const VERSION: u64 = 2;
const NOTICE: &str = "This file contains secrets: the seeds of counters and experiments, and the hashes of API keys.";

/// The amount of sent text from which the rest is moved to a smaller buffer.
const MAX_SENT_BYTES: usize = if cfg!(test) { 100 } else { 16 << 20 };

/// The reason why a text is not restored. It quotes nothing, since that could be a secret.
#[derive(Debug, PartialEq, Eq, Error)]
pub(super) enum FileError {
    #[error("this is not a file from `weir backup`")]
    Foreign,
    #[error(
        "the backup has version {0}, from a newer version of Weir; this one reads version {VERSION}, so upgrade it first"
    )]
    Newer(u64),
    #[error("the backup is damaged: it is cut short")]
    Truncated,
    #[error("the backup is damaged at line {line}, column {column}")]
    Malformed { line: usize, column: usize },
    #[error("the backup is damaged: its content does not match its checksum")]
    Changed,
}

/// The keys that every version has.
#[derive(Deserialize)]
struct Head {
    format: Option<String>,
    version: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Content<'t> {
    #[serde(rename = "format")]
    _format: String,
    #[serde(rename = "version")]
    _version: u64,
    notice: String,
    fleet: String,
    taken_at_ms: i64,
    #[serde(borrow)]
    znodes: Vec<&'t RawValue>,
    sha256: String,
}

/// A znode. Its data is either `text` or `base64`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    path: String,
    created_at_ms: i64,
    changed_at_ms: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

/// A file whose checksum is right, without its text.
#[derive(Debug, PartialEq)]
pub(super) struct Checked {
    /// The backup without its znodes.
    pub(super) head: Backup,
    /// The position of each [`Entry`] in the text.
    entries: Vec<Range<usize>>,
}

/// Writes the file for the parts of a backup, and returns its size. After an error the file is cut short.
pub(super) fn write(
    mut file: impl Write,
    head: &Backup,
    znodes: impl Iterator<Item = Znode>,
) -> io::Result<u64> {
    let mut file_bytes = 0;
    let mut put = |text: String| {
        file_bytes += text.len() as u64;
        match file_bytes <= MAX_FILE_BYTES {
            true => file.write_all(text.as_bytes()),
            false => Err(io::Error::other(format!(
                "the backup would have more than {MAX_FILE_BYTES} bytes, and could not be restored"
            ))),
        }
    };
    put(format!(
        "{{\n  \"format\": \"{FORMAT}\",\n  \"notice\": \"{NOTICE}\",\n  \"fleet\": {},\n  \"taken_at_ms\": {},\n  \"znodes\": [",
        json!(head.fleet),
        head.taken_at_ms
    ))?;
    let mut checksum = Checksum::new(NOTICE, head);
    let (mut count, mut bytes) = (0, 0);
    for znode in znodes {
        let comma = if count == 0 { "" } else { "," };
        count += 1;
        bytes += znode.bytes();
        if count > MAX_ZNODES || bytes > MAX_BACKUP_BYTES {
            return Err(io::Error::other(BackupError::TooLarge));
        }
        checksum.add_znode(&znode);
        let entry = serde_json::to_string_pretty(&Entry::of(znode))?;
        put(format!("{comma}\n{entry}").replace('\n', "\n    "))?;
    }
    if count as u64 != head.total {
        return Err(io::Error::other(BackupError::Incomplete));
    }
    let sha256 = checksum.finish();
    put(format!(
        "\n  ],\n  \"version\": {VERSION},\n  \"sha256\": \"{sha256}\"\n}}\n"
    ))?;
    file.flush()?;
    Ok(file_bytes)
}

/// Checks the text of a file.
pub(super) fn check(text: &str) -> Result<Checked, FileError> {
    let malformed = |error: serde_json::Error| match error {
        _ if error.is_eof() => FileError::Truncated,
        _ if !text.contains(FORMAT) => FileError::Foreign,
        error => FileError::Malformed {
            line: error.line(),
            column: error.column(),
        },
    };
    let head: Head = serde_json::from_str(text).map_err(malformed)?;
    match head.version {
        _ if head.format.as_deref() != Some(FORMAT) => return Err(FileError::Foreign),
        Some(1..=VERSION) => {}
        Some(version) if version > VERSION => return Err(FileError::Newer(version)),
        _ => return Err(FileError::Changed),
    }
    let content: Content<'_> = serde_json::from_str(text).map_err(malformed)?;
    let head = Backup {
        fleet: content.fleet,
        taken_at_ms: content.taken_at_ms,
        total: content.znodes.len() as u64,
        znodes: Vec::new(),
    };
    let mut checksum = Checksum::new(&content.notice, &head);
    let mut entries = Vec::new();
    for entry in content.znodes.into_iter().map(RawValue::get) {
        checksum.add_znode(&Entry::read(entry.as_bytes()).ok_or(FileError::Changed)?);
        let start = entry.as_ptr().addr() - text.as_ptr().addr();
        entries.push(start..start + entry.len());
    }
    let is_intact = checksum.finish() == content.sha256;
    is_intact
        .then_some(Checked { head, entries })
        .ok_or(FileError::Changed)
}

/// Checks the text of a file, and returns its number of znodes.
pub(in crate::command) fn count_znodes(text: &str) -> Result<usize, String> {
    check(text)
        .map(|checked| checked.entries.len())
        .map_err(|error| error.to_string())
}

impl Checked {
    /// Turns the text that was checked into at least one part.
    pub(super) fn into_parts(self, text: String) -> impl Iterator<Item = Backup> {
        let mut groups = groups(self.entries, Range::len);
        groups.resize(groups.len().max(1), Vec::new());
        let mut rest = text.into_bytes();
        let mut freed = 0;
        groups.into_iter().map(move |entries| {
            let read =
                |entry: &Range<usize>| Entry::read(&rest[entry.start - freed..entry.end - freed]);
            let znodes = entries.iter().filter_map(read).collect();
            let sent = entries.last().map_or(0, |last| last.end - freed);
            if sent >= MAX_SENT_BYTES {
                rest.drain(..sent);
                rest.shrink_to_fit();
                freed += sent;
            }
            Backup {
                znodes,
                ..self.head.clone()
            }
        })
    }
}

impl Entry {
    fn of(znode: Znode) -> Self {
        let data = String::from_utf8(znode.data);
        Self {
            path: znode.path,
            created_at_ms: znode.created_at_ms,
            changed_at_ms: znode.changed_at_ms,
            base64: data
                .as_ref()
                .err()
                .map(|binary| BASE64_STANDARD.encode(binary.as_bytes())),
            text: data.ok(),
        }
    }

    fn read(json: &[u8]) -> Option<Znode> {
        let entry: Self = serde_json::from_slice(json).ok()?;
        let data = match (entry.text, entry.base64) {
            (Some(text), None) => text.into_bytes(),
            (None, Some(binary)) => BASE64_STANDARD.decode(binary).ok()?,
            _ => return None,
        };
        Some(Znode {
            path: entry.path,
            data,
            created_at_ms: entry.created_at_ms,
            changed_at_ms: entry.changed_at_ms,
        })
    }
}

/// The SHA-256 of all values, each after its length.
struct Checksum(digest::Context);

impl Checksum {
    fn new(notice: &str, head: &Backup) -> Self {
        let mut checksum = Self(digest::Context::new(&digest::SHA256));
        checksum.add(notice.as_bytes());
        checksum.add(head.fleet.as_bytes());
        checksum.add(&head.taken_at_ms.to_be_bytes());
        checksum
    }

    fn add_znode(&mut self, znode: &Znode) {
        self.add(znode.path.as_bytes());
        self.add(&znode.created_at_ms.to_be_bytes());
        self.add(&znode.changed_at_ms.to_be_bytes());
        self.add(&znode.data);
    }

    fn add(&mut self, value: &[u8]) {
        self.0.update(&(value.len() as u64).to_be_bytes());
        self.0.update(value);
    }

    fn finish(self) -> String {
        let sum = self.0.finish();
        Vec::from_iter(sum.as_ref().iter().map(|byte| format!("{byte:02x}"))).concat()
    }
}

#[cfg(test)]
mod tests {
    use weir_proto::backup::Assembly;

    use super::*;

    /// A file of the first version. Every later version of Weir has to read it.
    const FIRST: &str = r#"{"format":"weir backup","version":1,"notice":"n","fleet":"edge","taken_at_ms":3,
        "znodes":[{"path":"/a","created_at_ms":1,"changed_at_ms":2,"base64":"/wA="}],"sha256":"63716b63c3c1d9c7adb28386e2bb7d8848dd2457c64c47af9884c4fe66c54264"}"#;

    fn encode(backup: &Backup) -> io::Result<String> {
        let mut file = Vec::new();
        let bytes = write(&mut file, backup, backup.znodes.iter().cloned())?;
        assert_eq!(bytes, file.len() as u64);
        Ok(String::from_utf8(file).unwrap())
    }

    fn decode(text: &str) -> Result<Backup, FileError> {
        let mut assembly = Assembly::default();
        for part in check(text)?.into_parts(text.to_owned()) {
            assembly.add(part).unwrap();
        }
        Ok(assembly.finish().unwrap())
    }

    #[test]
    fn a_file_of_several_parts_is_whole_or_not_written() {
        let znode = |number: u8| Znode {
            path: format!("/{number}"),
            data: vec![b'a' + number; 100_000],
            ..Znode::default()
        };
        let mut backup = Backup {
            total: 7,
            znodes: (0..7).map(znode).collect(),
            ..Backup::default()
        };
        assert!(decode(&encode(&backup).unwrap()).as_ref() == Ok(&backup));
        backup.znodes.pop();
        assert!(
            encode(&backup)
                .unwrap_err()
                .to_string()
                .contains("interrupted")
        );
    }

    fn random_backup(random: &mut fastrand::Rng) -> Backup {
        let total = random.u64(..5);
        let znode = |number| Znode {
            path: format!("/{number}"),
            data: match random.bool() {
                true => (0..random.usize(..20)).map(|_| random.u8(..)).collect(),
                false => String::from_iter((0..9).filter_map(|_| {
                    random.choice("a\"'\\#\r\n\u{a0}\u{feff}é".chars().collect::<Vec<_>>())
                }))
                .into(),
            },
            created_at_ms: random.i64(..),
            changed_at_ms: random.i64(..),
        };
        Backup {
            fleet: "edge".to_owned(),
            taken_at_ms: 7,
            total,
            znodes: (0..total).map(znode).collect(),
        }
    }

    #[test]
    fn a_file_is_read_as_it_was_written_or_is_refused() {
        for seed in 0..1_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let backup = random_backup(&mut random);
            let text = encode(&backup).unwrap();
            let read = |bytes| decode(&weir_language::decoded(bytes).ok()?).ok();
            for intact in [
                text.clone(),
                format!("\u{feff}{}", text.replace('\n', "\r\n")),
            ] {
                assert_eq!(
                    read(intact.into_bytes()).as_ref(),
                    Some(&backup),
                    "seed {seed}"
                );
            }
            let mut bytes = text.into_bytes();
            let at = random.usize(..bytes.len() - 1);
            assert_eq!(read(bytes[..at].to_vec()), None, "seed {seed}");
            match random.bool() {
                true => bytes[at] = random.u8(..),
                false => drop(bytes.remove(at)),
            }
            assert!(read(bytes).is_none_or(|read| read == backup), "seed {seed}");
        }
    }

    #[test]
    fn each_refusal_names_its_cause() {
        assert_eq!(decode(FIRST).unwrap().znodes[0].data, [0xff, 0]);
        for (text, expected) in [
            (String::new(), FileError::Truncated),
            (FIRST[..90].to_owned(), FileError::Truncated),
            ("version = 1\n".to_owned(), FileError::Foreign),
            (r#"{"version":1}"#.to_owned(), FileError::Foreign),
            (FIRST.replace("edge", "core"), FileError::Changed),
            (
                FIRST.replace(r#""version":1"#, r#""version":3,"more":[]"#),
                FileError::Newer(3),
            ),
            (
                FIRST.replacen(',', ";", 1),
                FileError::Malformed {
                    line: 1,
                    column: 24,
                },
            ),
        ] {
            assert_eq!(decode(&text), Err(expected), "{text}");
        }
    }
}

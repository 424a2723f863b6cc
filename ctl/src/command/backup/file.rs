//! The backup file: one JSON object with the znodes, and a checksum.
//!
//! The checksum covers the values, not their spelling, so other line endings or a formatter do no damage.

use aws_lc_rs::digest;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use weir_language::FileKind;
use weir_proto::{
    admin::v1::{Backup, Znode},
    backup::{MAX_BACKUP_BYTES, WORLD_RECORD},
};

/// Maximum size of a file: the largest backup, with room for escapes. A larger one is neither written nor read.
pub(super) const MAX_FILE_BYTES: u64 = FileKind::Backup.max_bytes();
const _: () = assert!(MAX_FILE_BYTES >= 2 * MAX_BACKUP_BYTES as u64);
/// The value of `format`, which tells a backup from other JSON.
const FORMAT: &str = "weir backup";
/// The version of the format. It changes if older versions of Weir would restore a file wrongly.
const VERSION: u64 = 2;
/// The version of a backup without the record of a world, which older versions of Weir can restore.
const VERSION_WITHOUT_WORLD: u64 = 1;
const NOTICE: &str = "This file contains secrets: the seeds of counters and experiments, and the hashes of API keys.";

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

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    format: String,
    version: u64,
    notice: String,
    fleet: String,
    taken_at_ms: i64,
    znodes: Vec<Entry>,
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

/// Returns the text of the file.
pub(super) fn encode(backup: Backup) -> String {
    let sha256 = checksum(NOTICE, &backup);
    let has_world = backup.znodes.iter().any(|znode| znode.path == WORLD_RECORD);
    let content = Content {
        format: FORMAT.to_owned(),
        version: if has_world {
            VERSION
        } else {
            VERSION_WITHOUT_WORLD
        },
        notice: NOTICE.to_owned(),
        fleet: backup.fleet,
        taken_at_ms: backup.taken_at_ms,
        znodes: backup.znodes.into_iter().map(Entry::of).collect(),
        sha256,
    };
    serde_json::to_string_pretty(&content).expect("a record of numbers and text is JSON") + "\n"
}

/// Reads the text of a file.
pub(super) fn decode(text: &str) -> Result<Backup, FileError> {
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
        Some(VERSION_WITHOUT_WORLD | VERSION) => {}
        Some(version) if version > VERSION => return Err(FileError::Newer(version)),
        _ => return Err(FileError::Changed),
    }
    let content: Content = serde_json::from_str(text).map_err(malformed)?;
    let znodes: Option<Vec<Znode>> = content.znodes.into_iter().map(Entry::into_znode).collect();
    let znodes = znodes.ok_or(FileError::Changed)?;
    let backup = Backup {
        fleet: content.fleet,
        taken_at_ms: content.taken_at_ms,
        total: znodes.len() as u64,
        znodes,
    };
    let is_intact = checksum(&content.notice, &backup) == content.sha256;
    is_intact.then_some(backup).ok_or(FileError::Changed)
}

/// Checks the text of a file, and returns its number of znodes.
pub(in crate::command) fn count_znodes(text: &str) -> Result<usize, String> {
    decode(text)
        .map(|backup| backup.znodes.len())
        .map_err(|error| error.to_string())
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

    fn into_znode(self) -> Option<Znode> {
        let data = match (self.text, self.base64) {
            (Some(text), None) => text.into_bytes(),
            (None, Some(binary)) => BASE64_STANDARD.decode(binary).ok()?,
            _ => return None,
        };
        Some(Znode {
            path: self.path,
            data,
            created_at_ms: self.created_at_ms,
            changed_at_ms: self.changed_at_ms,
        })
    }
}

/// Returns the SHA-256 of all values, each after its length.
fn checksum(notice: &str, backup: &Backup) -> String {
    let mut sum = digest::Context::new(&digest::SHA256);
    let mut add = |value: &[u8]| {
        sum.update(&(value.len() as u64).to_be_bytes());
        sum.update(value);
    };
    add(notice.as_bytes());
    add(backup.fleet.as_bytes());
    add(&backup.taken_at_ms.to_be_bytes());
    for znode in &backup.znodes {
        add(znode.path.as_bytes());
        add(&znode.created_at_ms.to_be_bytes());
        add(&znode.changed_at_ms.to_be_bytes());
        add(&znode.data);
    }
    let sum = sum.finish();
    Vec::from_iter(sum.as_ref().iter().map(|byte| format!("{byte:02x}"))).concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file of the first version. Every later version of Weir has to read it.
    const FIRST: &str = r#"{"format":"weir backup","version":1,"notice":"n","fleet":"edge","taken_at_ms":3,
        "znodes":[{"path":"/a","created_at_ms":1,"changed_at_ms":2,"base64":"/wA="}],"sha256":"63716b63c3c1d9c7adb28386e2bb7d8848dd2457c64c47af9884c4fe66c54264"}"#;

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
            let text = encode(backup.clone());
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

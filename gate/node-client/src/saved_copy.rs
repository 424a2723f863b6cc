//! Files with the latest messages of the node, for a gate that starts while the node is down.

use std::{
    io::{self, Write},
    path::Path,
};

use crc32fast::Hasher;
use prost::{DecodeError, Message};
use tokio::sync::watch;
use weir_proto::gate::v1::SavedCopyFrame;
use weir_system::{durable::stream_each, saved};

/// The version that this release writes, and the highest that it reads.
const VERSION: u32 = 1;
const HEADER: SavedCopyFrame = SavedCopyFrame {
    version: VERSION,
    checksum: None,
};

/// One file in the state directory: one message, between the fields of a [`SavedCopyFrame`].
pub struct SavedCopy {
    /// The name of the file.
    pub file: &'static str,
    /// The name of its content in the log, such as "the bans".
    pub content: &'static str,
}

/// The reason why a copy is ignored.
#[derive(Debug, PartialEq)]
enum Flaw {
    Damaged(String),
    Newer { version: u32 },
}

impl SavedCopy {
    /// Returns the saved message, if there is one. A copy that cannot be used is renamed, and counts as missing.
    #[must_use]
    pub fn read<M: Message + Default>(&self, state_dir: &Path) -> Option<M> {
        saved::read(&state_dir.join(self.file), self.content, |bytes| {
            decode(bytes).map_err(|flaw| match flaw {
                Flaw::Damaged(error) => io::Error::other(error),
                Flaw::Newer { version } => io::Error::other(format!(
                    "it has version {version}, expected at most {VERSION}"
                )),
            })
        })
    }

    /// Returns a task that saves each new value, until the sender is gone. `write` encodes a value as the message.
    pub fn save_each<T: Clone + Send + Sync + 'static>(
        &self,
        state_dir: &Path,
        values: watch::Receiver<T>,
        write: fn(&T, &mut dyn Write) -> io::Result<()>,
    ) -> impl Future<Output = ()> + use<T> {
        stream_each(
            values,
            move |value, to| {
                let mut summed = Summed {
                    to,
                    sum: Hasher::new(),
                };
                summed.write_all(&HEADER.encode_to_vec())?;
                write(value, &mut summed)?;
                summed.to.write_all(&trailer(summed.sum.finalize()))
            },
            state_dir.join(self.file),
            self.content,
        )
    }
}

/// A writer that computes the checksum of all that passes it.
struct Summed<W> {
    to: W,
    sum: Hasher,
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.sum.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

fn trailer(checksum: u32) -> Vec<u8> {
    let frame = SavedCopyFrame {
        checksum: Some(checksum),
        ..SavedCopyFrame::default()
    };
    frame.encode_to_vec()
}

fn decode<M: Message + Default>(bytes: &[u8]) -> Result<M, Flaw> {
    let malformed = |error: DecodeError| Flaw::Damaged(error.to_string());
    let frame = SavedCopyFrame::decode(bytes).map_err(malformed)?;
    if frame.version > VERSION {
        return Err(Flaw::Newer {
            version: frame.version,
        });
    }
    let is_bare = frame == SavedCopyFrame::default();
    let is_intact = frame.checksum.is_some_and(|checksum| {
        bytes.strip_suffix(&*trailer(checksum)).map(crc32fast::hash) == Some(checksum)
    });
    if !is_bare && !is_intact {
        return Err(Flaw::Damaged("the checksum is missing or wrong".into()));
    }
    M::decode(bytes).map_err(malformed)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use weir_proto::gate::v1::EndpointChanges;

    use super::*;

    const COPY: SavedCopy = SavedCopy {
        file: "endpoints",
        content: "the endpoints",
    };
    /// A service `app` with the endpoint `http://10.0.0.7:80`, as releases without versions save it.
    const BARE: &[u8] = b"\x0a\x1b\x0a\x03app\x12\x14\x0a\x12\x0a\x04http\x12\x0810.0.0.7\x18\x50";

    /// The last field of its copy in version 1.
    const TRAILER: &[u8] = b"\xcd\x3e\x11\x61\x0d\x3f";

    fn with_version(version: u8) -> Vec<u8> {
        [&[0xc0, 0x3e, version], BARE, TRAILER].concat()
    }

    #[tokio::test]
    async fn releases_with_and_without_versions_read_each_others_copies() {
        let directory = tempfile::tempdir().unwrap();
        let state_dir = directory.path();
        assert_eq!(COPY.read::<EndpointChanges>(state_dir), None);
        fs::write(state_dir.join(COPY.file), BARE).unwrap();
        let message: EndpointChanges = COPY.read(state_dir).unwrap();
        assert_eq!(message.services["app"].endpoints[0].address, "10.0.0.7");

        let (_, mut values) = watch::channel(message.encode_to_vec());
        values.mark_changed();
        COPY.save_each(state_dir, values, |bytes, to| to.write_all(bytes))
            .await;
        let saved = fs::read(state_dir.join(COPY.file)).unwrap();
        assert_eq!(saved, with_version(1));
        assert_eq!(EndpointChanges::decode(&*saved).unwrap(), message);
        assert_eq!(COPY.read(state_dir), Some(message));
    }

    #[test]
    fn a_copy_of_a_newer_version_is_not_used() {
        assert_eq!(
            decode::<EndpointChanges>(&with_version(2)),
            Err(Flaw::Newer { version: 2 })
        );
    }

    #[test]
    fn every_cut_and_every_flipped_bit_is_found() {
        let whole = with_version(1);
        for length in 1..whole.len() {
            assert!(
                decode::<EndpointChanges>(&whole[..length]).is_err(),
                "cut to {length}"
            );
        }
        for bit in 0..whole.len() * 8 {
            let mut flipped = whole.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode::<EndpointChanges>(&flipped).is_err(), "bit {bit}");
        }
    }
}

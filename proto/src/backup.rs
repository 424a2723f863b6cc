//! The bounds of a backup, and its division into messages.

use thiserror::Error;

use crate::admin::v1::{Backup, Znode};

/// Maximum size of the paths and data of a backup: two full histories of the largest documents, and the most API
/// keys. A larger one is refused.
pub const MAX_BACKUP_BYTES: usize = 256 << 20;
/// Maximum number of znodes in a backup. One with more is refused.
pub const MAX_ZNODES: usize = 500_000;
/// Maximum size of a part: the largest znode, with room for its path. Set it as the decoding limit.
pub const MAX_PART_BYTES: usize = 2 << 20;
/// The entry of a region's backup with the record of its world. ZooKeeper has no such znode.
pub const WORLD_RECORD: &str = "/world-record";
/// Size up to which znodes share a part.
const PART_BYTES: usize = 256 << 10;
/// Room for the tags and numbers of a znode in a message, or for its ACL and root in a transaction.
const ZNODE_OVERHEAD_BYTES: usize = 256;

/// The reason why parts do not form a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum BackupError {
    /// A bound is exceeded.
    #[error("a backup has at most {MAX_ZNODES} znodes and {} MiB", MAX_BACKUP_BYTES >> 20)]
    TooLarge,
    /// The stream has ended early.
    #[error("the transfer of the backup was interrupted")]
    Incomplete,
}

/// Divides items, in their order, into groups that fit a message or a transaction. A large item stands alone.
pub fn groups<T>(items: impl IntoIterator<Item = T>, bytes: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut room = 0;
    for item in items {
        let size = bytes(&item) + ZNODE_OVERHEAD_BYTES;
        match groups.last_mut() {
            Some(group) if size <= room => group.push(item),
            _ => {
                groups.push(vec![item]);
                room = PART_BYTES;
            }
        }
        room = room.saturating_sub(size);
    }
    groups
}

impl Znode {
    /// Returns the size of its path and data.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.path.len() + self.data.len()
    }
}

impl Backup {
    /// Divides a whole backup into at least one part.
    #[must_use]
    pub fn into_parts(mut self) -> Vec<Self> {
        self.total = self.znodes.len() as u64;
        let mut groups = groups(std::mem::take(&mut self.znodes), Znode::bytes);
        if groups.is_empty() {
            groups.push(Vec::new());
        }
        let part = |znodes| Self {
            znodes,
            ..self.clone()
        };
        groups.into_iter().map(part).collect()
    }
}

/// The parts of a backup that have arrived.
#[derive(Debug, Default)]
pub struct Assembly {
    backup: Option<Backup>,
    bytes: usize,
}

impl Assembly {
    /// Adds the next part.
    ///
    /// # Errors
    ///
    /// [`BackupError::TooLarge`].
    pub fn add(&mut self, part: Backup) -> Result<(), BackupError> {
        self.bytes += part.znodes.iter().map(Znode::bytes).sum::<usize>();
        let backup = match &mut self.backup {
            Some(backup) => {
                backup.znodes.extend(part.znodes);
                backup
            }
            none => none.insert(part),
        };
        let count = backup.total.max(backup.znodes.len() as u64);
        if self.bytes > MAX_BACKUP_BYTES || count > MAX_ZNODES as u64 {
            return Err(BackupError::TooLarge);
        }
        Ok(())
    }

    /// Returns the whole backup.
    ///
    /// # Errors
    ///
    /// [`BackupError::Incomplete`].
    pub fn finish(self) -> Result<Backup, BackupError> {
        let is_whole = |backup: &Backup| backup.znodes.len() as u64 == backup.total;
        self.backup.filter(is_whole).ok_or(BackupError::Incomplete)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    fn assemble(parts: &[Backup]) -> Result<Backup, BackupError> {
        let mut assembly = Assembly::default();
        for part in parts {
            assembly.add(part.clone())?;
        }
        assembly.finish()
    }

    #[test]
    fn parts_fit_a_message_and_only_all_of_them_form_the_backup() {
        let znode = |bytes| Znode {
            data: vec![7; bytes],
            ..Znode::default()
        };
        for sizes in [vec![], vec![1 << 20, 0, 1 << 20], vec![300; 10_000]] {
            let backup = Backup {
                total: sizes.len() as u64,
                znodes: sizes.into_iter().map(znode).collect(),
                ..Backup::default()
            };
            let parts = backup.clone().into_parts();
            assert!(parts.iter().all(|part| part.encoded_len() < MAX_PART_BYTES));
            assert!(assemble(&parts) == Ok(backup));
            assert!(assemble(&parts[1..]) == Err(BackupError::Incomplete));
        }
        let endless = Backup {
            total: MAX_ZNODES as u64 + 1,
            ..Backup::default()
        };
        assert_eq!(assemble(&[endless]), Err(BackupError::TooLarge));
    }
}

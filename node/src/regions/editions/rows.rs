//! The shards of a table with their digests, by which two regions find the shards that differ.

use std::sync::Arc;

use aws_lc_rs::digest::SHA256;
use weir_coord::zookeeper::table::{Row, Shard, Snapshot, Unreadable};

/// Returns the first 8 bytes of the SHA-256.
pub(crate) fn digest(data: impl AsRef<[u8]>) -> u64 {
    let hash = aws_lc_rs::digest::digest(&SHA256, data.as_ref());
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}

/// All shards of a table, by index. Only the default has none.
#[derive(Clone, Debug)]
pub(crate) struct Rows<R>(Vec<(u64, Arc<Shard<R>>)>);

impl<R> Default for Rows<R> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<R: Row> Rows<R> {
    /// Returns the rows of a table. It hashes only the shards that differ from these.
    pub(crate) fn updated(&self, table: &Snapshot<R>) -> Self {
        let shards = table.shards().iter().enumerate().map(|(index, shard)| {
            let known = self.0.get(index).filter(|(_, known)| known == shard);
            (
                known.map_or_else(|| digest(shard.encode()), |(digest, _)| *digest),
                shard.clone(),
            )
        });
        Self(shards.collect())
    }

    /// Replaces a shard by the data of another region's znode.
    pub(crate) fn set(&mut self, index: u8, data: &[u8]) -> Result<(), Unreadable> {
        self.0[usize::from(index)] = (digest(data), Arc::new(Shard::decode(index, data)?));
        Ok(())
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = &Arc<Shard<R>>> {
        self.0.iter().map(|(_, shard)| shard)
    }

    /// Returns the digest of each shard.
    pub(crate) fn digests(&self) -> Vec<u64> {
        self.0.iter().map(|(digest, _)| *digest).collect()
    }

    /// Returns the digest of the whole table.
    pub(crate) fn digest(&self) -> u64 {
        digest(Vec::from_iter(
            self.0.iter().flat_map(|(digest, _)| digest.to_be_bytes()),
        ))
    }

    /// Returns the lasting rows that another table lacks, each with that table's lasting row of the same key and origin.
    pub(crate) fn missing_in<'r>(
        &'r self,
        other: &'r Self,
        now_ms: u64,
    ) -> impl Iterator<Item = (&'r R, Option<&'r R>)> {
        let lasts = move |row: &&R| row.ends_at_ms() > now_ms;
        let differing = self
            .0
            .iter()
            .zip(&other.0)
            .filter(|(own, other)| own.0 != other.0);
        differing.flat_map(move |((_, own), (_, other))| {
            own.rows().iter().filter(lasts).filter_map(move |row| {
                let found = other
                    .rows()
                    .binary_search_by_key(&(row.key(), row.origin()), |one| {
                        (one.key(), one.origin())
                    });
                let counterpart = found.ok().map(|at| &other.rows()[at]).filter(lasts);
                (counterpart != Some(row)).then_some((row, counterpart))
            })
        })
    }
}

//! Reads the bytes of a version from its shards.
//!
//! Each part is cut into blocks, and each block into shards. A shard's file has a hash before each of its pieces.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use erasure::{Codec, Geometry, Matrix};
use highway::{HighwayHash as _, HighwayHasher, Key};
use runtime::disk::{Disk, File};

use crate::drives::MinioDrives;
use crate::quorum::FoundVersion;

const HASH_BYTES: usize = 32;
/// The fixed key of the hashes, which are HighwayHash-256.
pub(crate) const HASH_KEY: Key = Key([
    0xcd8a_238e_fa34_e74b,
    0x5285_96bb_e683_3e26,
    0x1444_9fa3_5d93_0f04,
    0xa036_de22_139d_e097,
]);

/// Yields a range of a version, a block at a time.
pub struct VersionReader {
    disk: Arc<dyn Disk>,
    version: Arc<FoundVersion>,
    range: Range<u64>,
    /// The number of the part that is open, and its file for each copy.
    files: (u64, Vec<Option<Box<dyn File>>>),
}

impl MinioDrives {
    /// A reader of `range`.
    pub fn read(&self, version: Arc<FoundVersion>, range: Range<u64>) -> VersionReader {
        VersionReader { disk: self.disk.clone(), version, range, files: (0, Vec::new()) }
    }
}

fn is_intact(piece: &[u8]) -> bool {
    let (hash, data) = piece.split_at(HASH_BYTES);
    HighwayHasher::new(HASH_KEY).hash256(data).map(u64::to_le_bytes).as_flattened() == hash
}

impl Iterator for VersionReader {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        let block = (!self.range.is_empty()).then(|| self.next_block())?;
        self.range.start =
            block.as_ref().map_or(self.range.end, |bytes| self.range.start + bytes.len() as u64);
        Some(block)
    }
}

impl VersionReader {
    fn next_block(&mut self) -> io::Result<Vec<u8>> {
        let version = self.version.clone();
        let (facts, mut offset) = (&version.facts, self.range.start);
        facts.unreadable.map_or(Ok(()), |why| Err(io::Error::other(why)))?;
        let found = facts
            .parts
            .iter()
            .find(|(_, len)| offset.checked_sub(*len).map(|rest| offset = rest).is_none());
        let &(part, part_len) = found.ok_or(io::ErrorKind::UnexpectedEof)?;
        if self.files.0 != part || self.files.1.is_empty() {
            let name = format!("{}/part.{part}", facts.data_dir);
            let files = version.copies.iter().map(|(dir, it)| {
                it.inline.is_none().then(|| self.disk.open(&dir.join(&name), false).ok())?
            });
            self.files = (part, files.collect());
        }
        let (index, skipped) = (offset / facts.block_bytes, (offset % facts.block_bytes) as usize);
        let len = facts.block_bytes.min(part_len - index * facts.block_bytes) as usize;
        let stride = HASH_BYTES + (facts.block_bytes as usize).div_ceil(facts.data_shards);
        let mut block = self.block(index * stride as u64, len.div_ceil(facts.data_shards))?;
        block.truncate(
            len.min(skipped.saturating_add((self.range.end - self.range.start) as usize)),
        );
        block.drain(..skipped);
        Ok(block)
    }

    /// The data shards of the block whose pieces lie at `at`, joined. It reads parity only in place of what is damaged.
    fn block(&self, at: u64, shard_len: usize) -> io::Result<Vec<u8>> {
        let (facts, len) = (&self.version.facts, HASH_BYTES + shard_len);
        let mut pieces: Vec<Option<Vec<u8>>> = vec![None; facts.data_shards + facts.parity_shards];
        let mut copies =
            Vec::from_iter(self.version.copies.iter().map(|(_, record)| record).zip(&self.files.1));
        copies.sort_by_key(|(record, _)| record.shard);
        for (record, file) in copies {
            if pieces[record.shard].is_none() && pieces.iter().flatten().count() < facts.data_shards
            {
                let piece = match (&record.inline, file) {
                    (Some(bytes), _) => bytes
                        .get(at as usize..)
                        .and_then(|rest| rest.get(..len))
                        .map(<[u8]>::to_vec),
                    (None, file) => {
                        file.as_ref().and_then(|file| file.read_vec(len, at, true).ok())
                    }
                };
                pieces[record.shard] = piece.filter(|piece| is_intact(piece));
            }
        }
        let mut shards =
            Vec::from_iter(pieces.iter().map(|piece| piece.as_ref().map(|it| &it[HASH_BYTES..])));
        let lost = Vec::from_iter((0..facts.data_shards).filter(|shard| shards[*shard].is_none()));
        let geometry = Geometry::new(facts.data_shards as u8, facts.parity_shards as u8);
        let rebuilt = match lost.is_empty() {
            true => Some(Vec::new()),
            false => geometry.and_then(|it| {
                Codec::new(it, Matrix::Vandermonde).reconstruct(&shards, &lost).ok()
            }),
        };
        let rebuilt = rebuilt.ok_or_else(|| {
            io::Error::other("too many of its shards are missing or fail their hashes")
        })?;
        lost.iter().zip(&rebuilt).for_each(|(shard, bytes)| shards[*shard] = Some(bytes));
        Ok(Vec::from_iter(shards.into_iter().take(facts.data_shards).flatten()).concat())
    }
}

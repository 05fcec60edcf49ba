//! The bytes of one file: those that a program sees, and those that survive a power cut.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::Dice;

pub(super) const BLOCK_BYTES: u64 = 4096;
/// A disk writes this much as a whole.
const SECTOR_BYTES: usize = 512;

/// Versions and images of a file share the blocks that they have in common.
type Block = Rc<[u8; BLOCK_BYTES as usize]>;

/// A missing block reads as zeros.
#[derive(Clone, Default)]
struct Contents {
    len: u64,
    blocks: BTreeMap<u64, Block>,
}

#[derive(Clone, Default)]
pub(super) struct File {
    current: Contents,
    durable: Contents,
    /// The blocks that have changed since they were last synced.
    dirty: BTreeSet<u64>,
}

/// What a file had when a sync began. Later writes are not part of it.
pub(super) struct FileFlush {
    len: u64,
    blocks: BTreeMap<u64, Option<Block>>,
}

fn zeros() -> Block {
    Rc::new([0; BLOCK_BYTES as usize])
}

/// The part of one block that a range of bytes covers.
struct Piece {
    block: u64,
    in_block: std::ops::Range<usize>,
    in_range: std::ops::Range<usize>,
}

fn pieces(offset: u64, len: u64) -> impl Iterator<Item = Piece> {
    let end = offset + len;
    let blocks = offset / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES);
    blocks.filter(move |_| len > 0).map(move |block| {
        let first = block * BLOCK_BYTES;
        let from = offset.max(first);
        let to = end.min(first + BLOCK_BYTES);
        Piece {
            block,
            in_block: (from - first) as usize..(to - first) as usize,
            in_range: (from - offset) as usize..(to - offset) as usize,
        }
    })
}

impl Contents {
    fn set(&mut self, number: u64, block: Option<Block>) {
        match block {
            Some(block) => self.blocks.insert(number, block),
            None => self.blocks.remove(&number),
        };
    }

    /// Returns the blocks that have changed.
    fn set_len(&mut self, len: u64) -> Vec<u64> {
        let cut = self.blocks.split_off(&len.div_ceil(BLOCK_BYTES));
        let mut changed: Vec<u64> = cut.into_keys().collect();
        let last = len / BLOCK_BYTES;
        let tail = (len % BLOCK_BYTES) as usize..;
        let has_tail = |block: &&mut Block| block[tail.clone()].iter().any(|byte| *byte != 0);
        if let Some(block) = self.blocks.get_mut(&last).filter(has_tail) {
            Rc::make_mut(block)[tail].fill(0);
            changed.push(last);
        }
        self.len = len;
        changed
    }
}

impl File {
    pub(super) fn len(&self) -> u64 {
        self.current.len
    }

    pub(super) fn allocated_bytes(&self) -> u64 {
        self.current.blocks.len() as u64 * BLOCK_BYTES
    }

    /// The room that a write of this range would take.
    pub(super) fn missing_bytes(&self, offset: u64, len: u64) -> u64 {
        let missing = pieces(offset, len).filter(|it| !self.current.blocks.contains_key(&it.block));
        missing.count() as u64 * BLOCK_BYTES
    }

    pub(super) fn read(&self, offset: u64, buffer: &mut [u8]) -> u64 {
        let len = self.current.len.saturating_sub(offset).min(buffer.len() as u64);
        for piece in pieces(offset, len) {
            match self.current.blocks.get(&piece.block) {
                Some(block) => buffer[piece.in_range].copy_from_slice(&block[piece.in_block]),
                None => buffer[piece.in_range].fill(0),
            }
        }
        len
    }

    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) {
        for piece in pieces(offset, bytes.len() as u64) {
            let block = self.current.blocks.entry(piece.block).or_insert_with(zeros);
            self.current.len = self.current.len.max(offset + piece.in_range.end as u64);
            Rc::make_mut(block)[piece.in_block].copy_from_slice(&bytes[piece.in_range]);
            self.dirty.insert(piece.block);
        }
    }

    pub(super) fn set_len(&mut self, len: u64) {
        self.dirty.extend(self.current.set_len(len));
    }

    pub(super) fn punch_hole(&mut self, offset: u64, len: u64) {
        for piece in pieces(offset, len.min(self.current.len.saturating_sub(offset))) {
            let Some(block) = self.current.blocks.get_mut(&piece.block) else { continue };
            if piece.in_block.len() as u64 == BLOCK_BYTES {
                self.current.blocks.remove(&piece.block);
            } else {
                Rc::make_mut(block)[piece.in_block].fill(0);
            }
            self.dirty.insert(piece.block);
        }
    }

    /// Frees the room of a file that no program can reach. A power cut may still bring its name back.
    pub(super) fn abandon(&mut self) {
        self.current = Contents { len: self.durable.len, ..Contents::default() };
        self.dirty.clear();
    }

    pub(super) fn begin_sync(&self) -> FileFlush {
        let with_bytes = |number: &u64| (*number, self.current.blocks.get(number).cloned());
        FileFlush { len: self.current.len, blocks: self.dirty.iter().map(with_bytes).collect() }
    }

    pub(super) fn end_sync(&mut self, flush: FileFlush) {
        for (number, block) in flush.blocks {
            let current = self.current.blocks.get(&number);
            if current.map(Rc::as_ptr) == block.as_ref().map(Rc::as_ptr) {
                self.dirty.remove(&number);
            }
            self.durable.set(number, block);
        }
        self.durable.len = flush.len;
    }

    /// As in Linux, the blocks count as clean although only some have reached the disk.
    pub(super) fn fail_sync(&mut self, dice: &Dice) {
        self.durable = self.torn(0.5, dice);
        self.dirty.clear();
    }

    /// The file after a power cut that keeps each unsynced change with the probability `chance`.
    pub(super) fn after_power_cut(&self, chance: f64, dice: &Dice) -> Self {
        let kept = self.torn(chance, dice);
        Self { current: kept.clone(), durable: kept, dirty: BTreeSet::new() }
    }

    fn torn(&self, chance: f64, dice: &Dice) -> Contents {
        let mut kept = self.durable.clone();
        let len = if dice.happens(chance) {
            self.current.len
        } else if self.current.len > kept.len && dice.happens(chance) {
            dice.within(kept.len..=self.current.len)
        } else {
            kept.len
        };
        // A truncation that is lost has freed no block.
        let end = if len > self.current.len { self.current.len / BLOCK_BYTES } else { u64::MAX };
        for number in self.dirty.range(..end) {
            let new = self.current.blocks.get(number);
            match new {
                _ if dice.happens(chance) => kept.set(*number, new.cloned()),
                Some(new) if dice.happens(chance) => {
                    let block = Rc::make_mut(kept.blocks.entry(*number).or_insert_with(zeros));
                    let sectors = block.chunks_mut(SECTOR_BYTES).zip(new.chunks(SECTOR_BYTES));
                    for (old, new) in sectors.filter(|_| dice.happens(0.5)) {
                        old.copy_from_slice(new);
                    }
                }
                _ => {}
            }
        }
        kept.set_len(len);
        kept
    }

    /// Flips a bit of a block that holds data, and returns its offset.
    pub(super) fn rot(&mut self, dice: &Dice) -> Option<u64> {
        let number = dice.pick(self.current.blocks.keys().copied())?;
        let used = (self.current.len - number * BLOCK_BYTES).min(BLOCK_BYTES);
        let at = dice.index(used as usize);
        let bit = 1 << dice.index(8);
        for contents in [&mut self.current, &mut self.durable] {
            if let Some(block) = contents.blocks.get_mut(&number) {
                Rc::make_mut(block)[at] ^= bit;
            }
        }
        Some(number * BLOCK_BYTES + at as u64)
    }
}

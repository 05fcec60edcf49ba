//! Records which frames of an open shard file were read, and so are likely in the page cache.
//!
//! A read that must not wait still makes recent Linux kernels submit read-ahead, and submitting blocks when a disk hangs. So a
//! thread of the async runtime only repeats reads; the first read of a frame belongs to the drive's own threads.

use std::ops::Range;

use parking_lot::Mutex;

/// One bit for each frame, up to the last that was read: 2 KiB for each GiB of a shard.
#[derive(Default)]
pub(crate) struct ReadHistory(Mutex<Vec<u64>>);

impl ReadHistory {
    /// Whether all of `frames` were read since the history was last cleared.
    pub(crate) fn contains(&self, frames: Range<u64>) -> bool {
        let words = self.0.lock();
        frames.map(position).all(|(word, bit)| words.get(word).is_some_and(|word| word & bit != 0))
    }

    /// Records a successful read.
    pub(crate) fn insert(&self, frames: Range<u64>) {
        let mut words = self.0.lock();
        for (word, bit) in frames.map(position) {
            if words.len() <= word {
                words.resize(word + 1, 0);
            }
            words[word] |= bit;
        }
    }

    /// Forgets all reads: a kernel that evicted one frame has likely evicted others.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

fn position(frame: u64) -> (usize, u64) {
    ((frame / 64) as usize, 1 << (frame % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_contains_exactly_the_frames_that_were_read() {
        let history = ReadHistory::default();
        history.insert(200..202);
        history.insert(60..70);
        let known: Vec<u64> = (0..300).filter(|&n| history.contains(n..n + 1)).collect();
        assert_eq!(known, (60..70).chain(200..202).collect::<Vec<_>>());
        assert!(history.contains(60..70) && !history.contains(60..71));
        history.clear();
        assert!(!history.contains(60..61));
    }
}

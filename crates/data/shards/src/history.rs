//! Records which frames of an open shard file were read, and so are likely in the page cache.
//!
//! A read that must not wait still makes recent Linux kernels submit read-ahead, and submitting blocks when a disk hangs. So a
//! thread of the async runtime only repeats reads; the first read of a frame belongs to the drive's own threads.

use std::ops::Range;
use std::time::Duration;

use parking_lot::Mutex;

/// A history expires this long after it began: the kernel may have evicted the frames since.
const LIFETIME: Duration = Duration::from_secs(30);

/// See the module. Times are on the monotonic clock.
#[derive(Default)]
pub(crate) struct ReadHistory(Mutex<ReadFrames>);

#[derive(Default)]
struct ReadFrames {
    /// One bit for each frame, up to the last that was read: 2 KiB for each GiB of a shard.
    words: Vec<u64>,
    expires_at: Duration,
}

impl ReadHistory {
    /// Whether all of `frames` were read recently.
    pub(crate) fn contains(&self, frames: Range<u64>, now: Duration) -> bool {
        let read = self.0.lock();
        let is_set =
            |(word, bit): (usize, u64)| read.words.get(word).is_some_and(|it| it & bit != 0);
        now < read.expires_at && frames.map(position).all(is_set)
    }

    /// Records a successful read.
    pub(crate) fn insert(&self, frames: Range<u64>, now: Duration) {
        let mut read = self.0.lock();
        if now >= read.expires_at {
            *read = ReadFrames { words: Vec::new(), expires_at: now + LIFETIME };
        }
        for (word, bit) in frames.map(position) {
            if read.words.len() <= word {
                read.words.resize(word + 1, 0);
            }
            read.words[word] |= bit;
        }
    }

    /// Forgets all reads: a kernel that evicted one frame has likely evicted others.
    pub(crate) fn clear(&self) {
        *self.0.lock() = ReadFrames::default();
    }
}

fn position(frame: u64) -> (usize, u64) {
    ((frame / 64) as usize, 1 << (frame % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(5);

    #[test]
    fn it_contains_exactly_the_frames_that_were_read() {
        let history = ReadHistory::default();
        history.insert(200..202, NOW);
        history.insert(60..70, NOW);
        let known: Vec<u64> = (0..300).filter(|&n| history.contains(n..n + 1, NOW)).collect();
        assert_eq!(known, (60..70).chain(200..202).collect::<Vec<_>>());
        assert!(history.contains(60..70, NOW) && !history.contains(60..71, NOW));
        history.clear();
        assert!(!history.contains(60..61, NOW));
    }

    #[test]
    fn a_later_read_revives_no_expired_frames() {
        let (history, later) = (ReadHistory::default(), NOW + LIFETIME);
        history.insert(0..1, NOW);
        assert!(!history.contains(0..1, later));
        history.insert(1..2, later);
        assert!(history.contains(1..2, later) && !history.contains(0..1, later));
    }
}
